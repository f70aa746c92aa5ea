/** Runs the suite of the counter over every backend. */
import { variants } from "../variants.ts";
import { counterConformance } from "./counter.ts";

for (const variant of variants) counterConformance(variant);
