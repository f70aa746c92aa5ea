/**
 * Runs the work of a claimed idempotency key, and stores its outcome.
 *
 * Invariants:
 * - I1 The work begins only while its claim is certain to be held.
 * - I2 The claim is renewed until the result is stored, even while the connection closes.
 * - I3 The outcome is sent until the backend answers, even if the caller has stopped waiting.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Limiter } from "../../../base/limiter.ts";
import { Backoff, retry } from "../../../base/ports/backoff.ts";
import { idle, sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { JSON_REMEDY, toJsonData } from "../../../contract/json-data.ts";
import { type Keyspace, SPARE } from "../../../contract/keyspace.ts";
import { bulkOf, uploadMsOf } from "../../../contract/send-window.ts";
import { whileBlocked } from "../../../contract/spare.ts";
import { attemptMs } from "../../kit/call-time.ts";
import {
  Claim,
  HandlerSignal,
  reconnectMs,
  RENEW_SHARE,
  renewalDelayMs,
  renewalTimeoutMs,
} from "../../kit/claim.ts";
import { errorText } from "../../kit/error-text.ts";
import { waitWarner, warn } from "../../kit/warn.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { waitBounded } from "../../kit/retry-release.ts";
import { asIndefinite } from "../../kit/retry-waiting.ts";
import { isTransient } from "../../kit/transient.ts";
import { sendStep } from "./beside-transactions.ts";
import type { OnceStep } from "./procedures.ts";

/** The argument passed to the work function. */
export interface OnceAttempt<Key = string> {
  /**
   * Identical for all attempts, even if the backend loses the record. Pass it to the downstream
   * service as the idempotency key. Only `forget` changes it. Do not use it as a permanent id.
   * After `keepMs`, a new call with this key gets the key's first `effectKey` again.
   *
   * With `tx`, write `await effectKey`. That records the attempt outside the transaction, and throws
   * UNAVAILABLE if Quorate gets no connection.
   */
  readonly effectKey: Key;
  /** The attempt number, starting at 1. It increases after an attempt with an unknown outcome. */
  readonly attempt: number;
  /**
   * Aborts when this process has lost the claim (LOST), or the connection closes (SHUTDOWN). To give
   * up, throw. Work that returns is done. The reason is indefinite, because the work has begun.
   */
  readonly signal: AbortSignal;
  /**
   * Declares that this attempt definitely had no effect. The result is not stored, so the next call
   * runs the work again, with a new `effectKey`. If an earlier attempt had an unknown outcome, the
   * next call reuses the same `effectKey`. The outcome of an attempt whose `tx` rolls back is unknown.
   */
  readonly forget: () => void;
}

/**
 * The HTTP middleware sets this if the response may never end. The next renewal stores it, and
 * `resolve` then accepts the running key.
 */
export interface Resolvable {
  isResolvable?: true;
}

export interface Claimed {
  readonly key: Bytes;
  readonly claim: string;
  readonly claimMs: number;
  /** How long the claim lasts without a renewal. */
  readonly firstMs: number;
  /** True if `claimMs` is the default, which grows on a slow link. */
  readonly mayGrow: boolean;
  /** The monotonic time at which the request for the claim was sent, in ms. */
  readonly sentAt: number;
  readonly attempt: number;
  readonly effectKey: string;
  /** When the claim expires, in ms on the backend's clock. */
  readonly until: number;
}

interface ClaimOf extends Pick<Claimed, "key" | "claim" | "claimMs"> {
  /** Until this monotonic time, the claim is extended in advance and needs no renewal. */
  coveredUntil?: number;
}

/** The result of the work, or why it cannot be stored. */
export interface Finished {
  readonly result?: unknown;
  readonly problem?: string | undefined;
}

export interface Performed {
  readonly own: Finished;
  /** Resolves with what was stored, or with undefined if another call has taken over the key. */
  readonly stored: Promise<Finished | undefined>;
}

export type Step = OnceStep extends infer S
  ? S extends unknown
    ? Omit<S, "key" | "claim">
    : never
  : never;

/** A default claim grows by at most this factor. */
export const GROWTH_MAX = 2;
const TOO_LARGE = "result is too large";
/** This is less than the timeout of a result, and outlasts an upload that is being cut off. */
const PROBE_MS = 7_000;
/** A result counts as the cause of its timeouts after this many, with successful probes between. */
const REPEATS_MAX = 3;
const SLOWER_MAX = 4;
const QUICK_MS = 2_000;
/** The slot for the slow results of each connection, and when one last went quickly. */
const UPLOADS = new WeakMap<Keyspace, { readonly slot: Limiter; quickAt: number }>();
/** The longest pause after a failed renewal, as a share of `claimMs`. */
const RETRY_SHARE = 1 / 15;
/** With each renewal, an earlier slow reply counts this much less. */
const SLOW_DECAY = 3 / 4;

