/** The methods of the schedule in the protocol and the CLI. Without the SDK, it adds jobs. */
import * as z from "zod";
import { fail } from "../../../base/errors.ts";
import type { Listed } from "../../kit/object/list.ts";
import { numberPaging, page, pageOf } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  deletion,
  explains,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { END_STATES } from "../queue/history.ts";
import { scheduleDescriptor } from "./descriptor.ts";
import type { ScheduleExplanation } from "./explanation.ts";
import type { ScheduleOptions } from "./plan.ts";
import { schedule, type ScheduleHandle } from "./schedule.ts";

const plannedAt = is.instant;
const overlap = z
  .enum(["skip", "wait", "allow"])
  .optional()
  .describe(
    "what to do while the previous run or job has not ended; addTo's default is allow, or wait for a tenant",
  );
const misfire = z
  .enum(["latest", "all", "skip"])
  .optional()
  .describe("which missed times to run; default latest");
const timing = {
  cron: is.word.max(256).optional().describe("five fields, or six with seconds first"),
  timeZone: is.word.optional().describe("the zone of cron, such as Europe/Berlin; default UTC"),
  everyMs: is.positive.optional().describe("instead of cron: a fixed interval"),
  at: is.instant.optional().describe("instead of cron: once, at this time"),
  delayMs: is.durationMs.optional().describe("instead of cron: once, after this delay"),
  overlap,
  misfire,
};
const retry = is
  .object({ attempts: is.positive, minMs: is.durationMs, maxMs: is.durationMs })
  .partial()
  .optional()
  .describe("how workers retry a run");
const run = {
  plannedAt,
  startedAt: is.instant,
  attempt: is.count,
  by: z.string(),
  error: z.string().optional(),
  lostClaims: is.count.describe("the attempts whose process stopped responding"),
  history: z.array(is.object(is.attempt)),
};
const endedRun = is.object({
  plannedAt,
  state: z.enum(END_STATES),
  startedAt: is.instant.optional(),
  endedAt: is.instant,
  attempts: is.count,
  by: z.string().optional(),
  id: z.string().optional().describe("the id of its job"),
  error: z.string().optional(),
});
const range = { firstAt: is.instant, lastAt: is.instant };
const explanation = is.object({
  ...is.explanation,
  policy: z
    .union([
      is.object({ cron: z.string(), timeZone: z.string().optional(), overlap, misfire, retry }),
      is.object({ everyMs: is.positive, overlap, misfire, retry }),
      is.object({ at: is.instant, overlap, misfire, retry }),
      is.object({ delayMs: is.durationMs, overlap, misfire, retry }),
    ])
    .optional(),
  queue: z.string().optional().describe("the queue that it adds jobs to"),
  next: z.array(is.object({ plannedAt })).describe("the next five planned times"),
  paused: z.boolean(),
  running: is.object(run).optional(),
  last: is.object({ ...run, endedAt: is.instant, ok: z.boolean() }).optional(),
  skipped: is.object({ ...range, why: z.enum(["missed", "overlap", "paused"]) }).optional(),
  added: is.object({ plannedAt, id: z.string() }).optional().describe("the job added last"),
  lastJob: endedRun.optional().describe("the job that has ended last"),
  backfill: is.object({ ...range, reachedAt: is.instant.optional() }).optional(),
});

const span = {
  from: is.instant.describe("the start of the range, inclusive"),
  to: is.instant.describe("the end of the range, inclusive"),
};
const toggled = z.union([is.accepted, is.refused(["not-found"])]);

const handle = (at: Target): ScheduleHandle => schedule(at, at.name);

/** A schedule's jobs bypass the quota check. So a tenant's schedule has only one unfinished job. */
function bounded<T extends { overlap?: unknown; everyMs?: number | undefined }>(
  at: Target,
  options: T,
): T {
  const { overlap = "wait", everyMs = Infinity } = options;
  if (at.isTenant !== true) return options;
  if (overlap !== "allow" && everyMs >= 1_000) return { ...options, overlap };
  throw fail("INVALID", {
    object: `schedule ${at.name}`,
    what: "a tenant's schedule adds at most one job a second, and only when the last one has ended",
    remedy:
      'Give an everyMs of at least 1000. To run every planned time, give overlap "wait" and misfire "all".',
  });
}

