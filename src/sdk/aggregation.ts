/** The entry point `quorate/aggregation`. */
export { counter } from "../mechanisms/aggregation/counter/counter.ts";
export type {
  Counted,
  CounterChange,
  CounterExplanation,
  CounterHandle,
  CounterOptions,
} from "../mechanisms/aggregation/counter/counter.ts";
export { limit } from "../mechanisms/aggregation/limit/limit.ts";
export type {
  CostOptions,
  LimitExplanation,
  LimitHandle,
  LimitUsage,
  Reservation,
} from "../mechanisms/aggregation/limit/limit.ts";
export type { Rate } from "../mechanisms/kit/rate.ts";
export type { LimitOptions } from "../mechanisms/aggregation/limit/policy.ts";
export { httpOf } from "../mechanisms/aggregation/limit/result.ts";
export type { Admitted, NotAdmitted } from "../mechanisms/aggregation/limit/result.ts";
export { windows } from "../mechanisms/aggregation/windows/windows.ts";
export type {
  Flushed,
  WindowsHandle,
  WindowsWorkOptions,
} from "../mechanisms/aggregation/windows/windows.ts";
export type {
  Aggregate,
  Aggregates,
  CustomAggregate,
} from "../mechanisms/aggregation/windows/aggregates.ts";
export type {
  WindowsDefinition,
  WindowsOptions,
  WindowValue,
} from "../mechanisms/aggregation/windows/definition.ts";
export type {
  WindowsExplanation,
  WindowsPartition,
} from "../mechanisms/aggregation/windows/explanation.ts";
export type {
  LateEvent,
  WindowResult,
  WindowsFailure,
} from "../mechanisms/aggregation/windows/outputs.ts";
export type { Window } from "../mechanisms/aggregation/windows/shapes.ts";
export { countMinSketch } from "../structures/aggregation/count-min.ts";
export type { CountMinOptions, CountMinSketch } from "../structures/aggregation/count-min.ts";
export { ddSketch } from "../structures/aggregation/dd-sketch.ts";
export type { DdSketch, DdSketchOptions } from "../structures/aggregation/dd-sketch.ts";
export { hyperLogLog } from "../structures/aggregation/hyper-log-log.ts";
export type { HyperLogLog, HyperLogLogOptions } from "../structures/aggregation/hyper-log-log.ts";
export { topK } from "../structures/aggregation/top-k.ts";
export type { TopK, TopKEntry, TopKOptions } from "../structures/aggregation/top-k.ts";
export type { Key } from "../structures/hash.ts";