/**
 * `signal` is an own property, so that a spread copies it. All attempts share its getter. In V8, a
 * getter in an object literal keeps everything that it refers to alive until a full collection.
 */
class Attempt implements OnceAttempt, Resolvable {
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    get(this: Attempt) {
      return this.#getSignal();
    },
  };
  readonly effectKey: string;
  readonly attempt: number;
  readonly forget: () => void;
  declare readonly signal: AbortSignal;
  declare isResolvable?: true;
  readonly #getSignal: () => AbortSignal;

  constructor({ effectKey, attempt }: Claimed, forget: () => void, getSignal: () => AbortSignal) {
    this.effectKey = effectKey;
    this.attempt = attempt;
    this.forget = forget;
    this.#getSignal = getSignal;
    Object.defineProperty(this, "signal", Attempt.#SIGNAL);
  }
}

/** The reason of the work's signal when the connection closes. */
export function shutdownError({ object, layer }: PrimitiveObject): QuorateError {
  const what = "its connection is being closed";
  const remedy = "Finish the work, or throw to give up.";
  return fail("SHUTDOWN", { object, what, remedy, outcome: "indefinite" }, layer.closing.reason);
}

/** Returns when the work has ended, or undefined if it could not begin. Rethrows its error. */
export async function perform(
  on: PrimitiveObject,
  claimed: Claimed,
  work: (once: OnceAttempt) => unknown,
): Promise<Performed | undefined> {
  const { clock, closing } = on.layer;
  const { firstMs, sentAt } = claimed;
  const signal: HandlerSignal = new HandlerSignal(() => claim.isHeld());
  const claim = new Claim(on, firstMs, sentAt, (reason) =>
    signal.abort(asIndefinite(reason) as QuorateError),
  );
  if (!claim.isHeld()) return undefined;
  let isRunning = true;
  let stopListening: (() => void) | undefined;
  // Short work rarely reads its signal, so only the first read subscribes to `closing`.
  const getSignal = (): AbortSignal => {
    const abort = (): void => signal.abort(shutdownError(on));
    if (isRunning && closing.aborted) abort();
    else if (isRunning) stopListening ??= onAbort(closing, abort);
    return signal.get();
  };
  let isForgotten = false;
  const attempt = new Attempt(claimed, () => void (isForgotten = true), getSignal);
  const stopRenewing = keepRenewing(on, claimed, claim, attempt);
  let value: unknown;
  try {
    value = await work(attempt);
  } catch (error) {
    stopRenewing();
    await waitBounded(
      clock,
      report(on, claimed, isForgotten ? { do: "forget" } : { do: "fail", error: errorText(error) }),
    );
    throw error;
  } finally {
    if (claim.isHeld()) claim.end();
    isRunning = false;
    stopListening?.();
  }
  const copy = toJsonData(value, "result");
  const own = "problem" in copy ? { problem: errorText(copy.problem) } : { result: copy.value };
  if (!isForgotten) return { own, stored: finish(on, claimed, own, stopRenewing) };
  stopRenewing();
  // Nothing is stored for this caller, so it need not wait out an outage.
  return { own, stored: waitBounded(clock, report(on, claimed, { do: "forget" })).then(() => own) };
}

/**
 * Renews a claim until the returned function is called. Goes on after the claim counts as lost
 * here, because the backend may still accept a renewal.
 */
