/** The schedule as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, reads, writes } from "../../kit/descriptor.ts";
import {
  date,
  flag,
  integer,
  json,
  number,
  oneOf,
  optional,
  shape,
  text,
} from "../../kit/schema.ts";
import { schedule, SCHEDULE } from "./schedule.ts";

const span = { from: date, to: date };
const positional = ["from", "to"];

export const scheduleDescriptor: Descriptor = {
  ...SCHEDULE,
  mechanism: "assignment",
  layer: "commitment",
  summary: "Work at planned times, each of which is run by one process",
  answers: {
    who: "all processes that can do the work",
    shape: "centralised: one record in the backend",
    what: "which process runs a planned time",
    how: "the first one that claims it runs it, and extends its claim meanwhile",
    failure: "after the deadline of the claim another process runs it again, with a higher token",
    speed: "a run begins two round trips and one flush after its time, and costs two flushes",
  },
  guarantee:
    "one process at a time runs a planned time, and none runs it again after it has ended. Work whose process died is run again. With addTo, a planned time adds one job, in the transaction that marks it as fired",
  failureModes: [
    "a process that dies during the work may have done half of it: make the work repeatable, or guard what it writes to with the token",
    "work that blocks the event loop for longer than claimMs loses its run: raise claimMs",
    "each schedule that a process works on costs it a watch: for thousands of them, use addTo",
    "a one-shot schedule stays stored after its run, so that it does not run again, until you delete it",
  ],
  layout: [
    "schedule/<name>/state",
    'value: JSON {"layout":1,"plan","since","last","run","ended","skipped","paused","resumedAt","backfill","added","dueAt"}',
  ],
  options: shape({
    cron: optional(text),
    timeZone: optional(text),
    everyMs: optional(integer),
    at: optional(date),
    delayMs: optional(number),
    overlap: optional(oneOf("skip", "wait", "allow")),
    misfire: optional(oneOf("latest", "all", "skip")),
    retry: optional(
      shape({ attempts: optional(integer), minMs: optional(number), maxMs: optional(number) }),
    ),
    claimMs: optional(integer),
  }),
  methods: {
    pause: writes("begin no run until it is resumed", changed),
    resume: writes("go on with the next planned time", changed),
    pastTimes: reads("list the planned times of a past span", json, span, { positional }),
    backfill: writes(
      "run the planned times of a past span, also those that have run",
      shape({ ok: flag, duplicate: flag, count: integer }),
      span,
      { positional, preview: "pastTimes", cost: "2 round trips, 1 flush" },
    ),
    delete: writes("delete it, and end its workers", changed, {}, { deletes: true }),
  },
  examples: [
    "list",
    "report pause",
    "report resume",
    "report backfill 2026-03-01 2026-03-08 --dry-run",
  ],
  lists: true,
  handle: schedule,
  looking: { everyMs: 1_000 },
};