async function* timesAfter(
  times: AsyncIterable<{ readonly plannedAt: Date }>,
  afterMs: number,
): AsyncGenerator<Listed<{ readonly plannedAt: Date }>> {
  for await (const { plannedAt } of times)
    if (plannedAt.getTime() > afterMs) yield { plannedAt, cursor: String(plannedAt.getTime()) };
}

export const scheduleApi: Api = {
  descriptor: scheduleDescriptor,
  explanation: explains<ScheduleExplanation>()(explanation),
  methods: {
    addTo: write({
      summary: "add a job to a queue at each planned time",
      creates: true,
      idempotent: true,
      positional: ["queue", "payload"],
      input: {
        queue: is.word.describe("the queue's name; its jobs get its stored policy"),
        payload: is.userValue.optional(),
        key: is.key.optional().describe("the key of its jobs"),
        tenant: is.key.optional().describe("the tenant of its jobs"),
        ...timing,
      },
      result: is.accepted,
      // The handle checks that exactly one of the timing options is given.
      call: async (at, { queue, payload, key, tenant, ...options }) => {
        const defined = schedule(at, at.name, bounded(at, options) as ScheduleOptions);
        return await defined.addTo(queue, payload, { key, tenant, ...at.options });
      },
    }),
    setPolicy: write({
      summary: "replace the whole stored policy",
      idempotent: true,
      room: "quota",
      positional: ["policy"],
      input: { policy: is.object({ ...timing, retry }) },
      result: toggled,
      call: (at, { policy }) =>
        handle(at).setPolicy(bounded(at, policy) as ScheduleOptions, at.options),
    }),
    runNow: write({
      summary: "run it once now, besides its planned times",
      input: {},
      result: z.union([
        is.accepted.extend({ plannedAt }),
        is.refused(["not-found", "paused", "busy"]),
      ]),
      call: (at) => handle(at).runNow(at.options),
    }),
    pause: write({
      summary: "stop starting runs until it is resumed",
      idempotent: true,
      input: {},
      result: toggled,
      call: (at) => handle(at).pause(at.options),
    }),
    resume: write({
      summary: "continue from the next planned time",
      idempotent: true,
      input: {},
      result: toggled,
      call: (at) => handle(at).resume(at.options),
    }),
    lastEnded: read({
      summary: "list the last runs, newest first",
      cost: "1 round trip, or about 4 if it adds jobs",
      input: {},
      result: is.ok({ items: z.array(endedRun) }),
      call: async (at) => ({ ok: true, items: await handle(at).lastEnded(at.options) }),
    }),
    pastTimes: read({
      summary: "list the planned times in a past time range",
      positional: ["from", "to"],
      input: { ...span, ...numberPaging },
      result: pageOf({ plannedAt }),
      call: (at, { from, to, limit, after }) =>
        page(
          timesAfter(handle(at).pastTimes(from, to, at.options), Number(after ?? -Infinity)),
          limit,
        ),
    }),
    backfill: write({
      summary: "run the planned times in a past time range, even if they already ran",
      cost: "2 round trips, 1 flush",
      preview: "pastTimes",
      positional: ["from", "to"],
      input: span,
      result: z.union([
        is.accepted.extend({ count: is.count.describe("how many runs it covers") }),
        is.refused(["not-found", "busy"]),
      ]),
      call: (at, { from, to }) => handle(at).backfill(from, to, at.options),
    }),
    delete: deletion("delete it and stop its workers", handle),
  },
  streams: {
    watch: stream({
      summary: "show the status, then each change",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    work: ["run a function at each planned time", "2 flushes and about 5 round trips per run"],
  },
};
