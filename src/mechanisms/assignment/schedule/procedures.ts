/**
 * Schedules in the keyspace: one record for each.
 *
 * Invariants:
 * I1 a planned time is claimed once: all times up to `last` are decided, and a claim names the `last` that it saw.
 * I2 only the claim that a record names can end the run. It changes hands only after its deadline, or when it was given back.
 * I3 a schedule that adds jobs has one due record while it is not paused and has times left. No other schedule has one.
 * Cost: each step reads one key and writes at most four.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { ProcedureName, Tx } from "../../../contract/procedure.ts";
import type { BatchProcedure } from "../../kit/batch.ts";
import { batchProcedure } from "../../kit/batch.ts";
import { prefixOf } from "../../kit/name.ts";
import { tokenBase } from "../../kit/token.ts";
import { QUEUE } from "../queue/definition.ts";
import type { Plan, ScheduleState, Skipped } from "./state.ts";
import { planSchema, RETRY, scheduleState } from "./state.ts";
import { onlyTime, passed } from "./times.ts";

export type ScheduleStep = { readonly key: string } & (
  | { readonly do: "look" }
  | { readonly do: "define"; readonly plan: Plan }
  /** Claims the planned time `at`, or the run whose claim is over. */
  | {
      readonly do: "claim";
      readonly last: number;
      readonly at?: number | undefined;
      /** `at` is of the backfill, whose `last` this is. */
      readonly backfilled?: number | undefined;
      readonly claim: string;
      readonly by: string;
      readonly claimMs: number;
    }
  | { readonly do: "skip"; readonly last: number; readonly skipped: Skipped }
  | { readonly do: "extend"; readonly claim: string; readonly claimMs: number }
  /** `back`: another process runs it, and this attempt does not count. */
  | {
      readonly do: "end";
      readonly claim: string;
      readonly how: "done" | "failed" | "back";
      readonly error?: string | undefined;
    }
  | { readonly do: "pause" }
  | { readonly do: "resume" }
  | { readonly do: "backfill"; readonly from: number; readonly to: number }
  | { readonly do: "delete" }
);

export interface ScheduleAnswer {
  readonly now: number;
  /** Absent: there is no such schedule. */
  readonly state?: ScheduleState | undefined;
  /** Whether the step did what it says. */
  readonly ok: boolean;
  /** The record already was as the step wanted it. */
  readonly duplicate?: boolean | undefined;
  /** The fencing token of a claim is the sum of both. */
  readonly revision: number;
  readonly tokenBase: number;
}

export interface FireArgs {
  readonly key: string;
  readonly queue: string;
}

/** The procedure of `fire.ts` without its code, which would load the cron parser into every client. */
export const FIRE: ProcedureName<FireArgs> = {
  name: "assignment/schedule/fire@1",
  contention: ({ queue }) => queuePrefix(queue),
};

/** The steps of all callers of a process. */
export const scheduleSteps: BatchProcedure<ScheduleStep, ScheduleAnswer> = batchProcedure(
  "assignment/schedule/steps@3",
  (tx, step) => {
    const key = step.key as Bytes;
    const kv = tx.get(key);
    const before = kv === undefined ? undefined : scheduleState.decode(kv);
    if (step.do === "delete") return remove(tx, key, before);
    const after = step.do === "define" ? define(tx, step.plan, before) : change(tx, step, before);
    if (after !== undefined && after !== before) store(tx, key, after);
    const ok = after !== undefined && didClaim(step, after);
    const state = after ?? before;
    // On a foreign backend, steps that use the commit revision cannot share a commit.
    if (step.do !== "claim")
      return { now: tx.now, state, ok, duplicate: after === before, revision: 0, tokenBase: 0 };
    return { now: tx.now, state, ok, revision: tx.commitRevision, tokenBase: tokenBase(tx) };
  },
);

export function queuePrefix(queue: string): Bytes {
  return prefixOf(QUEUE.under ?? QUEUE.name, queue);
}

/** Moves the due record of a schedule to `dueAt`; undefined deletes it. Returns the state to be stored. */
export function withDue(
  tx: Tx,
  key: string,
  state: ScheduleState,
  dueAt: number | undefined,
): ScheduleState {
  const { target } = state.plan;
  if (state.dueAt !== undefined) tx.undue(state.dueAt, key);
  if (target === undefined || dueAt === undefined) return { ...state, dueAt: undefined };
  tx.due(dueAt, key, FIRE, { key, queue: target.queue });
  return { ...state, dueAt };
}

