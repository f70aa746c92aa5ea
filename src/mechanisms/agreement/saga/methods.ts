/** The methods of the saga in the protocol and the CLI. The steps need the SDK. */
import * as z from "zod";
import type { Listed } from "../../kit/object/list.ts";
import { pageOf, paging, scanPage } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  bulkDeletion,
  explains,
  itemDeletion,
  read,
  statsMethod,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import { sagaDescriptor } from "./descriptor.ts";
import type { SagaExplanation } from "./explanation.ts";
import { ITEM_STATES } from "./item-layout.ts";
import { RUN_PRIORITY_MAX, RUN_STATES, STEP_ACTIONS, STEP_KINDS, STEP_STATES } from "./layout.ts";
import type { RunInfo } from "./run-info.ts";
import { type RunListOptions, saga, type SagaHandle, scanRuns } from "./saga.ts";
import { snoozed } from "../../assignment/queue/job-methods.ts";
import {
  exceptions,
  handlerPolicy,
  override,
  policyMethods,
  tenantFilter,
  tenantPolicy,
  tenants,
} from "../../assignment/queue/policy-methods.ts";

const link = { saga: z.string(), id: z.string() };
const work = {
  error: z.string().optional().describe("the latest error of the work or its compensation"),
  by: z.string().optional().describe("the process that is running it"),
  attempt: is.count.optional().describe("the number of the running attempt"),
  attemptStartedAt: is.instant.optional(),
  dueAt: is.instant.optional().describe("when a wait ends, or the next attempt starts"),
  progress: is.userValue.optional().describe("the latest progress that it has reported"),
  snoozed,
  child: is.object(link).optional().describe("the run that it has started"),
};
const item = {
  index: is.count,
  state: z.enum(ITEM_STATES),
  item: is.userValue.optional(),
  result: is.userValue.optional(),
  ...work,
  stack: z.string().optional(),
};
const isProvisional = z
  .boolean()
  .optional()
  .describe("it is done, but will be compensated if an ancestor is");
const step = is.object({
  name: z.string(),
  kind: z.enum(STEP_KINDS),
  state: z.enum(STEP_STATES),
  isParallel: z.boolean().optional().describe("it runs beside the step before it"),
  hasCompensation: z.boolean().optional(),
  startedAt: is.instant.optional().describe("when the run reached the step"),
  endedAt: is.instant.optional(),
  compensationStartedAt: is.instant.optional(),
  compensationEndedAt: is.instant.optional(),
  result: is.userValue.optional(),
  job: is
    .object({ queue: z.string(), number: z.string() })
    .optional()
    .describe("the job that it has added"),
  rounds: is.count.optional().describe("how many rounds are done"),
  items: is
    .object({
      count: is.count,
      states: z.partialRecord(item.state, is.count).describe("the number of items in each state"),
      notable: z
        .array(is.object(item))
        .describe("some items in progress, and the first that have failed"),
    })
    .optional(),
  ...work,
});
const stepAttempt = is.object({
  ...is.attempt,
  step: z.string(),
  action: z.enum(STEP_ACTIONS),
});
const stepError = { step: z.string().optional(), error: z.string() };
const runOutline = {
  id: z.string(),
  state: z.enum(RUN_STATES),
  etag: z.string().describe("identifies the run, its step, and its failure if it needs attention"),
  tenant: z.string().optional(),
  priority: z.int().optional(),
  why: z.string().describe("what the run is doing or waiting for, or how it ended"),
  input: is.userValue.optional(),
  startedAt: is.instant,
  endedAt: is.instant.optional(),
  dueAt: is.instant.optional().describe("when its time limit ends"),
  parent: is.object({ ...link, step: z.string(), index: is.count.optional() }).optional(),
  isProvisional,
  cause: is.object(stepError).optional().describe("why the run began to compensate"),
  signals: z.array(z.string()).optional().describe("the signals that no step has taken yet"),
};
const run = {
  ...runOutline,
  steps: z.array(step).describe("empty until a worker has begun the run"),
  history: z.array(stepAttempt).describe("the attempts that have ended: the first and the latest"),
};
const runResult = z.union([
  is.ok({
    results: z.record(z.string(), is.userValue).describe("the result of each step"),
    isProvisional,
  }),
  is.refused(["compensated", "needs-attention"], stepError),
  is.refused(["not-found", "timeout"]),
]);
const policy = is.object({
  ...handlerPolicy,
  ...tenantPolicy,
  keepMs: is.durationMs.min(1_000).optional().describe("how long a finished run is kept"),
  runTimeoutMs: is.durationMs.min(1).optional().describe("the time limit of a whole run"),
});
const explanation = is.object({
  ...is.explanation,
  running: is.count,
  waiting: is.count,
  compensating: is.count,
  needsAttention: is.count,
  done: is.count,
  compensated: is.count,
  refused: is
    .object({ steps: is.count, id: z.string(), why: z.string() })
    .optional()
    .describe("the steps that workers refuse, with one of their runs"),
  policy: policy.optional(),
  override,
  ...exceptions,
  stepLimits: z
    .array(
      is.object({
        step: z.string(),
        rate: z.string().optional(),
        concurrency: is.count.optional(),
        running: is.count,
      }),
    )
    .optional()
    .describe("the limits of the steps that have calls running, waiting or counted by their rate"),
  tenants,
  workers: is.count,
  versions: z
    .array(is.object({ steps: z.array(z.string()), workers: is.count }))
    .describe("the workers by their steps, newest first"),
});

