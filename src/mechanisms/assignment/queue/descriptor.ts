/** Describes the queue for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { QUEUE } from "./definition.ts";
import { keys } from "./layout.ts";
import { queue } from "./queue.ts";
import { JOB_METRICS } from "./metrics.ts";
import { tenantTables } from "./tenant-views.ts";
import { findJobs } from "./find.ts";

export const queueDescriptor: Descriptor = {
  ...QUEUE,
  mechanism: "assignment",
  layer: "commitment",
  summary: "A job queue whose workers run each job at least once",
  answers: {
    who: "producers that add jobs, and workers that run them",
    shape: "centralised: each job has a record and one state entry",
    what: "which worker runs which job, and in what order",
    how: "a worker claims jobs for a short time and keeps renewing its claims",
    failure:
      "other workers take the jobs of an unresponsive worker; its late outcome counts unless the job was claimed again",
    speed: "a process batches all of its operations into one request at a time",
  },
  guarantee:
    "a job completes at least once, unless it is cancelled, expires or fails all of its attempts; only one worker at a time has a valid claim on it",
  failureModes: [
    "if a worker dies between the effect and its report, the job runs again with the same effectKey and a higher token",
    "a job that has lost two claims runs alone in its worker, so a job that kills its process fails alone",
    "a payload that the worker's schema refuses waits up to an hour for another worker, and then fails",
    "a permanently failed job needs a manual retry, and is deleted after keepFailedMs",
    "if a process dies while adding a large flow, the parent fails after 30 s, and some children may have run",
    "a Quorate server keeps all jobs in memory: about 320 bytes per job, plus the payload",
  ],
  layout: [
    "q/<name>/j<job>: JSON record, J<job>: a payload over 1 KiB, plus one of these state entries:",
    "r<tenant>/<priority><job> ready, d<instant><job> delayed, p<key>/[<place>/]<job> parked, h<job> blocked, c<worker>/<job> claimed, f<instant><job> failed, e<instant><job> done",
  ],
  examples: [
    'emails add \'{"to":"ann"}\' --id welcome/ann',
    "emails list --state ready --limit 20",
    "emails cancel welcome/ann --dry-run",
    "emails retry-all --yes",
  ],
  tables: tenantTables,
  handle: queue,
  tombstone: keys.tombstone,
  find: findJobs(QUEUE, queue),
  inspectOptions: {},
  metrics: JOB_METRICS,
};
