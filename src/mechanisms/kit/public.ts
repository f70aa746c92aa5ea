/** The public types that several primitives share. */
export type { AttemptInfo } from "./attempt-history.ts";
export type { ListOptions, Listed } from "./list.ts";
export type { Name } from "./name.ts";
export type { Rate } from "./rate.ts";
export type { Accepted, Deleted } from "./results.ts";
export type { Held } from "./session-hold.ts";
export type { QueueingOptions } from "./sessions.ts";
export type { Wait } from "./slowness.ts";
export type { FencingToken } from "./token.ts";
export type { When } from "./when.ts";
export type { Work, WorkOptions } from "./worker.ts";
export type { Refused } from "./object.ts";
export type { Party } from "./explanation.ts";
export type { InputOf, StandardSchema } from "./standard-schema.ts";
export type { WaitOptions } from "./follow.ts";
export type { TxOptions } from "./sql-transaction.ts";
export type { Mismatch } from "./typed-values.ts";
export type { Activity, Counts, PeriodStats, StatsOptions } from "./stats.ts";