function keepRenewing(
  on: PrimitiveObject,
  claimed: Claimed & ClaimOf,
  claim: Claim,
  attempt: Resolvable,
): () => void {
  const [{ clock }, { claimMs }] = [on.layer, claimed];
  let cancel = (): void => {};
  let isStopped = false;
  let confirmedAt = claimed.sentAt;
  let backoff: Backoff | undefined;
  const ageMs = clock.monotonicMs() - claimed.sentAt;
  let slowestMs = ageMs;
  const renew = async (): Promise<void> => {
    const sentAt = clock.monotonicMs();
    const { coveredUntil = 0 } = claimed;
    if (sentAt < coveredUntil) return renewAfter((confirmedAt = coveredUntil), 0);
    // More frequent renewals would add load to a backend that is already slow.
    const grownMs = Math.min(GROWTH_MAX * claimMs, claimMs + reconnectMs(slowestMs));
    const forMs = claimed.mayGrow ? grownMs : claimMs;
    const { isResolvable } = attempt;
    const step = { do: "extend", claimMs: forMs, isAutomatic: true, isResolvable } as const;
    const timeoutMs = renewalTimeoutMs(on, forMs, claimMs);
    const isMine = await send(on, claimed, step, timeoutMs).catch(() => undefined);
    if (isMine === false) return claim.lose("its claim was taken over");
    if (isMine === true) claim.renewed((confirmedAt = sentAt), forMs);
    slowestMs = Math.max(slowestMs * SLOW_DECAY, clock.monotonicMs() - sentAt);
    // At the usual interval, two failed renewals would cost the claim.
    if (isMine === true || clock.monotonicMs() > confirmedAt + forMs) backoff = undefined;
    else backoff ??= new Backoff(on.layer, { maxMs: claimMs * RETRY_SHARE });
    if (!isStopped) renewAfter(sentAt, backoff?.nextMs());
  };
  const renewAfter = (sentAt: number, ms = claimMs * RENEW_SHARE): void => {
    cancel = clock.after(sentAt + ms - clock.monotonicMs(), () => void renew());
  };
  if (ageMs < claimMs * RENEW_SHARE)
    renewAfter(claimed.sentAt, renewalDelayMs(claimMs, claimed.mayGrow ? ageMs : 0));
  else
    cancel = clock.after(0, () => {
      // The claim's reply was slow, so a renewal is already due. If the work has ended, delay the
      // renewal, because storing the outcome may make it unnecessary.
      cancel = clock.after(claim.isHeld() ? 0 : (claimed.firstMs - ageMs) / 2, () => void renew());
    });
  return () => {
    isStopped = true;
    cancel();
  };
}

async function finish(
  on: PrimitiveObject,
  claimed: Claimed,
  finished: Finished,
  onEnd: () => void,
): Promise<Finished | undefined> {
  const { result, problem } = finished;
  try {
    return (await report(on, claimed, { do: "finish", result, problem })) ? finished : undefined;
  } catch (error) {
    if (!QuorateError.is(error, "TOO_LARGE") || problem !== undefined) throw error;
    return await finish(on, claimed, { problem: TOO_LARGE }, () => {});
  } finally {
    onEnd();
  }
}

/** Releases a claim whose work never began. Retries in the background. */
export function releaseClaim(on: PrimitiveObject, claimed: ClaimOf): void {
  const attempt = (): Promise<boolean> => send(on, claimed, { do: "release" });
  const { clock, entropy, closing: signal } = on.layer;
  const ports = { clock: idle(clock), entropy };
  const sent = retry(ports, attempt, { canRetry: isTransient, signal }).catch(() => {});
  // Closing the connection waits a little for it.
  void waitBounded(ports.clock, sent).finally(on.layer.trackCallback(on.object));
}

/** Sends a step until the backend answers. Closing the connection waits for that. */
async function report(on: PrimitiveObject, claimed: ClaimOf, step: Step): Promise<boolean> {
  const { layer } = on;
  const ends = [layer.trackCallback(`an outcome of ${on.object}`), layer.keepProcessAlive()];
  const warnOf = waitWarner(on, "an outcome");
  const canRetry = (error: unknown): boolean => {
    if (!QuorateError.is(error) || ["CLOSED", "TOO_LARGE", "LAYOUT"].includes(error.code))
      return false;
    // A closed store may open again, but one that has moved does not.
    if (error.code === "MOVED" && error.details["phase"] === "moved") return false;
    if (error.retry === "never") warnOf(error);
    return true;
  };
  try {
    const ports = { clock: idle(layer.clock), entropy: layer.entropy };
    const neededMs = uploadMsOf(step);
    const attempt =
      neededMs > 0 ? resultSender(on, claimed, step, neededMs) : () => sendSmall(on, claimed, step);
    return await retry(ports, attempt, { canRetry });
  } finally {
    for (const end of ends) end();
  }
}

/** A small outcome passes a transfer, because `close()` might not wait for the end of that. */
function sendSmall(on: PrimitiveObject, claimed: ClaimOf, step: Step): Promise<boolean> {
  const timeoutMs = step.do === "finish" ? attemptMs(claimed.claimMs) : undefined;
  const sendOn = (spare?: Keyspace): Promise<boolean> => send(on, claimed, step, timeoutMs, spare);
  // Many larger outcomes would fill the spare connection too.
  const mayPass = (): boolean => bulkOf(step) <= 2 << 10 || on.layer.closing.aborted;
  return whileBlocked(on.layer, sendOn(), async (spare) => (mayPass() ? sendOn(spare) : undefined));
}

