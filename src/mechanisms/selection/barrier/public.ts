/** The public types of `q.barrier`. */
export type {
  BarrierChange,
  BarrierExplanation,
  BarrierOptions,
  BarrierParty,
  BarrierRefused,
} from "./arrival.ts";
export type { AllArrived, BarrierHandle } from "./barrier.ts";
