/** Runs the suite of locks on several names and of circles of waiting over every backend. */
import { arms } from "../variants.ts";
import { togetherConformance } from "./locks.ts";

for (const arm of arms) togetherConformance(arm);
