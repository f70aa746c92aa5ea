/**
 * The procedures of schedules. Each schedule has one record.
 *
 * Invariants:
 * - I1 A planned time is claimed once. Every time up to the record's `last` field has been claimed
 *   or skipped. A claim succeeds only if `last` has not changed since the worker read it.
 * - I2 Only the current claim can end a run. Another worker can take over the run only after that
 *   claim has expired or was released.
 * - I3 Only a schedule that adds jobs to a queue has a deadline to fire. It has exactly one, unless it is
 *   paused or has no planned time left.
 *
 * Cost: each step reads at most six keys and writes at most five, unless it cancels a job or deletes
 * the last runs.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { ProcedureName, Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure, unwrapStep } from "../../kit/records/batch.ts";
import { tokenBase } from "../../kit/holds/token.ts";
import { hasWorkers, jobRecord, keys, ranges } from "../queue/layout.ts";
import { type JobPart, missingParts } from "../queue/policy.ts";
import { jobsOf, queueSteps } from "../queue/procedures.ts";
import {
  type Failure,
  failureFields,
  hasLostTooMany,
  LOST_ERROR,
  withAttempt,
} from "../../kit/worker/attempt-history.ts";
import { snoozeEnd, type SnoozeRequest, snoozeSchema } from "../../kit/worker/snooze.ts";
import { define, type Define, defineFields } from "./define.ts";
import { cancelExpiry, putSchedule } from "./expiry.ts";
import { dropRuns, keepRun } from "./history.ts";
import { dropLastJob, getLastJob, queuePrefix } from "./last-job.ts";
import {
  type Added,
  planSchema,
  RETRY,
  scheduleState,
  skippedSchema,
  type CurrentRun,
  type Plan,
  type ScheduleState,
  type Skipped,
  type Target,
  UNTOLD_MAX,
} from "./state.ts";
import {
  isRunRequested,
  jobId,
  LATE_MS,
  markBusy,
  markStarted,
  togglePause,
  endTimes,
  type FormerTimes,
} from "./times.ts";
import * as is from "../../kit/records/schema.ts";
import type { KeyValue } from "../../../contract/requests.ts";

export type ScheduleStep = { readonly key: string } & (
  | { readonly do: "look" }
  | ({ readonly do: "define" } & Define)
  /** Replaces the plan, apart from its target. The flags say which options the caller has given. */
  | {
      readonly do: "set";
      readonly plan: Plan;
      readonly hasOverlap: boolean;
      readonly hasRetry: boolean;
    }
  /** Claims the planned time `at`, or takes over a run whose claim has expired. */
  | {
      readonly do: "claim";
      readonly last: number;
      readonly at?: number | undefined;
      /**
       * The value of `backfill.last` that the worker read. Undefined unless `at` belongs to a
       * backfill.
       */
      readonly backfilled?: number | undefined;
      readonly claim: string;
      readonly by: string;
      readonly claimMs: number;
    }
  | { readonly do: "skip"; readonly last: number; readonly skipped: Skipped }
  | { readonly do: "extend"; readonly claim: string; readonly claimMs: number }
  /** Ends an attempt. `Outcome` in the kit explains the values of `how`. */
  | ({
      readonly do: "end";
      readonly claim: string;
      readonly how: "done" | "failed" | "snoozed" | "lost" | "release";
      readonly snooze?: SnoozeRequest | undefined;
    } & Failure)
  /** Confirms that `onError` has received the final failure of the run planned for `at`. */
  | { readonly do: "told"; readonly at: number }
  | { readonly do: "pause" }
  | { readonly do: "resume" }
  | { readonly do: "backfill"; readonly from: number; readonly to: number }
  | { readonly do: "run-now" }
  | { readonly do: "delete" }
);

const scheduleStep = is.variants<ScheduleStep, "do", "key">(
  "do",
  { key: is.key },
  {
    look: {},
    define: defineFields,
    set: { plan: planSchema, hasOverlap: is.flag, hasRetry: is.flag },
    claim: {
      last: is.number,
      at: is.optional(is.instantMs),
      backfilled: is.optional(is.number),
      claim: is.text,
      by: is.shortText,
      claimMs: is.durationMs,
    },
    skip: { last: is.number, skipped: skippedSchema },
    extend: { claim: is.text, claimMs: is.durationMs },
    end: {
      claim: is.text,
      how: is.oneOf("done", "failed", "snoozed", "lost", "release"),
      snooze: is.optional(snoozeSchema),
      ...failureFields,
    },
    told: { at: is.instantMs },
    pause: {},
    resume: {},
    backfill: { from: is.instantMs, to: is.instantMs },
    "run-now": {},
    delete: {},
  },
);

