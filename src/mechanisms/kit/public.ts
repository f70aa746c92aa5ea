/** The public types that several primitives share. */
export type { AttemptInfo } from "./worker/attempt-history.ts";
export type { ListOptions, Listed } from "./object/list.ts";
export type { Name } from "./values/name.ts";
export type { Rate } from "./values/rate.ts";
export type { Accepted, Deleted } from "./object/results.ts";
export type { Held } from "./holds/session-hold.ts";
export type { QueueingOptions } from "./holds/sessions.ts";
export type { Wait } from "./methods/slowness.ts";
export type { FencingToken } from "./holds/token.ts";
export type { Delay, Instant, When } from "./values/when.ts";
export type { Work, WorkOptions } from "./worker/worker.ts";
export type { Refused } from "./object/object.ts";
export type { Party } from "./methods/explanation.ts";
export type { InputOf, StandardSchema } from "./values/standard-schema.ts";
export type { WaitOptions } from "./object/follow.ts";
export type { TxOptions } from "./object/sql-transaction.ts";
export type { Mismatch } from "./values/typed-values.ts";
export type { Activity, Counts, PeriodStats, StatsOptions } from "./records/stats.ts";
