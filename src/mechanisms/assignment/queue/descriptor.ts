/** Describes the queue for the docs, the CLI and `explain`. */
import {
  changeResult,
  type Descriptor,
  listInput,
  readMethod,
  writeMethod,
} from "../../kit/descriptor.ts";
import * as is from "../../kit/schema.ts";
import { QUEUE } from "./definition.ts";
import { CHILD_STATES } from "./job-info.ts";
import { STATE_LETTERS } from "./layout.ts";
import { queue } from "./queue.ts";

const { flag, integer, json, list, withHelp: means, oneOf, optional, shape, text } = is;
const one = { positional: ["id"] } as const;
const paged = { cost: "2 round trips for 32 jobs" } as const;
const polls = { streams: true, cost: "1 round trip a second" } as const;
const state = oneOf(...Object.keys(STATE_LETTERS));
const adding = {
  payload: json,
  id: means("skip the job if a job with this id is waiting or running", optional(text)),
  replace: means("replace the job that has this id", optional(flag)),
  at: means("earliest start time", optional(is.date)),
  delayMs: means("delay before the job may start", optional(integer)),
  priority: means("higher goes first, -500 to 500", optional(integer)),
  children: means('child jobs to wait for, such as [{"queue":"a","payload":1}]', optional(json)),
};
const cancelling = { id: text, reason: means("why the job is cancelled", optional(text)) };

export const queueDescriptor: Descriptor = {
  ...QUEUE,
  mechanism: "assignment",
  createdBy: ["add"],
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
    "a job completes at least once, unless it is cancelled or all of its attempts fail; only one worker at a time has a valid claim on it",
  failureModes: [
    "if a worker dies between the effect and its report, the job runs again with the same id and a higher token",
    "a job that has lost two claims runs alone in its worker, so a job that kills its process fails alone",
    "a payload that the worker's schema refuses waits up to an hour for another worker, and then fails",
    "a permanently failed job needs a manual retry, and is deleted after keepFailedMs",
    "if a process dies while adding a large flow, the parent fails after 30 s, and some children may have run",
    "all jobs are kept in memory: about 320 bytes per job, plus the payload",
  ],
  layout: [
    "q/<name>/j<job>: JSON record, plus one of these state entries:",
    "r<tenant>/<priority><job> ready, d<instant><job> delayed, p<key>/<job> parked, h<job> blocked, c<worker>/<job> claimed, f<instant><job> failed, e<instant><job> done",
  ],
  methods: {
    add: writeMethod("add a job; the CLI uses the default policy", json, adding, {
      positional: ["payload"],
    }),
    list: readMethod("list jobs", list(json), listInput(...Object.keys(STATE_LETTERS)), paged),
    get: readMethod(
      "show a job by its id, or by a number such as '#17'",
      optional(json),
      { id: text },
      one,
    ),
    children: readMethod(
      "list the children of a job",
      list(json),
      { id: text, ...listInput(...CHILD_STATES) },
      one,
    ),
    follow: readMethod("show a job until it has ended", json, { id: text }, { ...one, ...polls }),
    explain: readMethod("count the jobs in each state", json),
    watch: readMethod("show the job counts whenever they change", json, {}, polls),
    retry: writeMethod("requeue a failed job", shape({ ok: flag }), { id: text }, one),
    retryAll: writeMethod(
      "requeue all failed jobs",
      integer,
      {},
      { ...paged, isBulk: true, preview: "explain" },
    ),
    cancel: writeMethod("cancel the job and its children", changeResult, cancelling, {
      ...one,
      preview: "get",
    }),
    cancelAll: writeMethod(
      "cancel all jobs in the given state",
      integer,
      { state },
      { ...paged, isBulk: true, positional: ["state"], deletes: true },
    ),
    pause: writeMethod("stop starting jobs until the queue is resumed", changeResult),
    resume: writeMethod("resume a paused queue", changeResult),
  },
  examples: [
    'emails add \'{"to":"ann"}\' --id welcome/ann',
    "emails list --state ready --limit 20",
    "emails cancel welcome/ann --dry-run",
    "emails retry-all --yes",
  ],
  handle: queue,
  inspectOptions: {},
};