export interface ScheduleReply {
  readonly now: number;
  /** Absent if the schedule does not exist. */
  readonly state?: ScheduleState | undefined;
  /** Whether the step succeeded. */
  readonly ok: boolean;
  /** True if the record was already in the requested state. */
  readonly duplicate?: boolean | undefined;
  /** The former times that this change dropped, because the record keeps only `FORMER_MAX`. */
  readonly dropped?: FormerTimes | undefined;
  /** For `look`: what the policy of the queue needs, and the job lacks. */
  readonly lacks?: JobPart | undefined;
  /** For `look`: how the latest job has ended, in its stored form. */
  readonly lastJob?: Bytes | undefined;
  /** The fencing token of a claim is `tokenBase + revision`. */
  readonly revision: number;
  readonly tokenBase: number;
}

export interface FireArgs {
  readonly key: string;
  readonly queue: string;
}

/**
 * Refers to the procedure in `fire.ts` by name. Importing that file would load the cron parser into
 * every client.
 */
export const FIRE: ProcedureName<FireArgs> = {
  name: "assignment/schedule/fire@1",
  contention: ({ queue }) => queuePrefix(queue),
  needsUser: true,
};

/** Applies a batch of schedule operations from the callers in one process. */
export const scheduleSteps: BatchProcedure<ScheduleStep, ScheduleReply> = batchProcedure(
  "assignment/schedule/steps@5",
  scheduleStep,
  (tx, step) => {
    if (step.do !== "define" || step.how === "repeat") tx.useReserve("work");
    const key = step.key as Bytes;
    const kv = tx.get(key);
    if (step.do === "delete") return remove(tx, key, kv);
    const before = kv === undefined ? undefined : scheduleState.decode(kv);
    const after = step.do === "define" ? define(tx, step, before) : change(tx, step, before);
    const target = step.do === "define" && step.how !== "repeat" ? step.plan.target : undefined;
    if (target && after && after.plan !== before?.plan) requireAddable(tx, target, after);
    if (after !== undefined && after !== before) store(tx, key, after, step.do);
    if (after !== undefined && after.plan.target?.queue !== before?.plan.target?.queue)
      dropLastJob(tx, before?.plan.target);
    // Set the deadline again as the caller, because the user who set it may have been deleted.
    if (step.do === "resume" && before?.dueAt !== undefined) store(tx, key, before, step.do);
    if (after?.ended && after.ended !== before?.ended) keepRun(tx, key, after);
    const ok = after !== undefined && didClaim(step, after);
    const state = after ?? before;
    const dropped =
      before && after && after.since !== before.since
        ? endTimes(before, Math.floor(tx.now)).dropped
        : undefined;
    // Only a claim needs the commit revision, so other operations do not ask for it. On third-party
    // backends, operations that ask for it cannot share a commit.
    if (step.do !== "claim")
      return {
        now: tx.now,
        state,
        ok,
        duplicate: "plan" in step ? after?.plan === before?.plan : after === before,
        dropped,
        lacks: step.do === "look" && state ? findLackingPart(tx, state) : undefined,
        lastJob: step.do === "look" ? getLastJob(tx, state?.plan.target) : undefined,
        revision: 0,
        tokenBase: 0,
      };
    return { now: tx.now, state, ok, revision: tx.commitRevision, tokenBase: tokenBase(tx) };
  },
);

/** Throws INVALID if the queue would refuse or drop the job. When the schedule fires, no caller could get that error. */
function requireAddable(tx: Tx, target: Target, { plan, last }: ScheduleState): void {
  const [jobs, { at }] = [jobsOf(tx, queuePrefix(target.queue)), plan.times];
  jobs.requireParts(missingParts([target.job]));
  if (at === undefined || at <= last) return;
  // A deleted schedule may have left a job with the same id.
  const name = jobs.ownerOf(utf8(jobId(target, at)));
  const old = name === undefined ? undefined : jobs.job(name);
  if (name === undefined || old === undefined || old.end !== undefined) return;
  if (JSON.stringify(jobs.withPayload(name, old).payload) !== JSON.stringify(target.job.payload))
    throw fail("INVALID", {
      object: "schedule",
      what: `would never add this job, because job ${jobId(target, at)} has another payload and has not ended`,
      remedy: "Give a later time, or wait until that job has ended.",
    });
}

/**
 * Returns `key` or `tenant` if the queue's policy requires it and the schedule's job lacks it. The
 * policy may have changed since `addTo`, and only a client can compute these values.
 */