/** Stores a change. A schedule that adds jobs is fired at once, and that firing works out its next time. */
function store(tx: Tx, key: Bytes, state: ScheduleState): void {
  const { target } = state.plan;
  const fires = target !== undefined && state.paused !== true;
  // A firing has every permission. So check now: this no-op delete fails unless the caller may write to the queue.
  if (fires) tx.delete(`${queuePrefix(target.queue)}-${key}` as Bytes);
  tx.put(key, scheduleState.encode(withDue(tx, key, state, fires ? tx.now : undefined)));
}

function remove(tx: Tx, key: Bytes, state: ScheduleState | undefined): ScheduleAnswer {
  if (state?.dueAt !== undefined) tx.undue(state.dueAt, key);
  tx.delete(key);
  return { now: tx.now, ok: state !== undefined, revision: 0, tokenBase: 0 };
}

/** A claim can also end a run that has no attempt left. */
function didClaim(step: ScheduleStep, { run }: ScheduleState): boolean {
  return step.do !== "claim" || run?.claim === step.claim;
}

/** Storing the same plan again changes nothing. With new times, those up to now are over, and so is a backfill. */
function define(tx: Tx, given: Plan, state: ScheduleState | undefined): ScheduleState {
  const plan = planSchema.read(given) ?? given;
  const same = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);
  if (state !== undefined && same(state.plan, plan)) return state;
  if (state !== undefined && same(state.plan.times, plan.times)) return { ...state, plan };
  const since = Math.floor(tx.now);
  const at = onlyTime(plan.times, since) ?? Infinity;
  return { ...state, plan, since, last: Math.min(since, at - 1), backfill: undefined };
}

/** The state after a step; undefined if the step came too late. */
function change(
  tx: Tx,
  step: Exclude<ScheduleStep, { readonly do: "define" | "delete" }>,
  state: ScheduleState | undefined,
): ScheduleState | undefined {
  const { now } = tx;
  if (state === undefined || step.do === "look") return state;
  const { run, plan } = state;
  const { paused = false } = state;
  if (step.do === "pause") return paused ? undefined : { ...state, paused: true };
  if (step.do === "resume")
    return paused ? { ...state, paused: undefined, resumedAt: now } : undefined;
  if (step.do === "backfill") return beginBackfill(state, step.from, step.to);
  if (step.do === "skip" || step.do === "claim") {
    if (state.last !== step.last || paused) return undefined;
    if (step.do === "claim") return claim(now, step, state);
    const { skipped } = step;
    return run === undefined ? { ...state, last: skipped.to, skipped } : undefined;
  }
  if (run === undefined || run.claim !== step.claim) return undefined;
  if (step.do === "extend") return { ...state, run: { ...run, until: now + step.claimMs } };
  const { how, error } = step;
  if (how === "back")
    return { ...state, run: { ...run, attempt: run.attempt - 1, claim: "", until: now } };
  if (how === "done" || run.attempt >= plan.attempts) return ended(now, state, error);
  const { minMs = RETRY.minMs, maxMs = RETRY.maxMs } = plan;
  const delayMs = Math.min(minMs * 2 ** Math.min(run.attempt - 1, 64), maxMs);
  return { ...state, run: { ...run, claim: "", until: now + delayMs, error } };
}

/** Asking again for the backfill that is under way changes nothing. */
function beginBackfill(state: ScheduleState, from: number, to: number): ScheduleState | undefined {
  const { backfill } = state;
  if (backfill === undefined) return { ...state, backfill: { from, to, last: from - 1 } };
  return backfill.from === from && backfill.to === to ? state : undefined;
}

function claim(
  now: number,
  { at, backfilled, claim: id, by, claimMs }: ScheduleStep & { readonly do: "claim" },
  state: ScheduleState,
): ScheduleState | undefined {
  const { run, plan } = state;
  const until = now + claimMs;
  if (run === undefined) {
    if (at === undefined || plan.target !== undefined) return undefined;
    const backfill = backfilled !== undefined;
    if (backfill && state.backfill?.last !== backfilled) return undefined;
    const begun = { at, attempt: 1, claim: id, by, startedAt: now, until, backfill };
    return { ...passed(state, at, backfill), run: begun };
  }
  // Its own claim: the reply was lost, so the attempt has not begun.
  if (run.claim === id) return { ...state, run: { ...run, until } };
  if (run.until > now) return undefined;
  if (run.attempt >= plan.attempts) return ended(now, state, "its process ended during the run");
  return { ...state, run: { ...run, attempt: run.attempt + 1, claim: id, by, until } };
}

function ended(now: number, state: ScheduleState, error: string | undefined): ScheduleState {
  const { run, ...others } = state;
  if (run === undefined) return state;
  const { at, attempt, by, startedAt, backfill } = run;
  const last = {
    at,
    attempt,
    by,
    startedAt,
    endedAt: now,
    ok: error === undefined,
    error,
    backfill,
  };
  return { ...others, ended: last };
}
