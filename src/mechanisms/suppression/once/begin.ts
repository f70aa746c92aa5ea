/** Claims an idempotency key, or waits for the call that has claimed it. */
import { must } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { OUTAGE_MS, outageGraceMs } from "../../kit/worker/attempt-history.ts";
import { fingerprint } from "../../kit/values/fingerprint.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import { type PrimitiveObject, type Refused, sqlOf } from "../../kit/object/object.ts";
import { peek, POLL_PAUSES } from "./beside-transactions.ts";
import { recordKey } from "./inspect.ts";
import { effectKeyOf, keepsEffectKey, type Obstacle, obstacleIn, onceState } from "./layout.ts";
import { CLAIM_MS, type OnceOptions } from "./options.ts";
import { type Finished, releaseClaim, unstorableError } from "./outcome.ts";
import type { Claimed } from "./perform.ts";
import { type OnceReply, type OnceStep, onceSteps } from "./procedures.ts";

export interface BeginOptions extends WaitOptions {
  /**
   * The request, as JSON data or bytes. Reusing the key with a different payload is refused with
   * "mismatch".
   */
  readonly payload?: unknown;
}

/**
 * "mismatch" means that the key was used with a different payload. "unknown" means that the work
 * may have had its effect, and an operator must call `resolve`.
 */
export interface OnceRefusal extends Refused<"in-flight" | "mismatch" | "unknown"> {
  /** The suggested delay before a retry. */
  readonly retryAfterMs?: number | undefined;
}

/** The result of a call that does not run the work. */
export type Answered =
  | { readonly ok: true; readonly value: unknown; readonly duplicate: true }
  | OnceRefusal;

/** The request for a claim, with the time limits of its call. */
export interface Wanted {
  readonly name: string;
  readonly step: OnceStep & { readonly do: "begin"; readonly key: Bytes };
  readonly wait: Wait;
}

/** Upper bound of `retryAfterMs` for a key that is in flight. */
const RETRY_MS = 1_000;
/** Limits the tries while a staged write is pending, because a refused write never arrives. */
const STALE_MAX = 3;

/** Starts the time limits of a call. Throws INVALID for an invalid key or payload. */
export function newClaim(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight = "attach", claimMs = CLAIM_MS }: OnceOptions,
  name: string,
  { payload, waitMs = Infinity, signal, timeoutMs }: BeginOptions,
): Wanted {
  const { clock, sha256, entropy } = on.layer;
  const key = recordKey(on, name);
  const print = fingerprint(payload, sha256);
  const claim = randomId(entropy);
  const hold = onUnknown === "hold";
  const beganAt = clock.monotonicMs();
  const wait: Wait = {
    until: inFlight === "reject" ? 0 : beganAt + waitMs,
    graceMs: outageGraceMs(claimMs),
    call: () => {
      const leftMs = timeoutMs && Math.max(1, Math.ceil(beganAt + timeoutMs - clock.monotonicMs()));
      return { signal, timeoutMs: leftMs };
    },
    interruption: () => {
      const about = { object: on.object, remedy: "Call again.", outcome: "definite" } as const;
      const what = `while it waited for ${name}`;
      if (signal?.aborted === true)
        return fail("ABORTED", { ...about, what: `the call was aborted ${what}` }, signal.reason);
      if (clock.monotonicMs() < beganAt + (timeoutMs ?? Infinity)) return undefined;
      return fail("TIMEOUT", { ...about, what: `timeoutMs has passed ${what}` });
    },
  };
  const salt = on.layer.keyspace.sql === undefined ? claim : undefined;
  const step = { do: "begin", key, claim, print, claimMs, keepMs, hold, salt } as const;
  return { name, step, wait };
}

/**
 * Returns a claim, or else the result of the call. `isRenewal` is true if an earlier request has
 * already got this claim. If the call throws, it releases the claim, because no work has begun.
 * `onRequest` runs before each request, and the function that it returns runs after it.
 */
export async function claimKey(
  on: PrimitiveObject,
  { name, step, wait }: Wanted,
  isRenewal = false,
  onRequest?: () => () => void,
): Promise<Claimed | Answered> {
  const { clock, sha256 } = on.layer;
  const { key, claim, claimMs } = step;
  const hasSql = step.salt === undefined && (await sqlOf(on, wait.call())) !== undefined;
  for (let isHeld = isRenewal; ; isHeld = false) {
    const sentAt = clock.monotonicMs();
    const via = isHeld ? on.renewing : on.unordered;
    let mayHold = isHeld;
    const begun = hasSql
      ? beginBesideTransactions(on, via, step, wait, () => (mayHold = true))
      : via.step(onceSteps, { ...step, salt: claim }, wait.call());
    const untrack = onRequest?.();
    let reply: Awaited<typeof begun>;
    try {
      reply = await begun;
    } catch (error) {
      if (mayHold || !QuorateError.is(error) || error.outcome === "indefinite")
        releaseClaim(on, step);
      throw error;
    } finally {
      untrack?.();
    }
    switch (reply.is) {
      case "yours": {
        const { attempt, until } = reply;
        const effectKey = effectKeyOf(key, reply, sha256);
        return { key, claim, claimMs, sentAt, attempt, effectKey, until };
      }
      case "locked":
        if (!(await waitForTransaction(on, key, wait))) return refuseInFlight(name);
        break;
      case "running":
        if (!(await waitForOther(on, key, reply, wait))) return answerOf(on, name, reply);
        break;
      case "done":
      case "mismatch":
      case "unknown":
        return answerOf(on, name, reply);
      case "applied":
      case "lost":
      case "late":
      case "unsalted":
        throw new Error(`a begin step cannot return "${reply.is}"`);
    }
  }
}

