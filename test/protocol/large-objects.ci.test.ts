import { postgresVariant, serverVariant } from "../conformance/variants.ts";
import { testLargeObjects } from "./large-objects.ts";

for (const variant of [serverVariant, postgresVariant])
  testLargeObjects(variant, { items: 3_000, large: 8 });
