/** The queue as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, listing, reads, writes } from "../../kit/descriptor.ts";
import * as is from "../../kit/schema.ts";
import { QUEUE } from "./definition.ts";
import { CHILD_STATES } from "./job-info.ts";
import { PLACES } from "./layout.ts";
import { queue } from "./queue.ts";

const { flag, integer, json, list, means, oneOf, optional, shape, text } = is;
const one = { positional: ["id"] } as const;
const paged = { cost: "2 round trips for 32 jobs" } as const;
const polls = { streams: true, cost: "1 round trip a second" } as const;
const state = oneOf(...Object.keys(PLACES));
const adding = {
  payload: json,
  id: means("add nothing while a job with this id waits or runs", optional(text)),
  replace: means("replace the job that has this id", optional(flag)),
  at: means("do not start it before this instant", optional(is.date)),
  delayMs: means("do not start it earlier", optional(integer)),
  priority: means("higher goes first, -500 to 500", optional(integer)),
  children: means('jobs that it waits for, as [{"queue":"a","payload":1}]', optional(json)),
};
const cancelling = { id: text, reason: means("why the job is cancelled", optional(text)) };

export const queueDescriptor: Descriptor = {
  ...QUEUE,
  mechanism: "assignment",
  layer: "commitment",
  summary: "Jobs that any process adds and any worker does, at least once",
  answers: {
    who: "processes that add jobs, and workers that do them",
    shape: "centralised: each job has a record, and one entry that says where it is",
    what: "which worker does which job, in what order",
    how: "a worker claims jobs for a short time and extends its claims while it lives",
    failure: "the jobs of a silent worker go to others; its late results are refused",
    speed: "one call at a time carries everything that a process has to say",
  },
  guarantee:
    "a job is done at least once, unless it is cancelled or all of its attempts fail; one worker at a time has a valid claim on it",
  failureModes: [
    "a worker that dies after the effect and before its report: the job runs again, with the same id and a larger token",
    "a job that has failed for good waits for somebody until keepFailedMs is over",
    "a process that dies while it adds a large flow: the parent fails after 30 s, and some children may have run",
    "all jobs are in memory: some 400 bytes for each, and its payload",
  ],
  layout: [
    "q/<name>/j<job>: JSON record, and one entry that says where the job is:",
    "r<tenant>/<priority><job> ready, d<instant><job> delayed, p<key>/<job> parked, h<job> blocked, c<worker>/<job> claimed, f<instant><job> failed, e<instant><job> done",
  ],
  methods: {
    add: writes("add a job; from a shell it has the default policy", json, adding, {
      positional: ["payload"],
    }),
    list: reads("list jobs", list(json), listing(...Object.keys(PLACES)), paged),
    get: reads("show a job, by its id or as '#17'", optional(json), { id: text }, one),
    children: reads(
      "list the children of a job",
      list(json),
      { id: text, ...listing(...CHILD_STATES) },
      one,
    ),
    follow: reads("show a job until it has ended", json, { id: text }, { ...one, ...polls }),
    explain: reads("count the jobs in each state", json),
    watch: reads("show these counts whenever they change", json, {}, polls),
    retry: writes("queue a failed job again", shape({ ok: flag }), { id: text }, one),
    retryAll: writes("queue all failed jobs again", integer, {}, { ...paged, preview: "explain" }),
    cancel: writes("cancel the job and its children", changed, cancelling, {
      ...one,
      preview: "get",
    }),
    cancelAll: writes(
      "cancel all jobs in that state",
      integer,
      { state },
      { ...paged, positional: ["state"], deletes: true },
    ),
    pause: writes("begin no job until it is resumed", changed),
    resume: writes("let jobs begin again", changed),
  },
  examples: [
    'emails add \'{"to":"ann"}\' --id welcome/ann',
    "emails list --state ready --limit 20",
    "emails cancel welcome/ann --dry-run",
    "emails retry-all --yes",
  ],
  handle: queue,
  looking: {},
};
