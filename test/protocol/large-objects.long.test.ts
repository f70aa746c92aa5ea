/**
 * With `--effort 6`, an object has 300,000 items. Filling another backend takes minutes. Name it in
 * QUORATE_BACKEND, such as `postgres://`.
 */
import { serverVariant, variants } from "../conformance/variants.ts";
import { isFull } from "../support/effort.ts";
import { testLargeObjects } from "./large-objects.ts";

for (const variant of process.env["QUORATE_BACKEND"] === undefined ? [serverVariant] : variants)
  testLargeObjects(variant, { items: isFull ? 300_000 : 50_000, large: 100 });
