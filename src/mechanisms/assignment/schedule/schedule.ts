/**
 * Schedule: at each planned time, either one worker runs the work or one job is added to a queue.
 *
 * Guarantee: a planned time is claimed once. If the process that runs it dies or is partitioned,
 * another process runs it again with the same `plannedAt` and a higher token. All times use the
 * backend's clock.
 *
 * Source: "Distributed Periodic Scheduling with Cron" (Google, Site Reliability Engineering, 2016).
 */
import { must } from "../../../base/assert.ts";
import { utf8 } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { inCallOrder } from "../../kit/object/call-order.ts";
import { type TxOptions, withRefusals } from "../../kit/object/sql-transaction.ts";
import { watchKey } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  objectOf,
  relatedObject,
  type Kind,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { prepareJob } from "../queue/producer.ts";
import { definitionOf, QUEUE, type QueueDefinition } from "../queue/definition.ts";
import { type Accepted, type Deleted, deleteResult, notFound } from "../../kit/object/results.ts";
import { instantMs, type Instant } from "../../kit/values/when.ts";
import type { WorkerEvents } from "../../kit/worker/work-source.ts";
import { startWorker, type Work, type WorkOptions } from "../../kit/worker/worker.ts";
import { explainSchedule, type ScheduleExplanation } from "./explanation.ts";
import { type EndedRun, readLastRuns } from "./history.ts";
import {
  planOf,
  requireCron,
  type ScheduleOptions,
  type SchedulePolicy,
  warnIfTooOld,
  warnOfDropped,
} from "./plan.ts";
import { type ScheduleStep, scheduleSteps } from "./procedures.ts";
import { scheduleState, type Plan, type ScheduleState } from "./state.ts";
import { type ScheduleStatus, statusOf } from "./status.ts";
import { loadPlannedTimes } from "./times.ts";
import { type ScheduledRun, type ScheduledWork, ScheduleSource } from "./worker.ts";

export const SCHEDULE: Kind = {
  name: "schedule",
  isStaged: true,
  requires: { consistency: "linearizable" },
};

export type Backfilled =
  /** The backfill was accepted. `count` is the number of runs that it covers. */
  | (Accepted & { readonly count: number })
  /** "not-found": no such schedule is stored. "busy": another backfill is under way. */
  | Refused<"not-found" | "busy">;

export type RunRequested =
  /** `plannedAt` identifies the run. `duplicate` is true if an earlier request was still waiting. */
  | (Accepted & { readonly plannedAt: Date })
  /** "busy": a backfill is under way. */
  | Refused<"not-found" | "paused" | "busy">;

/**
 * With `tx`, the schedule is stored about 50 ms after the commit, and `duplicate` is false. If the
 * backend refuses the schedule only then, the call is set aside, and `explain` reports it.
 */
export interface AddToOptions extends TxOptions {
  /** Has no effect, because every call replaces the stored schedule. */
  readonly replace?: boolean | undefined;
  /** The key of the jobs. Default: the result of `key` of the queue's definition. */
  readonly key?: string | number | undefined;
  /** The tenant of the jobs. Default: the result of `tenant` of the queue's definition. */
  readonly tenant?: string | number | undefined;
}

/** The id of a job has at most 512 bytes, and `jobId` adds 25 to the name. */
const NAME_BYTES_MAX = 487;
/** The maximum number of planned times in one backfill. */
const BACKFILL_MAX = 10_000;
/** One lookup of a cron expression can take a millisecond. */
const LOOKUPS_PER_TURN = 16;

