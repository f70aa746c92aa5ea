/** Runs the suite of latches and barriers over every backend. */
import { arms } from "../variants.ts";
import { gatheringConformance } from "./latch-barrier.ts";

for (const arm of arms) gatheringConformance(arm);
