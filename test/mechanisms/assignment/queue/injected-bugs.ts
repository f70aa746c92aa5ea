/** Injected bugs that the queue tests must detect. */
import type { QueueRules } from "../../../../src/mechanisms/assignment/queue/turn.ts";

/** Injected bug: accepts a worker's result for a job that another worker has since claimed. */
export const anyClaim: QueueRules["claimOf"] = (jobs, _worker, { job }) =>
  jobs
    .scan("w", 99)
    .map(({ rest }) => jobs.get(`c${rest}/${job}`))
    .find((kv) => kv !== undefined);
