/** The public types of `q.windows`. */
export type {
  Aggregate,
  Aggregates,
  CustomAggregate,
  NumberOf,
  Sketch,
  SketchType,
} from "./aggregates.ts";
export type { WindowValue, WindowsDefinition, WindowsOptions } from "./definition.ts";
export type { WindowsExplanation, WindowsPartition } from "./explanation.ts";
export type { LateEvent, SourceEvent, WindowResult, WindowsFailure } from "./outputs.ts";
export type { Window } from "./shapes.ts";
export type { Flushed, WindowsHandle, WindowsWorkOptions } from "./windows.ts";
export type { Key } from "../../../structures/hash.ts";
export type { HyperLogLogOptions } from "../../../structures/aggregation/hyper-log-log.ts";
export type { DdSketchOptions } from "../../../structures/aggregation/dd-sketch.ts";
export type { TopKEntry, TopKOptions } from "../../../structures/aggregation/top-k.ts";
