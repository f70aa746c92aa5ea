/** The metrics of a queue or an outbox. */
import { ageSeconds, type Metric, PAUSED, WORKERS } from "../../kit/methods/metric.ts";
import type { QueueExplanation } from "./explain.ts";

export const JOB_METRICS: readonly Metric<QueueExplanation>[] = [
  {
    name: "quorate_jobs",
    help: "Jobs of a queue or messages of an outbox, by state.",
    read: ({ ready, delayed, parked, blocked, running, failed }) => {
      return { ready, delayed, parked, blocked, running, failed };
    },
  },
  {
    name: "quorate_oldest_job_age_seconds",
    help: "Time since the oldest ready or running job was added, or 0 if there is none.",
    combine: "max",
    read: ({ oldest }, nowMs) => ageSeconds(oldest?.addedAt, nowMs),
  },
  WORKERS,
  PAUSED,
];