function findLackingPart(
  tx: Tx,
  { plan: { target }, dueAt, paused }: ScheduleState,
): JobPart | undefined {
  if (target === undefined || (dueAt ?? paused) === undefined) return undefined;
  const prefix = queuePrefix(target.queue);
  if (!tx.may("read", (prefix + keys.policy) as Bytes)) return undefined;
  const { policy } = jobsOf(tx, prefix).stored;
  return missingParts([{ ...target.job, policy: undefined }]).find((part) => policy?.[part]);
}

/** A planned time that waits for the previous job checks it at least this often. */
export const POLL_MS_MAX = 1_000;

/**
 * A job that the caller may not read, or that is unreadable, counts as ended. A job is stranded if it
 * has waited for a minute in a former queue that has no workers, and `misfire` is not "all".
 * If the caller may not cancel such a job, it also counts as ended.
 * The job of an extra run is "queued" instead of "open" while its queue or tenant is paused, or its queue has no workers.
 */
export function stateOfJob(
  tx: Tx,
  { queue, job, at, addedAt, backfill }: Added,
  { target, misfire }: Plan,
): "ended" | "open" | "queued" | "stranded" {
  const get = (part: string): KeyValue | undefined => {
    const key = (queuePrefix(queue) + part) as Bytes;
    return tx.may("read", key) ? tx.get(key) : undefined;
  };
  const kv = get(keys.job(job));
  const found = kv && jobRecord.read(kv);
  if (found?.plannedAt !== at || found.end !== undefined) return "ended";
  const isAwaited = target?.queue === queue || misfire === "all" || tx.now - addedAt < LATE_MS;
  if (isAwaited && !backfill) return "open";
  const { tenant = "", priority, key = "", place } = found;
  const waiting = get(keys.ready(tenant, priority, job)) ?? get(keys.parked(key, job, place));
  if (waiting === undefined) return "open";
  const pauses = [keys.paused, keys.pausedTenant(tenant, true), keys.pausedTenant(tenant, false)];
  if (isAwaited && pauses.some(get)) return "queued";
  const workers = (queuePrefix(queue) + ranges.workers) as Bytes;
  if (tx.may("read", workers) && hasWorkers(tx, workers)) return "open";
  if (isAwaited) return "queued";
  return tx.may("write", waiting.key) ? "stranded" : "ended";
}

/** Records that the latest job has lasted until `now`. The times that become due while it is queued are missed. */
export function markJob(state: ScheduleState, now: number, isQueued = false): ScheduleState {
  const { added } = state;
  if (added === undefined) return state;
  if (isQueued) return { ...state, added: { ...added, queuedUntil: now } };
  const from = added.queuedUntil ?? added.addedAt;
  return markBusy(state, { from, to: now, backfill: added.backfill });
}

/** Cancels a stranded job, so that a worker that returns cannot run it beside a later run. */
export function skipStranded(tx: Tx, state: ScheduleState): ScheduleState {
  const { added, plan } = state;
  if (added === undefined || plan.overlap === "allow" || stateOfJob(tx, added, plan) !== "stranded")
    return state;
  const job = { prefix: queuePrefix(added.queue), name: `#${added.job}` };
  unwrapStep(
    queueSteps.run(tx, [{ do: "cancel", ...job, reason: "its schedule has begun a later run" }])[0],
  );
  return { ...state, skipped: { from: added.at, to: added.at, why: "missed" } };
}

/**
 * Moves the schedule's deadline to `dueAt`, or cancels the deadline if `dueAt` is undefined. Returns the
 * state to store.
 */
export function withDeadline(
  tx: Tx,
  key: string,
  state: ScheduleState,
  dueAt: number | undefined,
): ScheduleState {
  const { target } = state.plan;
  if (state.dueAt !== undefined) tx.cancelDeadline(state.dueAt, key);
  if (target === undefined || dueAt === undefined) return { ...state, dueAt: undefined };
  tx.setDeadline(dueAt, key, FIRE, { key, queue: target.queue });
  return { ...state, dueAt };
}

/**
 * Stores the schedule's state. If the schedule adds jobs to a queue, also sets its deadline to fire at
 * once. The deadline then computes the next planned time.
 */
