/** Filling another backend takes minutes. Name it in QUORATE_BACKEND, such as `postgres://`. */
import { serverVariant, variants } from "../conformance/variants.ts";
import { testLargeObjects } from "./large-objects.ts";

for (const variant of process.env["QUORATE_BACKEND"] === undefined ? [serverVariant] : variants)
  testLargeObjects(variant, { items: 300_000, large: 100 });