const id = is.word.max(512).describe("the run's id");
const stepName = z
  .string()
  .max(64)
  .regex(/^[a-zA-Z][\w-]{0,63}$/);
const reason = is.text.optional().describe("the reason, for the run's record");
const resolved = z.union([is.accepted, is.refused(["not-found", "not-stuck", "changed"])]);
const { ifMatch } = is;
const one = { positional: ["id"] } as const;
/** These methods change a run for good, so the CLI and the console show it first. */
const decisive = { ...one, destructive: true, preview: "get" } as const;

const handle = (at: Target): SagaHandle => saga(at, at.name);

/** Omits steps and history. Filtered-out runs keep them, so that `scanPage` counts their size. */
async function* outlines(
  at: Target,
  options: RunListOptions,
): AsyncGenerator<Listed<Omit<RunInfo, "steps" | "history">>> {
  for await (const each of scanRuns(at, at.name, { ...options, ...at.options })) {
    const { steps: _steps, history: _history, ...outline } = each;
    yield each.isPassedOver ? each : outline;
  }
}

export const sagaApi: Api = {
  descriptor: sagaDescriptor,
  explanation: explains<SagaExplanation>()(explanation),
  methods: {
    start: write({
      summary: "start a run; without the definition, only the workers check its input",
      creates: true,
      positional: ["input"],
      input: {
        input: is.userValue.optional(),
        id: id.optional().describe("start nothing if a run has this id; default: a random id"),
        tenant: is.word.optional().describe("the steps of different tenants take turns"),
        priority: z
          .int()
          .min(-RUN_PRIORITY_MAX)
          .max(RUN_PRIORITY_MAX)
          .optional()
          .describe("within a tenant, the steps of a higher one go first"),
      },
      result: is.accepted.extend({ id }),
      call: async (at, { input, ...options }) => {
        const started = await handle(at).start(input, { ...options, ...at.options });
        return { ok: true, duplicate: started.duplicate, id: started.id };
      },
    }),
    list: read({
      summary: "list runs, without their steps",
      cost: "2 round trips for 32 runs",
      input: {
        state: runOutline.state.optional().describe("list only runs in this state"),
        step: stepName
          .optional()
          .describe("list only runs that may still need this step; a page may then end early"),
        ...tenantFilter,
        ...paging,
      },
      result: pageOf(runOutline),
      call: (at, { limit, ...options }) =>
        scanPage(at, outlines(at, options), limit, (each) => !("isPassedOver" in each)),
    }),
    get: read({
      ...one,
      summary: "show a run with its steps, compensations and attempts",
      input: { id },
      result: z.union([is.ok(run), is.refused(["not-found"])]),
      call: async (at, { id }) => {
        const found = await handle(at).get(id, at.options);
        return found === undefined ? notFound(`run ${id}`) : { ok: true, ...found };
      },
    }),
    listItems: read({
      summary: "list the items of a step that have begun, with their results",
      cost: "2 round trips",
      positional: ["id", "step"],
      input: {
        id,
        step: stepName.describe("the name of an each or child step"),
        state: item.state
          .optional()
          .describe("list only items in this state; a page may then end early"),
        ...paging,
      },
      result: pageOf(item),
      call: (at, { id, step, state, after, limit }) => {
        const all = handle(at).listItems(id, step, { after, ...at.options });
        return scanPage(at, all, limit, (each) => each.state === (state ?? each.state));
      },
    }),
    result: read({
      ...one,
      summary: "wait until a run has finished or needs attention",
      cost: "1 round trip, 1 watch",
      waits: true,
      input: { id, waitMs: is.waitMs },
      result: runResult,
      call: (at, { id, waitMs }) => handle(at).result(id, { waitMs, ...at.options }),
    }),
    signal: write({
      summary: "send a signal to a run",
      idempotent: true,
      positional: ["id", "signal", "value"],
      input: {
        id,
        signal: stepName.describe("the name of the step that waits for it"),
        value: is.userValue,
        ifMatch,
      },
      result: z.union([
        is.accepted,
        is.refused(["not-found", "conflict", "late", "no-step", "changed"]),
      ]),
      call: (at, { id, signal, value, ifMatch }) =>
        handle(at).signal(id, signal, value, { ifMatch, ...at.options }),
    }),
    cancel: write({
      ...decisive,
      summary: "compensate a run that has not reached its pivot",
      idempotent: true,
      input: { id, reason, ifMatch },
      result: z.union([is.accepted, is.refused(["not-found", "done", "pivot", "changed"])]),
      call: (at, { id, ...options }) => handle(at).cancel(id, { ...options, ...at.options }),
    }),
    retry: write({
      ...one,
      summary: "repeat the failed step of a run that needs attention",
      input: { id, ifMatch },
      result: resolved,
      call: (at, { id, ifMatch }) => handle(at).retry(id, { ifMatch, ...at.options }),
    }),
    retryAll: write({
      summary: "retry all runs that need attention",
      cost: "2 round trips and 1 flush for 32 runs",
      bulk: true,
      preview: "explain",
      input: tenantFilter,
      result: is.ok({ count: is.count.describe("how many runs were retried") }),
      call: async (at, filter) => ({
        ok: true,
        count: await handle(at).retryAll({ ...filter, onProgress: at.onProgress, ...at.options }),
      }),
    }),
    skip: write({
      ...decisive,
      summary: "continue a run that needs attention without its failed step",
      room: "reserve",
      input: {
        id,
        step: is.key.describe("the name of the step that has failed"),
        item: is.count
          .optional()
          .describe("skip only this item; default: each item that has failed or will fail"),
        result: is.userValue.optional().describe("the result that later steps see"),
        ifMatch,
      },
      result: resolved,
      call: (at, { id, step, ...options }) =>
        handle(at).skip(id, step, { ...options, ...at.options }),
    }),
    compensate: write({
      ...decisive,
      summary: "undo a run that needs attention, even after its pivot",
      input: { id, reason, ifMatch },
      result: resolved,
      call: (at, { id, ...options }) => handle(at).compensate(id, { ...options, ...at.options }),
    }),
    delete: write({
      ...one,
      ...itemDeletion,
      summary: "delete a run that has finished or needs attention, without compensating it",
      input: { id, ifMatch },
      result: z.union([is.accepted, is.refused(["not-found", "open", "changed"])]),
      call: (at, { id, ifMatch }) => handle(at).delete(id, { ifMatch, ...at.options }),
    }),
    resume: write({
      summary: "end the pause that a snooze has begun",
      idempotent: true,
      input: tenantFilter,
      result: is.accepted,
      call: (at, filter) => handle(at).resume({ ...filter, ...at.options }),
    }),
    stats: statsMethod(handle),
    ...policyMethods(policy, handle),
    deleteAll: bulkDeletion(
      "delete all runs that are done or compensated",
      "2 round trips and 1 flush for 32 runs",
      handle,
    ),
  },
  streams: {
    follow: stream({
      ...one,
      summary: "show a run until it has finished",
      cost: "1 watch, and 1 round trip a second while a step is in progress",
      input: { id },
      call: (at, { id }) => handle(at).follow(id, at.options),
    }),
    watch: stream({
      summary: "show the number of runs in each state, then each change",
      cost: "2 round trips a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: { work: ["run the steps in this process", "1 round trip and 1 flush per step"] },
};
