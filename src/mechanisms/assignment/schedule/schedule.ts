/**
 * The schedule: each planned time is run by one of the processes that work on it, or adds one job to a queue.
 *
 * Guarantee: a planned time is claimed once. If the process that runs it dies or is cut off, another one runs it again, with the same
 * `plannedAt` and a higher token. Time is that of the backend.
 * Source: "Distributed Periodic Scheduling with Cron" (Google, Site Reliability Engineering, 2016).
 */
import { requireKnownOptions, requireWork } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { dateOf } from "../../kit/date-of.ts";
import { changes } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf } from "../../kit/object.ts";
import { prepareJob } from "../queue/producer.ts";
import type { QueueDefinition } from "../queue/definition.ts";
import { definitionOf, QUEUE } from "../queue/definition.ts";
import { type Accepted, type Deleted, deleted, notFound } from "../../kit/results.ts";
import { instantMs } from "../../kit/when.ts";
import type { ScheduleOptions } from "./plan.ts";
import { planOf, requireCron } from "./plan.ts";
import { scheduleSteps } from "./procedures.ts";
import type { Plan } from "./state.ts";
import { scheduleState } from "./state.ts";
import type { ScheduleExplanation, ScheduleStatus } from "./status.ts";
import { explained, shown } from "./status.ts";
import { nextOf } from "./times.ts";
import type { ScheduledWork, ScheduleWorkOptions, WorkerOptions } from "./work.ts";
import { Worker } from "./work.ts";

export const SCHEDULE: Kind = { name: "schedule", requires: { consistency: "linearizable" } };

export interface ScheduleWorker {
  /**
   * Resolves when the worker has ended: it was asked to, the connection was closed, or no planned time is left. Rejects with INVALID
   * for times that cannot be, and with errors of the backend that no retry can mend.
   */
  readonly done: Promise<void>;
}

export type Backfilled =
  /** `count` planned times will be run. */
  | (Accepted & { readonly count: number })
  /** "not-found": no such schedule is stored. "busy": another backfill is under way. */
  | Refused<"not-found" | "busy">;

/** Planned times of one backfill, at most. */
const BACKFILL_MAX = 10_000;

