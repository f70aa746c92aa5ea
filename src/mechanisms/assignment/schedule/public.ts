/** The public types of `q.schedule`. */
export type { ScheduleExplanation } from "./explanation.ts";
export type { EndedRun } from "./history.ts";
export type { ScheduleOptions, SchedulePolicy, ScheduleTimes } from "./plan.ts";
export type { AddToOptions, Backfilled, RunRequested, ScheduleHandle } from "./schedule.ts";
export type { ScheduleRun, ScheduleStatus } from "./status.ts";
export type { ScheduledRun, ScheduledWork } from "./worker.ts";