/**
 * Returns a function that makes one attempt to store a large result. After a timeout, it gets
 * more time, and waits for the other such results of its connection. If only that result keeps
 * timing out, it leaves half of the time to the other calls.
 */
function resultSender(
  on: PrimitiveObject,
  claimed: ClaimOf,
  step: Step,
  neededMs: number,
): () => Promise<boolean> {
  const { clock, closing, keyspace } = on.layer;
  let [timeoutMs, repeats] = [attemptMs(claimed.claimMs), 0];
  let timedOutAt: number | undefined;
  const onTimeout = async (error: unknown): Promise<never> => {
    if (!QuorateError.is(error, "TIMEOUT")) throw error;
    timedOutAt = clock.monotonicMs();
    // This changes nothing, and waits in the same queue. So it fails in an outage or an overload.
    const probe = send(on, { ...claimed, claim: `${claimed.claim}0` }, { do: "release" }, PROBE_MS);
    repeats = (await probe.catch(() => undefined)) === undefined ? 0 : repeats + 1;
    // If the probe fails too, the result may be filling a link that is even slower.
    if (timeoutMs < neededMs * (repeats === 0 ? SLOWER_MAX : 1)) timeoutMs *= 2;
    if (repeats === REPEATS_MAX)
      warn(on, "a large result cannot be sent", "It keeps timing out. Return less.");
    throw error;
  };
  const attempt = async (): Promise<boolean> => {
    const coverMs = timedOutAt === undefined ? Math.min(neededMs, timeoutMs) : timeoutMs;
    if (coverMs >= claimed.claimMs * RENEW_SHARE) await extendInAdvance(on, claimed, coverMs);
    return await send(on, claimed, step, timeoutMs).catch(onTimeout);
  };
  return async () => {
    if (repeats >= REPEATS_MAX) await sleep(idle(clock), timeoutMs, closing);
    // An edge runtime may drop a call, which then never frees its slot.
    if (timedOutAt === undefined || keyspace.spansRequests === true) return await attempt();
    return await oneAtATime(on, timedOutAt, attempt);
  };
}

/** Makes uploads take turns until one is quick. The timeout then came from an outage, and not the link. */
async function oneAtATime<R>(
  on: PrimitiveObject,
  timedOutAt: number,
  upload: () => Promise<R>,
): Promise<R> {
  const { clock, keyspace } = on.layer;
  const uploads = UPLOADS.get(keyspace) ?? { slot: new Limiter(1, clock), quickAt: -Infinity };
  UPLOADS.set(keyspace, uploads);
  const done = await uploads.slot.run(on.object, {}, async () => {
    if (uploads.quickAt >= timedOutAt) return undefined;
    const beganAt = clock.monotonicMs();
    const result = await upload();
    if (clock.monotonicMs() - beganAt < QUICK_MS) uploads.quickAt = clock.monotonicMs();
    return { result };
  });
  return done === undefined ? await upload() : done.result;
}

/** Makes renewals unnecessary for `coverMs`, because they would make an upload conflict. Never rejects. */
async function extendInAdvance(
  on: PrimitiveObject,
  claimed: ClaimOf,
  coverMs: number,
): Promise<void> {
  const until = on.layer.clock.monotonicMs() + coverMs;
  const step = { do: "extend", claimMs: claimed.claimMs + coverMs, isAutomatic: true } as const;
  if (await send(on, claimed, step, PROBE_MS).catch(() => false)) claimed.coveredUntil = until;
}

/** Returns false if another call has taken over the key. */
async function send(
  on: PrimitiveObject,
  { key, claim, claimMs }: ClaimOf,
  step: Step,
  timeoutMs?: number,
  spare?: Keyspace,
): Promise<boolean> {
  const options = { timeoutMs, [SPARE]: spare };
  return (await sendStep(on, { key, claim, ...step }, claimMs, options)).is === "applied";
}

/** Returns the error for work that is done, but whose result is not JSON data or too large. */
export function unstorableError(on: PrimitiveObject, name: string, problem: string): QuorateError {
  return fail("INVALID", {
    object: on.object,
    what: `the work for ${name} is done and does not run again, but its ${problem}`,
    remedy:
      problem === TOO_LARGE
        ? "Return less than 4 MiB, and less than any proxy allows."
        : JSON_REMEDY,
    outcome: "indefinite",
  });
}