export interface ScheduleHandle {
  readonly name: string;
  /**
   * Runs `work` at each planned time that no other process has claimed, one at a time. Stores the times; the latest call counts for
   * all processes. Cost of a run: two flushes, and about five round trips of each process.
   */
  work(work: ScheduledWork, options?: ScheduleWorkOptions): ScheduleWorker;
  /**
   * Stores the schedule, so that each planned time adds one job to `queue`, also after this process has ended. The job has the time in
   * `plannedAt`. Storing the same again changes nothing; otherwise the latest call counts. So it is safe to repeat after any error.
   *
   * Throws INVALID (definite) for times that never come and for a payload that does not fit. Cost: one round trip and flush.
   */
  addTo<In, Out>(
    queue: QueueDefinition<In, Out> | Name,
    payload: NoInfer<In>,
    options?: CallOptions,
  ): Promise<Accepted>;
  /**
   * Runs each planned time from `from` to `to` (both included), oldest first, whether or not it has run before. Returns when the
   * request is stored. Times that are due go first. While the schedule is paused, the backfill waits.
   *
   * Throws INVALID (definite) for more than 10,000 times. After an indefinite error it may have begun: `explain` shows it.
   * Cost: two round trips and one flush.
   */
  backfill(from: Date, to: Date, options?: CallOptions): Promise<Backfilled>;
  /** The planned times that `backfill` would run. Those in the future are left out. Changes nothing. Cost: one round trip. */
  pastTimes(
    from: Date,
    to: Date,
    options?: CallOptions,
  ): AsyncGenerator<{ readonly plannedAt: Date }, void>;
  /** No run begins until `resume`. A run that has begun goes on. */
  pause(options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /** Goes on with the next planned time: those up to now are skipped. */
  resume(options?: CallOptions): Promise<Accepted | Refused<"not-found">>;
  /** Deletes what is stored, and ends its workers. Jobs that it has added stay. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** The next times, the last run, and what was skipped. */
  explain(options?: CallOptions): Promise<ScheduleExplanation>;
  /** The status now and at each change. */
  watch(options?: CallOptions): AsyncGenerator<ScheduleStatus, void>;
}

/**
 * The schedule called `name`. No I/O. Only `work` and `addTo` need its options. Throws INVALID for options
 * that cannot be used.
 */
export function schedule(on: OnCommitment, name: Name, options?: ScheduleOptions): ScheduleHandle {
  const object = objectOf(on, SCHEDULE, name);
  const plan = options === undefined ? undefined : planOf(object, options);
  const key = object.key("state");
  const step = async (what: "look" | "pause" | "resume" | "delete", call?: CallOptions) =>
    await object.step(scheduleSteps, { do: what, key }, call);
  const toggle = async (what: "pause" | "resume", call?: CallOptions) => {
    const { ok, state } = await step(what, call);
    return state === undefined ? notFound(object.object) : { ok: true as const, duplicate: !ok };
  };
  const requirePlan = (): Plan => {
    if (plan !== undefined) return plan;
    throw object.invalid("has no times", 'Give them, as { cron: "0 2 * * *" }.');
  };
  return {
    name: object.name,
    work: (work, given = {}) => {
      requireWork(object.object, work);
      requireKnownOptions(object.object, given, { signal: true, onError: true });
      if (plan?.overlap === "allow")
        throw object.invalid(
          'cannot work with overlap "allow"',
          "For runs side by side, use addTo and a queue.",
        );
      const { signal, onError } = given;
      return {
        done: begin(object, requirePlan(), work, { signal, onError, claimMs: options?.claimMs }),
      };
    },
    addTo: async (queue, payload, call) => {
      const { overlap = "allow", retry, claimMs } = options ?? {};
      if (retry !== undefined || claimMs !== undefined)
        throw object.invalid(
          "cannot use retry or claimMs with addTo",
          "Give them in the definition of the queue.",
        );
      const definition = definitionOf(queue);
      const { job } = await prepareJob(
        objectOf(on, QUEUE, definition.name),
        definition,
        payload,
        {},
      );
      const target = { queue: definition.name, job, schedule: object.name };
      const adding = { ...requirePlan(), overlap, target };
      await requireCron(object, adding.times);
      const stored = await object.step(scheduleSteps, { do: "define", key, plan: adding }, call);
      return { ok: true, duplicate: stored.duplicate === true };
    },
    backfill: async (from, to, call) =>
      await backfill(object, await pastTimes(object, from, to, call), call),
    async *pastTimes(from, to, call) {
      for (const at of (await pastTimes(object, from, to, call)) ?? [])
        yield { plannedAt: dateOf(at) };
    },
    pause: (call) => toggle("pause", call),
    resume: (call) => toggle("resume", call),
    delete: async (call) => deleted(object.object, (await step("delete", call)).ok),
    explain: async (call) => await explained(object, await step("look", call)),
    watch: (call) => changes(object, key, call, ({ kv }) => shown(kv && scheduleState.decode(kv))),
  };
}

async function begin(
  on: PrimitiveObject,
  plan: Plan,
  work: ScheduledWork,
  options: WorkerOptions,
): Promise<void> {
  await requireCron(on, plan.times);
  await new Worker(on, work, options).run(plan);
}

/** Undefined: there is no such schedule. */
async function pastTimes(
  on: PrimitiveObject,
  from: Date,
  to: Date,
  call?: CallOptions,
): Promise<readonly number[] | undefined> {
  const fromMs = instantMs(on.object, "from", from);
  const toMs = instantMs(on.object, "to", to);
  if (fromMs > toMs) throw on.invalid("from is after to", "Give the earlier instant first.");
  const { state, now } = await on.step(scheduleSteps, { do: "look", key: on.key("state") }, call);
  if (state === undefined) return undefined;
  const next = await nextOf(state.plan.times, state.since);
  const times: number[] = [];
  for (let at = next(fromMs - 1); at !== undefined && at <= Math.min(toMs, now); at = next(at))
    if (times.push(at) > BACKFILL_MAX)
      throw on.invalid(
        `has more than ${BACKFILL_MAX} planned times in that span`,
        "Give a shorter one.",
      );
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
  if (ok) return { ok, duplicate, count: times.length };
  if (state?.backfill === undefined) return notFound(on.object);
  const why = `${on.object} has not finished its backfill up to ${dateOf(state.backfill.to).toISOString()}`;
  return { ok: false, reason: "busy", why };
}