function store(tx: Tx, key: Bytes, state: ScheduleState, verb: ScheduleStep["do"]): void {
  const { target } = state.plan;
  if (target !== undefined && verb !== "pause") {
    const probe = `${queuePrefix(target.queue)}-${key}` as Bytes;
    const mayAdd = tx.may("read", probe) && tx.may("write", probe);
    // A worker from before the change to `addTo` needs no permission on the queue. The deadline
    // then stays as it is, and fires at the latest when that worker's claim expires.
    if (["claim", "extend", "end", "told"].includes(verb) && !mayAdd)
      return putSchedule(tx, key, state);
    // These calls fail unless the caller may read and write the queue, as the deadline must. A paused
    // schedule needs the check too, because it will add its jobs as the user who resumes it.
    if (!mayAdd) tx.get(probe);
    tx.delete(probe);
  }
  const dueAt = state.paused === true ? undefined : tx.now;
  putSchedule(tx, key, withDeadline(tx, key, state, dueAt));
}

/** Also deletes an unreadable schedule. Its deadline then finds no record and does nothing. */
function remove(tx: Tx, key: Bytes, kv: KeyValue | undefined): ScheduleReply {
  const state = kv && scheduleState.read(kv);
  if (state?.dueAt !== undefined) tx.cancelDeadline(state.dueAt, key);
  tx.delete(key);
  dropRuns(tx, key);
  dropLastJob(tx, state?.plan.target);
  if (state !== undefined) cancelExpiry(tx, key, state);
  return { now: tx.now, ok: kv !== undefined, revision: 0, tokenBase: 0 };
}

/**
 * Returns false if `step` tried to claim a run and did not get it. This happens when the run has
 * lost too many claims, or must wait for a job.
 */
function didClaim(step: ScheduleStep, { run }: ScheduleState): boolean {
  return step.do !== "claim" || run?.claim === step.claim;
}

function setPolicy(
  tx: Tx,
  { plan, hasOverlap, hasRetry }: ScheduleStep & { readonly do: "set" },
  state: ScheduleState,
): ScheduleState | undefined {
  const { target } = state.plan;
  if (target ? hasRetry : plan.overlap === "allow") {
    const what = `cannot use ${target ? "retry with addTo" : 'overlap "allow" with work()'}`;
    throw fail("INVALID", { object: "schedule", what, remedy: "Leave that option out." });
  }
  const overlap = target && !hasOverlap ? "allow" : plan.overlap;
  return define(tx, { plan: { ...plan, overlap, target }, how: "set" }, state);
}

/** Returns the state after a step, or undefined if the step no longer applies. */
function change(
  tx: Tx,
  step: Exclude<ScheduleStep, { readonly do: "define" | "delete" }>,
  state: ScheduleState | undefined,
): ScheduleState | undefined {
  const { now } = tx;
  if (state === undefined || step.do === "look") return state;
  if (step.do === "set") return setPolicy(tx, step, state);
  const { run, paused = false } = state;
  if (step.do === "told") {
    const untold = state.untold?.filter(({ at }) => at !== step.at);
    return { ...state, untold: untold?.length === 0 ? undefined : untold };
  }
  if (step.do === "pause" || step.do === "resume")
    return paused === (step.do === "pause") ? undefined : togglePause(endWait(state, now), now);
  if (step.do === "backfill") return beginBackfill(now, state, step.from, step.to);
  if (step.do === "run-now") return paused ? undefined : requestRun(Math.floor(now), state);
  if (step.do === "skip" || step.do === "claim") {
    if (state.last !== step.last || paused) return undefined;
    if (step.do === "claim") return claim(tx, step, state);
    const { skipped } = step;
    return run === undefined ? { ...state, last: skipped.to, skipped } : undefined;
  }
  if (run === undefined || run.claim !== step.claim) return undefined;
  // Only a worker's own reports show that it was working. The time after the last one may be an outage.
  const busy = { from: run.claimedAt, to: now, backfill: run.backfill === true };
  if (step.do === "extend") {
    // A late renewal must not shorten a long one.
    const until = Math.max(run.until, now + step.claimMs);
    return markBusy({ ...state, run: { ...run, until } }, busy, run.startedAt);
  }
  const after = endAttempt(now, state, run, step);
  return markBusy(after, { ...busy, to: Math.max(now, after.run?.until ?? now) }, run.startedAt);
}

