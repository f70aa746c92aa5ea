/** The public types of `q.windows`. */
export type { Aggregate, Aggregates, CustomAggregate } from "./aggregates.ts";
export type { WindowValue, WindowsDefinition, WindowsOptions } from "./definition.ts";
export type { WindowsExplanation, WindowsPartition } from "./explanation.ts";
export type { LateEvent, WindowResult, WindowsFailure } from "./outputs.ts";
export type { Window } from "./shapes.ts";
export type { Flushed, WindowsHandle, WindowsWorkOptions } from "./windows.ts";
