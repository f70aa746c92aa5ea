/** The methods that the queue and the outbox share in the protocol and the CLI. */
import * as z from "zod";
import { hasMask, unmask } from "../../kit/values/mask.ts";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  deletion,
  explains,
  read,
  statsMethod,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import type { Refused } from "../../kit/object/object.ts";
import type { QueueExplanation } from "./explain.ts";
import { END_STATES } from "./history.ts";
import type { JobInfo } from "./job-info.ts";
import { type JobState, STATE_LETTERS } from "./layout.ts";
import type { QueueHandle, Retried, RetryJobOptions } from "./queue.ts";
import { exceptions, override, queuePolicy, tenantFilter, tenants } from "./policy-methods.ts";

/** The methods of a queue that an outbox has too. */
type SharedMethods = Pick<
  QueueHandle,
  "get" | "list" | "retry" | "retryAll" | "cancel" | "delete" | "follow" | "pause" | "resume"
>;

/** What differs between a queue and an outbox. */
interface Jobs {
  readonly item: "job" | "message";
  readonly handle: (at: Target) => SharedMethods &
    Pick<QueueHandle, "stats" | "lastEnded"> & {
      watch(options: Target["options"]): AsyncIterable<unknown>;
    };
  /** Says why an item is missing. */
  readonly missing: string;
  readonly retryAll: string;
}

const STATES = Object.keys(STATE_LETTERS) as JobState[];
export const state = z.enum(STATES);
const id = is.word.describe("the id, or a number such as '#17'");

const editWithoutTenant = {
  payload: is.userValue.optional().describe("a new payload; redacted fields keep their values"),
  key: is.word
    .optional()
    .describe("not computed from the new payload: enter the new key if it changes"),
};
const edit = {
  ...editWithoutTenant,
  tenant: is.word
    .optional()
    .describe("not computed from the new payload: enter the new tenant if it changes"),
};

export const snoozed = is
  .object({ startedAt: is.instant, reason: z.string().optional() })
  .optional()
  .describe("when the snoozes since its last failure began, and the reason of the latest");

const job = {
  id: z.string(),
  number: z.string().describe("such as '#17'; unlike an id, it is unique within its queue"),
  state,
  etag: z.string().describe("changes when an attempt starts or ends, and with retry"),
  payload: is.userValue.optional(),
  addedAt: is.instant,
  dueAt: is.instant.optional().describe("when its wait for a worker began or will begin"),
  plannedAt: is.instant.optional().describe("the planned time, if a schedule has added it"),
  runAt: is.instant.optional().describe("when its delay ends"),
  startedAt: is.instant.optional(),
  by: z.string().optional().describe("the process that runs it"),
  endedAt: is.instant.optional(),
  key: z.string().optional(),
  tenant: z.string().optional(),
  priority: z.int().optional(),
  waitsFor: z.string().optional().describe("the number of the one ahead with the same key or id"),
  attempts: is.count.describe("attempts started, including lost claims"),
  lostClaims: is.count,
  snoozes: is.count.optional().describe("how often it has snoozed"),
  snoozed,
  expiresAt: is.instant.optional().describe("when it expires, unless it has started"),
  error: z.string().optional(),
  history: z
    .array(is.object(is.attempt))
    .optional()
    .describe("the first attempt, and the latest nine"),
  progress: is.userValue.optional(),
  logs: z.array(z.string()).optional(),
  parent: is.object({ queue: z.string(), number: z.string() }).optional(),
  saga: z.string().optional().describe("the saga whose step waits for it"),
  result: is.userValue.optional(),
};

const endedJob = is
  .object(job)
  .pick({ id: true, startedAt: true, attempts: true, error: true })
  .extend({ state: z.enum(END_STATES), endedAt: is.instant });

export const explanation: z.ZodType = explains<QueueExplanation<string>>()(
  is.object({
    ...is.explanation,
    holders: z.array(is.object({ ...is.party, jobs: is.count })),
    ready: is.count,
    delayed: is.count,
    parked: is.count.describe("waiting for earlier ones with the same key or id"),
    blocked: is.count.describe("waiting for their children"),
    running: is.count,
    failed: is.count,
    added: is.count.describe(
      "ever added; subtract the other counts to get the number that finished",
    ),
    unreadable: is.count.optional().describe("failed because this version cannot read them"),
    refused: is.count.optional().describe("refused by the schema of a worker"),
    oldest: is
      .object(job)
      .pick({ id: true, state: true, addedAt: true, startedAt: true, by: true })
      .extend({ dueAt: is.instant })
      .optional(),
    workers: is.count,
    paused: z.boolean(),
    tenants,
    pausedTenants: z.array(z.string()).optional().describe("up to 100"),
    policy: queuePolicy.optional(),
    override,
    ...exceptions,
  }),
);

export function jobMethods(jobs: Jobs): Api["methods"] {
  return { ...readMethods(jobs), ...repairMethods(jobs) };
}

/** An outbox has no tenants. */
function filterOf(item: Jobs["item"]): typeof tenantFilter {
  return item === "job" ? tenantFilter : ({} as typeof tenantFilter);
}

