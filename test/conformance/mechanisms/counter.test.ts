/** Runs the suite of the counter over every backend. */
import { arms } from "../variants.ts";
import { countingConformance } from "./counter.ts";

for (const arm of arms) countingConformance(arm);