/** Sends a begin step, first through `first`, and gives the claim up if a transaction has the key. */
async function beginBesideTransactions(
  on: PrimitiveObject,
  first: PrimitiveObject,
  given: Wanted["step"],
  { call }: Wait,
  onClaimed: () => void,
): Promise<OnceReply | { readonly is: "locked" }> {
  const { key, claim } = given;
  // The first try need not wait for staged calls: `peek` verifies a claim, and a result is final.
  for (let step = given, through = first, stale = 0; stale < STALE_MAX; through = on) {
    const reply = await through.step(onceSteps, step, call());
    if (reply.is !== "yours" && reply.is !== "unsalted") {
      if (reply.is === "done" || through === on) return reply;
      continue;
    }
    if (reply.is === "yours") onClaimed();
    let seen = await peek(on.urgent, key, call());
    if (reply.is === "yours") {
      const isCurrent = reply.attempt > 1 || seen?.counter === reply.counter;
      if (seen?.state?.claim === claim && isCurrent) return reply;
      await on.unordered.urgent.step(onceSteps, { do: "release", key, claim }, call());
      stale++;
      // The transaction may have seen this claim and released its lock, so test the lock again.
      seen ??= await peek(on, key, call());
    }
    if (seen === undefined) break;
    // A result from data format 1 may exist only in the table of transactions.
    if (seen.state?.done === true && keepsEffectKey(seen.state.salt))
      return must(obstacleIn(seen.state, given, seen.now), "a result is an obstacle");
    step = { ...step, salt: seen.salt };
  }
  return { is: "locked" };
}

/** Waits until no transaction has locked the key. False if the call may not wait that long. */
async function waitForTransaction(on: PrimitiveObject, key: Bytes, wait: Wait): Promise<boolean> {
  const backoff = new Backoff(on.layer, POLL_PAUSES);
  while (on.layer.clock.monotonicMs() < wait.until) {
    await backoff.pause(wait.call().signal);
    if (on.layer.closing.aborted) throw on.layer.closing.reason;
    const error = wait.interruption();
    if (error !== undefined) throw error;
    if ((await peek(on, key, wait.call())) !== undefined) return true;
  }
  return false;
}

/** Returns the result of a call that `obstacle` stops. */
export function answerOf(on: PrimitiveObject, name: string, obstacle: Obstacle): Answered {
  if (obstacle.is === "done") return resultOf(on, name, obstacle, true);
  if (obstacle.is === "running") return refuseInFlight(name, obstacle.leftMs);
  if (obstacle.is === "mismatch")
    return { ok: false, reason: "mismatch", why: `${name} was used with another payload` };
  const { error } = obstacle;
  const cause = error === undefined ? "its process stopped responding" : `it threw ${error}`;
  return { ok: false, reason: "unknown", why: `${name} may have happened: ${cause}` };
}

/** How long a call may wait for another call's work, and its remaining call options. */
export interface Wait {
  readonly until: number;
  readonly graceMs: number;
  readonly call: () => CallOptions;
  /** Returns an error if `signal` or `timeoutMs` has ended a call whose work has not begun. */
  readonly interruption: () => QuorateError | undefined;
}

/** Waits until a running key ends or its claim may have expired. False if the call may not wait. */
export async function waitForOther(
  on: PrimitiveObject,
  key: Bytes,
  claim: { readonly until: number; readonly leftMs: number },
  { until, graceMs, call }: Wait,
): Promise<boolean> {
  const { clock, keyspace } = on.layer;
  const waitForEnd = (forMs: number): Promise<true | undefined> => {
    const waitMs = Math.max(0, Math.min(until - clock.monotonicMs(), forMs));
    return waitForKey(on, key, { ...call(), waitMs }, (kv) => {
      const state = kv && onceState.decode(kv);
      // Work that fails ends its claim early.
      return state === undefined || state.done === true || state.until < claim.until || undefined;
    });
  };
  if (until <= clock.monotonicMs()) return false;
  let wasAway = false;
  const stopObserving = keyspace.observe((state) => (wasAway ||= state !== "connected"));
  try {
    if ((await waitForEnd(claim.leftMs)) === true) return true;
    const readAt = clock.monotonicMs();
    await on.read(key, call());
    // The claim may have expired only because of an outage. Give its owner time to report.
    if (wasAway || clock.monotonicMs() - readAt > OUTAGE_MS) await waitForEnd(graceMs);
    return true;
  } finally {
    stopObserving();
  }
}

/** Returns a stored result. Throws INVALID (indefinite) if the result could not be stored. */
export function resultOf<T, Duplicate extends boolean>(
  on: PrimitiveObject,
  name: string,
  { result, problem }: Finished,
  duplicate: Duplicate,
): { readonly ok: true; readonly value: T; readonly duplicate: Duplicate } {
  if (problem !== undefined) throw unstorableError(on, name, problem);
  return { ok: true, value: result as T, duplicate };
}

export function refuseInFlight(name: string, claimLeftMs: number = Infinity): OnceRefusal {
  const retryAfterMs = Math.min(claimLeftMs, RETRY_MS);
  return { ok: false, reason: "in-flight", why: `${name} is being worked on`, retryAfterMs };
}