function readMethods({ item, handle, missing }: Jobs): Api["methods"] {
  const notFound = (at: Target, id: string): Refused<"not-found"> => {
    const why = `there is no ${item} ${id} in ${at.name}; ${missing}`;
    return { ok: false, reason: "not-found", why };
  };
  return {
    get: read({
      summary: `show one ${item} with its attempts`,
      positional: ["id"],
      input: { id },
      result: z.union([is.ok(job), is.refused(["not-found"])]),
      call: async (at, { id }) => {
        const found = await handle(at).get(id, at.options);
        return found === undefined ? notFound(at, id) : { ok: true as const, ...found };
      },
    }),
    list: read({
      summary: `list the ${item}s`,
      cost: `2 round trips for 16 ${item}s`,
      input: {
        state: state.optional(),
        ...filterOf(item),
        search: is.word
          .optional()
          .describe("text in the id, key, payload or error; an empty page can have a `next`"),
        ...paging,
      },
      result: pageOf(job),
      call: (at, { search, limit, ...filter }) =>
        scanPage(at, handle(at).list({ ...filter, ...at.options }), limit, containing(search)),
    }),
    stats: statsMethod(handle),
    lastEnded: read({
      summary: `list the ${item}s that have ended last, newest first`,
      input: {},
      result: is.ok({ items: z.array(endedJob) }),
      call: async (at) => ({ ok: true, items: await handle(at).lastEnded(at.options) }),
    }),
  };
}

async function retryUnmasked(
  jobs: SharedMethods,
  id: string,
  given: RetryJobOptions,
  call: Target["options"],
): Promise<Retried> {
  if (!hasMask(given.payload)) return await jobs.retry(id, { ...given, ...call });
  const stored = await jobs.get(id, call);
  if (stored === undefined) return { ok: false, reason: "not-found", why: `there is no ${id}` };
  const payload = unmask(given.payload, stored.payload);
  return await jobs.retry(stored.number, { ...given, payload, ...call });
}

function repairMethods({ item, handle, retryAll }: Jobs): Api["methods"] {
  return {
    retry: write({
      summary: `requeue a failed ${item}, or end the delay of a delayed one`,
      positional: ["id"],
      input: {
        id,
        ...(item === "job" ? edit : (editWithoutTenant as typeof edit)),
        ifMatch: is.ifMatch,
      },
      result: z.union([
        is.ok(),
        is.refused([
          "not-found",
          "not-failed",
          "taken",
          "changed",
          ...(item === "job" ? ["children" as const] : []),
        ]),
      ]),
      call: (at, { id, ...given }) => retryUnmasked(handle(at), id, given, at.options),
    }),
    retryAll: write({
      summary: retryAll,
      cost: `2 round trips and 1 flush for 32 ${item}s`,
      bulk: true,
      preview: "explain",
      input: filterOf(item),
      result: is.ok({ count: is.count }),
      call: async (at, filter) => ({
        ok: true,
        count: await handle(at).retryAll({ ...filter, onProgress: at.onProgress, ...at.options }),
      }),
    }),
    cancel: write({
      summary: `cancel a ${item}, or delete a failed one`,
      positional: ["id"],
      destructive: true,
      preview: "get",
      input: {
        id,
        reason: is.text.optional().describe("the text that its worker gets"),
        ifMatch: is.ifMatch,
      },
      result: z.union([
        is.accepted.extend({ started: z.boolean().describe("a worker had claimed it") }),
        is.refused(["not-found", "changed", ...(item === "job" ? ["done" as const] : [])]),
      ]),
      call: (at, { id, ...given }) => handle(at).cancel(id, { ...given, ...at.options }),
    }),
    delete: deletion(
      `delete the ${item === "job" ? "queue" : "outbox"} with all its ${item}s`,
      handle,
      {
        cost: `2 round trips and 1 flush for up to 64 ${item}s`,
        preview: "explain",
        bulk: true,
      },
    ),
    pause: write({
      summary: `start no more ${item}s`,
      idempotent: true,
      input: filterOf(item),
      result: is.accepted,
      call: (at, filter) => handle(at).pause({ ...filter, ...at.options }),
    }),
    resume: write({
      summary: `start ${item}s again`,
      idempotent: true,
      input: {
        ...filterOf(item),
        key: is.word.optional().describe("end the pause that a snooze has given this key"),
      },
      result: is.accepted,
      call: (at, filter) => handle(at).resume({ ...filter, ...at.options }),
    }),
  };
}

export function jobStreams({ item, handle }: Jobs): Api["streams"] {
  return {
    watch: stream({
      summary: `show the ${item} counts, then each change`,
      cost: "2 round trips a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
    follow: stream({
      summary: `show a ${item} until it has ended`,
      cost: "1 round trip a second",
      positional: ["id"],
      input: { id },
      call: (at, { id }) => handle(at).follow(id, at.options),
    }),
  };
}

/** Returns a test for jobs that contain `search`, in upper or lower case. */
function containing(search = ""): (job: JobInfo) => boolean {
  const wanted = search.toLowerCase();
  return ({ id, number, key, error, payload }) =>
    wanted === "" ||
    [id, number, key, error, JSON.stringify(payload)].some((each) =>
      each?.toLowerCase().includes(wanted),
    );
}