export interface ScheduleHandle {
  readonly name: string;
  /**
   * Stores the schedule and starts a worker. The worker runs `work` at each planned time that no
   * other process has claimed, one run at a time. The definition that appeared last applies to all
   * processes. An earlier one returns 25 s after the workers of the later one have stopped.
   *
   * The worker also stops when no planned time is left. `done` rejects with INVALID if the cron
   * expression or time zone is invalid.
   *
   * Cost per run: two flushes, and about five round trips per process.
   */
  work(work: ScheduledWork, options?: Omit<WorkOptions<ScheduledRun>, "concurrency">): Work;
  /**
   * Stores a schedule that adds one job to `queue` at each planned time, even after this process
   * has exited. The job's `plannedAt` holds the time.
   *
   * The last call wins, at once, whichever process makes it.
   * An identical call changes nothing, so it is safe to retry after any error.
   *
   * Throws INVALID (definite) if the times never occur or the payload is invalid. Also throws it
   * if the schedule's name begins with `#` or has over 487 bytes, because job ids contain it.
   * It throws INVALID if the queue or payload is new and `at` can no longer run.
   * After `delete`, it throws INVALID while an unfinished job has the same `at` and another payload.
   *
   * Cost: one round trip and flush.
   */
  addTo<In, Out>(
    queue: QueueDefinition<In, Out> | Name,
    payload: NoInfer<In>,
    options?: AddToOptions,
  ): Promise<Accepted>;
  /**
   * Replaces the whole stored policy, by default with that of this handle. The queue and the payload
   * stay. Workers whose definitions have appeared before do not undo that, but the next `addTo` does.
   * It is safe to repeat.
   *
   * Cost: one round trip and flush.
   */
  setPolicy(
    policy?: SchedulePolicy,
    options?: CallOptions,
  ): Promise<Accepted | Refused<"not-found">>;
  /**
   * Requests one extra run, whose `plannedAt` is the backend's current time. Returns once the
   * request is stored. The run waits only for a run in progress, and no planned time is skipped
   * for it. Workers exit when no planned time is left. So if a one-time schedule has already run,
   * start a new worker for the extra run.
   *
   * After an indefinite error, use `explain` before you call again: once the run has started, a
   * second call requests a second run.
   *
   * Cost: one round trip and flush.
   */
  runNow(options?: CallOptions): Promise<RunRequested>;
  /**
   * Runs each planned time between `from` and `to` inclusive, oldest first, even if it already ran.
   * Returns once the request is stored. Regular runs take priority, and the backfill waits while
   * the schedule is paused.
   *
   * Throws INVALID (definite) for more than 10,000 times. After an indefinite error, use `explain`
   * to see whether the backfill has started.
   *
   * Cost: two round trips and one flush.
   */
  backfill(from: Instant, to: Instant, options?: CallOptions): Promise<Backfilled>;
  /**
   * Yields the planned times that `backfill` would run, without running them. Future times are
   * excluded. Cost: one round trip.
   */
  pastTimes(
    from: Instant,
    to: Instant,
    options?: CallOptions,
  ): AsyncGenerator<{ readonly plannedAt: Date }, void>;
  /** Prevents new runs until `resume` is called. An attempt in progress continues, and a retry waits. */
  pause(options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /**
   * Resumes from the next planned time. Times that have already passed are skipped. With `misfire:
   * "all"`, those that were due before the pause still run. If the schedule is not paused, the call
   * skips nothing, and later jobs are added with the caller's permissions.
   */
  resume(options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /**
   * Deletes the schedule and stops its workers. The signal of a run in progress aborts with LOST.
   * Jobs that were already added stay in their queue. With `tx`, the result is always `ok`.
   */
  delete(options?: TxOptions): Promise<Deleted>;
  /**
   * Returns the next planned times, the last run and the most recently skipped times. Cost: one
   * round trip, or two if it is overdue.
   */
  explain(options?: CallOptions): Promise<ScheduleExplanation>;
  /**
   * Returns the last 20 runs that have succeeded and the last 20 that have failed, newest first. With
   * `addTo`, it returns the schedule's last jobs, and up to 20 that the queue keeps as failed. The
   * latest job that has ended is always among them. For earlier ones, the schedules of one queue share a history of 50.
   *
   * Cost: one round trip, or about four with `addTo`.
   */
  lastEnded(options?: CallOptions): Promise<EndedRun[]>;
  /** Yields the current status and then every change. */
  watch(options?: CallOptions): AsyncGenerator<ScheduleStatus, void>;
}

/**
 * Returns the schedule called `name`. Does no I/O. Only `work` and `addTo` need `options`. Throws
 * INVALID for invalid options.
 */
export function schedule(on: OnCommitment, name: Name, options?: ScheduleOptions): ScheduleHandle {
  const object = objectOf(on, SCHEDULE, name);
  const plan = options === undefined ? undefined : planOf(object, options);
  const key = object.key("state");
  const step = async (
    what: "look" | "pause" | "resume" | "run-now" | "delete",
    call?: CallOptions,
  ) => await object.step(scheduleSteps, { do: what, key }, call);
  const toggle = async (what: "pause" | "resume", call?: CallOptions) => {
    const { ok, state } = await step(what, call);
    return state === undefined ? notFound(object.object) : { ok: true as const, duplicate: !ok };
  };
  const requirePlan = (): Plan => {
    if (plan !== undefined) return plan;
    throw object.invalid("has no times", 'Give options such as { cron: "0 2 * * *" }.');
  };
  return {
    name: object.name,
    work: (work, given: WorkOptions<ScheduledRun> = {}) => {
      const remedy = "For concurrent runs, use addTo and a queue.";
      if ((given?.concurrency ?? 1) !== 1) throw object.invalid("runs one run at a time", remedy);
      if (plan?.overlap === "allow")
        throw object.invalid('overlap "allow" cannot be used with work()', remedy);
      const stored = requirePlan();
      const createSource = (events: WorkerEvents): ScheduleSource =>
        new ScheduleSource(object.unordered, stored, options ?? {}, events);
      return startWorker(object, createSource, work, given);
    },
    addTo: async (queue, payload, given = {}) => {
      requireCallOptions(object.object, given, ADD_TO_OPTIONS);
      requireCanAddJobs(object, options);
      const times = { ...requirePlan(), overlap: options?.overlap ?? "allow" };
      return await addTo(object, times, definitionOf(queue), payload, given);
    },
    setPolicy: async (policy, call) =>
      await setPolicy(
        object,
        policy === undefined ? requirePlan() : planOf(object, policy),
        policy ?? { ...options, timeoutMs: undefined, claimMs: undefined },
        call,
      ),
    runNow: async (call) => {
      const { ok, duplicate = false, state } = await step("run-now", call);
      if (ok && state?.backfill !== undefined)
        return { ok, duplicate, plannedAt: dateOf(state.backfill.to) };
      if (state?.paused !== true) return busyOrMissing(object, state);
      return { ok: false, reason: "paused", why: `${object.object} is paused: resume it first` };
    },
    backfill: async (from, to, call) =>
      await backfill(object, await pastTimes(object, from, to, call), call),
    async *pastTimes(from, to, call) {
      for (const at of (await pastTimes(object, from, to, call)) ?? [])
        yield { plannedAt: dateOf(at) };
    },
    pause: (call) => toggle("pause", call),
    resume: (call) => toggle("resume", call),
    delete: async (call) => {
      requireCallOptions(object.object, call, { tx: true });
      if (call?.tx !== undefined) {
        await stage(object, () => ({ do: "delete", key }), call);
        return { ok: true };
      }
      const { ok } = await step("delete", call);
      return deleteResult(object.object, ok);
    },
    explain: async (call) =>
      await withRefusals(
        object,
        await explainSchedule(object, await step("look", call), call),
        call,
      ),
    lastEnded: (call = {}) => readLastRuns(object, call),
    watch: (call) =>
      watchKey(object, key, call, ({ kv }) => statusOf(kv && scheduleState.decode(kv))),
  };
}

const ADD_TO_OPTIONS = { replace: true, key: true, tenant: true, tx: true } as const;

async function addTo(
  on: PrimitiveObject,
  plan: Plan,
  queue: QueueDefinition,
  payload: unknown,
  { replace = false, key, tenant, ...call }: AddToOptions,
): Promise<Accepted> {
  if (typeof replace !== "boolean")
    throw on.invalidValue("replace", replace, "Give true or false.");
  const prepare = async (): Promise<ScheduleStep> => {
    const to = relatedObject(on.layer, QUEUE, queue.name);
    const { job } = await prepareJob(to, queue, payload, { key, tenant });
    await requireCron(on, plan.times);
    // Each run starts its own trace. Otherwise one trace would grow for as long as the schedule.
    const target = {
      queue: queue.name,
      job: { ...job, traceparent: undefined },
      schedule: on.name,
    };
    return { do: "define", key: on.key("state"), plan: { ...plan, target }, how: "set" };
  };
  if (call.tx !== undefined) {
    await stage(on, prepare, call);
    warnIfTooOld(on, plan, on.layer.clock.wallMs());
    return { ok: true, duplicate: false };
  }
  const { duplicate = false, dropped, now } = await on.step(scheduleSteps, await prepare(), call);
  if (!duplicate) warnIfTooOld(on, plan, now);
  if (dropped !== undefined) await warnOfDropped(on, dropped);
  return { ok: true, duplicate };
}

/** Runs a step after `call.tx` has committed. */
function stage(
  on: PrimitiveObject,
  prepare: () => ScheduleStep | Promise<ScheduleStep>,
  call: TxOptions,
): Promise<void> {
  return inCallOrder(on, call, {
    hasSchema: true,
    prepare,
    send: async (step, _onSent, _left, joining) =>
      await (await must(joining, "a transaction")).stage([scheduleSteps.defer(step)]),
  });
}

function requireCanAddJobs(on: PrimitiveObject, options: ScheduleOptions | undefined): void {
  const { retry, timeoutMs, claimMs } = options ?? {};
  if ((retry ?? timeoutMs ?? claimMs) !== undefined)
    throw on.invalid(
      "cannot use retry, timeoutMs or claimMs with addTo",
      "Give them in the definition of the queue.",
    );
  if (on.name.startsWith("#") || utf8(on.name).length > NAME_BYTES_MAX)
    throw on.invalid(
      "has a name that cannot be part of the ids of its jobs",
      `Give a name of at most ${NAME_BYTES_MAX} bytes that does not begin with #.`,
    );
}

async function setPolicy(
  on: PrimitiveObject,
  plan: Plan,
  { overlap, retry, timeoutMs, claimMs }: Partial<ScheduleOptions>,
  call?: CallOptions,
): Promise<Accepted | Refused<"not-found">> {
  if ((timeoutMs ?? claimMs) !== undefined)
    throw on.invalid("does not store timeoutMs and claimMs", "Give them to each worker.");
  await requireCron(on, plan.times);
  const given = { hasOverlap: overlap !== undefined, hasRetry: retry !== undefined };
  const step = { do: "set", key: on.key("state"), plan, ...given } as const;
  const { ok, duplicate = false, dropped } = await on.step(scheduleSteps, step, call);
  if (dropped !== undefined) await warnOfDropped(on, dropped);
  return ok ? { ok, duplicate } : notFound(on.object);
}

/** Returns the past planned times in a range, or undefined if the schedule does not exist. */
async function pastTimes(
  on: PrimitiveObject,
  from: Instant,
  to: Instant,
  call?: CallOptions,
): Promise<readonly number[] | undefined> {
  const fromMs = instantMs(on.object, "from", from);
  const toMs = instantMs(on.object, "to", to);
  if (fromMs > toMs) throw on.invalid("from is after to", "Give the earlier time first.");
  const { state, now } = await on.step(scheduleSteps, { do: "look", key: on.key("state") }, call);
  if (state === undefined) return undefined;
  const next = await loadPlannedTimes(state.plan.times, state.since);
  const times: number[] = [];
  for (let at = next(fromMs - 1); at !== undefined && at <= Math.min(toMs, now); at = next(at)) {
    if (times.length % LOOKUPS_PER_TURN === LOOKUPS_PER_TURN - 1)
      await new Promise<void>((resolve) => on.layer.clock.soon(resolve));
    if (times.push(at) > BACKFILL_MAX)
      throw on.invalid(
        `has more than ${BACKFILL_MAX} planned times in that range`,
        "Give a shorter range.",
      );
  }
  return times;
}

async function backfill(
  on: PrimitiveObject,
  times: readonly number[] | undefined,
  call?: CallOptions,
): Promise<Backfilled> {
  if (times === undefined) return notFound(on.object);
  const [from, to] = [times[0], times.at(-1)];
  if (from === undefined || to === undefined) return { ok: true, duplicate: false, count: 0 };
  const step = { do: "backfill", key: on.key("state"), from, to } as const;
  const { ok, duplicate = false, state } = await on.step(scheduleSteps, step, call);
  return ok ? { ok, duplicate, count: times.length } : busyOrMissing(on, state);
}

function busyOrMissing(
  on: PrimitiveObject,
  state: ScheduleState | undefined,
): Refused<"not-found" | "busy"> {
  if (state?.backfill === undefined) return notFound(on.object);
  const why = `${on.object} has not finished its backfill up to ${dateOf(state.backfill.to).toISOString()}: try again when it has`;
  return { ok: false, reason: "busy", why };
}
