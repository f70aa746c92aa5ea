/** Injected bugs that the queue tests must detect. */
import type { QueueRules } from "../../../../src/mechanisms/assignment/queue/procedures.ts";

/** Accepts a report even if another worker now holds the job's claim. */
export const anyClaim: QueueRules["claimOf"] = (jobs, _worker, { job }) =>
  jobs
    .scan("w", 99)
    .map(({ rest }) => jobs.get(`c${rest}/${job}`))
    .find((kv) => kv !== undefined);
