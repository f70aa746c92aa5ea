/** The public types of `q.doubleBarrier`. */
export type { AllLeft, BarrierEntry, DoubleBarrierHandle } from "./double-barrier.ts";