function endAttempt(
  now: number,
  state: ScheduleState,
  run: CurrentRun,
  {
    how,
    claim: ender,
    snooze,
    ...failure
  }: Pick<ScheduleStep & { readonly do: "end" }, "how" | "claim" | "snooze"> & Failure,
): ScheduleState {
  const free = { ...run, claim: "", until: snooze === undefined ? now : snoozeEnd(snooze, now) };
  if (how === "release" || how === "snoozed")
    return { ...state, run: { ...free, attempt: Math.max(0, run.attempt - 1) } };
  const { attempts, minMs = RETRY.minMs, maxMs = RETRY.maxMs } = state.plan;
  const { attempt, by, claimedAt: startedAt } = run;
  const error = how === "lost" ? LOST_ERROR : how === "failed" ? (failure.error ?? "") : undefined;
  const record = { attempt, by, startedAt, endedAt: now, error, stack: failure.stack };
  const lost = (run.lost ?? 0) + (how === "lost" ? 1 : 0);
  const ended = { ...free, lost, error, history: withAttempt(run.history, record) };
  if (how === "lost")
    return hasLostTooMany(lost, attempts)
      ? endRun(now, state, ended, ender)
      : { ...state, run: ended };
  const failures = attempt - lost;
  if (how === "done" || failure.final === true || failures >= attempts)
    return endRun(now, state, ended, ender);
  const delayMs = failure.retryAfterMs ?? Math.min(minMs * 2 ** Math.min(failures - 1, 64), maxMs);
  return { ...state, run: { ...ended, until: failure.retryAtMs ?? now + delayMs } };
}

/** Starts a backfill if none is in progress. Repeating the current backfill changes nothing. */
function beginBackfill(
  now: number,
  state: ScheduleState,
  from: number,
  to: number,
): ScheduleState | undefined {
  const { backfill, plan, since } = state;
  if (backfill === undefined)
    return {
      ...state,
      backfill: { from, to, last: from - 1, requestedAt: now, times: plan.times, since },
    };
  return backfill.from === from && backfill.to === to ? state : undefined;
}

/** Requests a run for the instant `now`. If an earlier request has not started, nothing changes. */
function requestRun(now: number, state: ScheduleState): ScheduleState | undefined {
  return isRunRequested(state) ? state : beginBackfill(now, state, now, now);
}

/**
 * Reports whether the schedule was recently polling its previous job. That job counts as busy until
 * a poll finds that it has ended.
 */
export function isWaitingForJob({ waitedAt = -Infinity }: ScheduleState, now: number): boolean {
  return now - waitedAt <= 2 * POLL_MS_MAX;
}

/** A pause stops the polling of the previous job, so record that the job was busy until now. */
function endWait(state: ScheduleState, now: number): ScheduleState {
  return isWaitingForJob(state, now) ? markJob({ ...state, waitedAt: undefined }, now) : state;
}

function claim(
  tx: Tx,
  { at, backfilled, claim: id, by, claimMs }: ScheduleStep & { readonly do: "claim" },
  state: ScheduleState,
): ScheduleState | undefined {
  const [{ now }, { run, plan, added }] = [tx, state];
  const until = now + claimMs;
  if (run === undefined) {
    if (at === undefined || plan.target !== undefined) return undefined;
    const backfill = backfilled !== undefined;
    if (backfill && state.backfill?.last !== backfilled) return undefined;
    // A job from before the change to `work` is the previous run.
    const previous = added && stateOfJob(tx, added, plan);
    if (previous === "open" || previous === "queued")
      return markJob(state, now, previous === "queued");
    const begun = {
      at,
      attempt: 1,
      claim: id,
      by,
      startedAt: now,
      claimedAt: now,
      until,
      backfill,
    };
    return { ...markStarted(skipStranded(tx, state), at, backfill), run: begun, added: undefined };
  }
  // The worker is resending its claim after a lost reply, so this is not a new attempt.
  if (run.claim === id) return { ...state, run: { ...run, until } };
  if (run.until > now) return undefined;
  const after = run.claim === "" ? state : endAttempt(now, state, run, { how: "lost", claim: id });
  if (after.run === undefined) return after;
  const attempt = run.attempt + 1;
  return { ...after, run: { ...after.run, attempt, claim: id, by, claimedAt: now, until } };
}

function endRun(now: number, state: ScheduleState, run: CurrentRun, ender: string): ScheduleState {
  const { at, attempt, lost, history, by, startedAt, backfill, error } = run;
  const ended = { at, attempt, lost, history, by, startedAt, backfill, error };
  const untold =
    error === undefined
      ? state.untold
      : [...(state.untold ?? []), { at, attempt, error, endedAt: now, claim: ender }].slice(
          -UNTOLD_MAX,
        );
  return {
    ...state,
    ...(error === undefined
      ? { done: (state.done ?? 0) + 1 }
      : { failed: (state.failed ?? 0) + 1 }),
    untold,
    run: undefined,
    ended: { ...ended, endedAt: now, ok: error === undefined },
  };
}
