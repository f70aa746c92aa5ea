/** Bugs that the tests of the queue must find. */
import type { QueueRules } from "../../../../src/mechanisms/assignment/queue/procedures.ts";

/** A report ends the job, whoever has its claim now. */
export const anyClaim: QueueRules["claimOf"] = (jobs, _worker, { job }) =>
  jobs
    .front("w", 99)
    .map(({ rest }) => jobs.get(`c${rest}/${job}`))
    .find((kv) => kv !== undefined);
