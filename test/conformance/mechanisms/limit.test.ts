/** Runs the suite of limits over every backend. */
import { arms } from "../variants.ts";
import { limitingConformance } from "./limit.ts";

for (const arm of arms) limitingConformance(arm);
