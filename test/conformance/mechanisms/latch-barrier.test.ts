/** Runs the latch and barrier tests on every backend. */
import { variants } from "../variants.ts";
import { latchBarrierConformance } from "./latch-barrier.ts";

for (const variant of variants) latchBarrierConformance(variant);
