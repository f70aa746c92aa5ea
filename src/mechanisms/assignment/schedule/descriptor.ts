/** Describes the schedule for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { schedule, SCHEDULE } from "./schedule.ts";
import { PAUSED } from "../../kit/methods/metric.ts";

export const scheduleDescriptor: Descriptor = {
  ...SCHEDULE,
  mechanism: "assignment",
  layer: "commitment",
  summary: "Runs work at planned times, in one process each time",
  answers: {
    who: "all processes that can do the work",
    shape: "centralised: one record in the backend",
    what: "which process runs a planned time",
    how: "the first process to claim a planned time runs it, and renews the claim during the run",
    failure: "when the claim expires, another process repeats the run with a higher token",
    speed:
      "a run starts two round trips and one flush after its planned time, and costs two flushes",
  },
  guarantee:
    "only one process at a time runs a planned time, and a finished run is not repeated. If the process dies, the work runs again. With addTo, a planned time adds one job, in the transaction that marks the time as fired",
  failureModes: [
    "a process that dies may leave its work half done: make the work idempotent, or guard its writes with the token",
    "work that blocks the event loop for longer than claimMs loses its claim: raise claimMs",
    "each worker uses one watch: for thousands of schedules, use addTo",
    "a schedule with delayMs stays stored until you delete it, so that it does not run again",
  ],
  layout: [
    "schedule/<name>/state",
    'value: JSON {"layout":1,"plan","definitions","movedFrom","createdAt","since","former","last","begun","run","ended","done","failed","busy","skipped","paused","pauses","resumedAt","backfill","added","waitedAt","dueAt","expiresAt"}',
    "state.d<slot> and state.f<slot>: JSON; the last runs that have succeeded and failed",
  ],
  examples: [
    "report last-ended",
    "report pause",
    "report resume",
    "report backfill 2026-03-01 2026-03-08 --dry-run",
  ],
  handle: schedule,
  inspectOptions: { everyMs: 1_000 },
  metrics: [PAUSED],
};
