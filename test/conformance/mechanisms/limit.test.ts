/** Runs the suite of limits over every backend. */
import { variants } from "../variants.ts";
import { limitConformance } from "./limit.ts";

for (const variant of variants) limitConformance(variant);
