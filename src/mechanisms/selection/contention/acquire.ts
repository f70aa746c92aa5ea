/**
 * The client side of every lock: join the queue, wait, hold, release. Start at `run` and read down.
 *
 * Invariants:
 * - I1 The session is checked again after the wait, because a wait can outlast the lease (Jepsen,
 *   etcd 3.4.3, 2020).
 * - I2 A call that stops waiting leaves the queue. That request is retried until the backend
 *   confirms it or the session ends.
 * - I3 A join with an unknown outcome is undone, even if the backend applies it late.
 * - I4 All keys of a hold come from the same join. So a call that has yielded a lock joins all
 *   queues again, and its token exceeds those of the calls that have passed it (MUL-7).
 *
 * Cost: one round trip and one flush to join, and the same to release. A waiter learns from
 * watch events that it holds the lock (see `line.ts`).
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import type { Cancel } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import {
  type OptionNames,
  requireCallOptions,
  requireCallback,
} from "../../../contract/call-options.ts";
import type { DiagnosticEvents } from "../../../contract/diagnostics.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Session } from "../../../contract/layer.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { subjectOf } from "../../kit/object/diagnostics.ts";
import { attachObjectName } from "../../kit/object/object.ts";
import { closingOfHolds, enclosing, runInside, SELF_WAIT_MS } from "../../kit/holds/enclosing.ts";
import { lostDuringWork } from "../../kit/holds/lost-work.ts";
import { retryRelease, undoLateJoin } from "../../kit/holds/retry-release.ts";
import { asIndefinite, retryWhileWaiting } from "../../kit/object/retry-waiting.ts";
import { Held } from "../../kit/holds/session-hold.ts";
import { retryAcrossSessions } from "../../kit/holds/sessions.ts";
import { fencingToken } from "../../kit/holds/token.ts";
import { toSessionError } from "../../membership/session/session-error.ts";
import {
  type Acquirable,
  type AcquireOptions,
  type NotHeld,
  notHeld,
  type LockRunResult,
  type LockWaitOptions,
} from "./api.ts";
import type { QueuePosition } from "./contenders.ts";
import { contenderKey, prefixOfKey } from "./layout.ts";
import type { Queues } from "./lock-object.ts";
import { type Acquired, type Claim, Ticket } from "./ticket.ts";
import { Waiter } from "./waiter.ts";

/** One attempt to acquire, in one session. */
export interface Attempt {
  readonly ticket: Ticket;
  readonly session: Session;
  readonly claim: Claim;
  /** True if the call has `within`. */
  readonly isNested: boolean;
  /** If false, the call joins only if it gets the lock at once. */
  readonly mayWait: boolean;
  readonly time: CallTime;
  readonly signal: AbortSignal | undefined;
  /** A `q.locks` call may yield when one holder has blocked it for this long. */
  readonly patienceMs: number;
}

const PATIENCE_MS = 1_000;

/** The outcome of a wait after which the call must join again. */
interface Rejoin extends Pick<Attempt, "claim" | "patienceMs"> {
  readonly state: "rejoins";
}

/**
 * The parts that differ between lock, locks, rwlock, semaphore and election. None of these
 * functions does I/O.
 */
export interface Recipe<H extends Held, C> extends Contest<H> {
  /** The names of the primitive's own options. */
  readonly claimOptions: OptionNames<C>;
  /** Validates the primitive's own options. Throws INVALID. */
  parseClaim(options: C | undefined): Claim;
  newHold(acquired: Acquired): H;
}

/** What `contend` needs to wait in a queue, and to turn a place at its front into a hold. */
export interface Contest<H> {
  readonly on: Queues;
  /** Returns the suffix of the caller's keys. By default, it comes from the session. */
  newId?(): string;
  /** If this fails, the caller leaves the queue. */
  newHold(acquired: Acquired, attempt: Attempt): H | Promise<H>;
}

/** Returns `acquire`, `tryAcquire`, `run` and `tryRun` for a primitive's handle. */
export function acquirable<H extends Held, C>(recipe: Recipe<H, C>): Acquirable<H, C> {
  return {
    run: (work, options) => run(recipe, work, options),
    tryRun: (work, options) => tryRun(recipe, work, options),
    acquire: (options) => acquire(recipe, options),
    tryAcquire: (options) => tryAcquire(recipe, options),
  };
}

async function run<H extends Held, C, T>(
  recipe: Recipe<H, C>,
  work: (held: H) => T | Promise<T>,
  options?: LockWaitOptions & C,
): Promise<T> {
  requireCallback(recipe.on.object, work);
  const held = await acquire(recipe, options);
  // Makes close() wait for the work and the release.
  const done = recipe.on.layer.trackCallback(recipe.on.object);
  const frame = { isHandler: false, hold: held, hasEnded: false };
  try {
    if (Held.isAborted(held)) throw held.signal.reason;
    try {
      return resultIfHeld(held, await runInside(recipe.on.layer, frame, () => work(held)));
    } catch (error) {
      throw errorOfWork(held, error);
    }
  } finally {
    frame.hasEnded = true;
    await held.release();
    done();
  }
}

async function tryRun<H extends Held, C, T>(
  recipe: Recipe<H, C>,
  work: (held: H) => T | Promise<T>,
  options?: AcquireOptions & C,
): Promise<LockRunResult<T>> {
  requireCallback(recipe.on.object, work);
  const held = await tryAcquire(recipe, options);
  if (!held.ok) return held;
  const done = recipe.on.layer.trackCallback(recipe.on.object);
  const frame = { isHandler: false, hold: held, hasEnded: false };
  try {
    if (Held.isAborted(held)) {
      const reason: unknown = held.signal.reason;
      return notHeld("lost", reason instanceof Error ? reason.message : String(reason));
    }
    const value = await runInside(recipe.on.layer, frame, () => work(held));
    return { ok: true, value: resultIfHeld(held, value), token: held.token };
  } catch (error) {
    throw errorOfWork(held, error);
  } finally {
    frame.hasEnded = true;
    await held.release();
    done();
  }
}

/** If the hold has stopped the work, the error is indefinite, because a part of the work may have happened. */
function errorOfWork(held: Held, error: unknown): unknown {
  // This error of a nested lock, or of `resultIfHeld`, has a result that the caller needs.
  if (QuorateError.is(error) && "value" in error) return error;
  const reason = Held.whyStopped(held, error);
  return reason === undefined ? error : asIndefinite(reason);
}

/** Returns the result of the work. Throws LOST if the hold has ended before the work did. */
function resultIfHeld<T>(held: Held, value: T): T {
  const loss = Held.lossOf(held);
  if (loss === undefined) return value;
  throw lostDuringWork(loss, value);
}

export async function acquire<H extends Held, C>(
  recipe: Recipe<H, C>,
  options?: LockWaitOptions & C,
): Promise<H> {
  const { object } = recipe.on;
  requireCallOptions<LockWaitOptions>(object, options, { within: true, ...recipe.claimOptions });
  const claim = recipe.parseClaim(options);
  const { signal, timeoutMs, within }: LockWaitOptions = options ?? {};
  const endless = { signal, timeoutMs, within, waitMs: Infinity };
  const held = await reportAcquire(recipe.on, () =>
    within === undefined && enclosingHolds(recipe.on).length > 0
      ? contendInside(recipe, claim, endless)
      : contend(recipe, claim, endless),
  );
  if (held.ok) return held;
  throw fail("BUG", { object, what: "an endless wait ended", remedy: "Report this." });
}

/** Returns the holds on these very locks whose work has made the current call. */
function enclosingHolds({ layer, prefix, prefixes = [prefix] }: Queues): readonly Held[] {
  return enclosing(layer).flatMap(({ hold }) => {
    if (!(hold instanceof Held) || !hold.belongsTo(layer) || hold.remainingMs() === 0) return [];
    return hold.keys.some((key) => prefixes.includes(prefixOfKey(key))) ? [hold] : [];
  });
}

/** Waits from inside the work of the same lock. If that work goes on, it counts as named in `within`. */
async function contendInside<H extends Held, C>(
  recipe: Recipe<H, C>,
  claim: Claim,
  endless: AcquireOptions,
): Promise<H | NotHeld> {
  const time = new CallTime(recipe.on.layer.clock, endless, 0);
  const first = await contend(recipe, claim, { ...endless, waitMs: SELF_WAIT_MS });
  if (first.ok) return first;
  const within = enclosingHolds(recipe.on);
  return await contend(recipe, claim, within.length > 0 ? { ...endless, within } : endless, time);
}

async function tryAcquire<H extends Held, C>(
  recipe: Recipe<H, C>,
  options?: AcquireOptions & C,
): Promise<H | NotHeld> {
  const names = { waitMs: true, within: true, ...recipe.claimOptions };
  requireCallOptions<AcquireOptions>(recipe.on.object, options, names);
  const claim = recipe.parseClaim(options);
  return await reportAcquire(recipe.on, () => contend(recipe, claim, options ?? {}));
}

/**
 * Tries to acquire the lock. A call that may wait joins the queue again after a lost session or a
 * failed join. A call that has already begun passes its `time`.
 */
export async function contend<H>(
  recipe: Contest<H>,
  claim: Claim,
  options: AcquireOptions,
  time: CallTime = new CallTime(recipe.on.layer.clock, options, 0),
): Promise<H | NotHeld> {
  const { on } = recipe;
  const { signal, waitMs = 0 } = options;
  const mayWait = waitMs > 0;
  const attempt = (session: Session): Promise<H | NotHeld> => {
    const held = heldKeys(on, options.within);
    const isNested = held !== undefined;
    const ticket = new Ticket(on, newId(recipe, session), held);
    const patienceMs = PATIENCE_MS;
    return joinAndWait(recipe, {
      ticket,
      session,
      claim,
      isNested,
      mayWait,
      time,
      signal,
      patienceMs,
    });
  };
  const done = on.layer.keepProcessAlive();
  try {
    return await retryAcrossSessions(on, time, signal, attempt);
  } finally {
    done();
  }
}

/** Returns the result of `call`, and publishes its outcome and duration if anyone listens. */
export function reportAcquire<R extends { readonly ok: boolean }>(
  on: Queues,
  call: () => Promise<R>,
): Promise<R> {
  const { channels, clock } = on.layer;
  if (channels?.acquire.hasSubscribers !== true) return call();
  const beganAt = clock.monotonicMs();
  const publish = (outcome: DiagnosticEvents["acquire"]["outcome"]): void =>
    channels.acquire.publish({
      ...subjectOf(on),
      outcome,
      waitedMs: clock.monotonicMs() - beganAt,
    });
  const result = call();
  result.then(
    ({ ok }) => publish(ok ? "acquired" : "refused"),
    () => publish("error"),
  );
  return result;
}

function newId(recipe: Contest<unknown>, session: Session): string {
  return recipe.newId?.() ?? contenderKey("" as Bytes, session.lease, session.nextHold());
}

async function joinAndWait<H>(
  recipe: Contest<H>,
  attempt: Attempt,
  rejoined?: QueuePosition,
): Promise<H | NotHeld> {
  const { ticket, session, claim, time } = attempt;
  const { layer, object } = ticket.on;

  // 1. Join the queue.
  const joined = rejoined ?? (await join(attempt));
  if (joined.state === "refused") return notHeld("held", ticket.whyBlocked(joined), joined.holder);
  const created = Number(joined.created);
  const { since = joined.now, arrived = created } = claim;
  const joinedAt = layer.clock.monotonicMs() - (joined.now - since);
  let cancelStamp: Cancel | undefined;
  const release = (): Promise<unknown> => {
    cancelStamp?.();
    return ticket.leave(created, { timeoutMs: session.ttlMs });
  };

  try {
    // 2. Wait for the contenders ahead.
    const position = joined.state === "waits" ? await waitInQueue(attempt, joined) : joined;
    if (position.state === "rejoins") {
      const next = {
        ...attempt,
        ticket: ticket.withId(newId(recipe, session)),
        claim: { ...position.claim, arrived, since: Math.floor(since) },
        patienceMs: position.patienceMs,
      };
      // Join before leaving, so that the next waiter sees the new key when its turn comes.
      const moved = await join(next);
      await retryRelease(layer, session, release);
      return joinAndWait(recipe, next, moved);
    }
    if (position.state === "waits") {
      const why = ticket.whyBlocked(position);
      // The call throws when `timeoutMs` elapses, but returns `ok: false` when `waitMs` elapses.
      if (time.hasTimedOut) throw time.timeoutError(object, why, layer.keyspace);
      await retryRelease(layer, session, release);
      return notHeld("timeout", why, position.holder);
    }

    // 3. Hold the lock, if the session and the key still exist (I1).
    throwIfStopped(attempt);
    if (position.state === "absent") throw removedFromQueue(object);
    const token = fencingToken(position.tokenBase, created);
    const { keys } = ticket;
    const acquired = { layer, object, session, keys, created, token, release, claim };
    const hold = await recipe.newHold(acquired, attempt);
    // Skip leases, whose start `detach` records, and raw etcd values, which have no start time.
    if (hold instanceof Held && claim.raw === undefined)
      cancelStamp = stampLater(ticket, created, joinedAt);
    return hold;
  } catch (error) {
    // Leave the queue (I2). Once timeoutMs has passed, the caller does not wait for the reply.
    const left = retryRelease(layer, session, release);
    if (!time.hasTimedOut) await left;
    if (QuorateError.is(error, "LOST") && !session.signal.aborted) await checkSession(attempt);
    throw error;
  }
}

/**
 * Ends the session if its lease is gone, so that the call joins again. A waiter can find its key
 * deleted before the heartbeat notices that.
 */
async function checkSession({ ticket, session, signal, time }: Attempt): Promise<void> {
  const request = { kind: "leaseTimeToLive", id: session.lease } as const;
  const options = { signal, timeoutMs: Math.min(session.ttlMs, time.requestTimeoutMs) };
  const lease = await ticket.on.layer.keyspace.call(request, options).catch(() => undefined);
  if (lease !== undefined && lease.ttlMs < 0) session.markExpired();
}

/** If the wait was shorter than this, the time of the join counts as the start of the hold. */
const LONG_WAIT_MS = 1_000;
/** A hold shorter than this does not record its start time, which saves a write on busy locks. */
const LONG_HOLD_MS = 100;

/**
 * Records when a hold began, because a waiter becomes the holder without a write. Otherwise the
 * holder's age would include its wait. Only views read that time, so an error is ignored.
 */
function stampLater(ticket: Ticket, created: number, joinedAt: number): Cancel | undefined {
  const { clock } = ticket.on.layer;
  const heldAt = clock.monotonicMs();
  if (heldAt - joinedAt < LONG_WAIT_MS) return undefined;
  const stamp = (): void =>
    void ticket.stamp(created, Math.round(clock.monotonicMs() - heldAt)).catch(() => {});
  return clock.after(LONG_HOLD_MS, stamp, { idle: true });
}

/**
 * Joins the lock's queue. If the request's outcome is unknown, the caller's key may exist already
 * or appear later. In that case, deletes the key in the background (I3).
 */
function join({ ticket, session, claim, mayWait, time, signal }: Attempt): Promise<QueuePosition> {
  const how = { lease: session.lease.toString(), queue: mayWait };
  const call = (): CallOptions => ({ signal, timeoutMs: time.requestTimeoutMs });
  return ticket.join(claim, how, call, time.waitMs).catch((error: unknown) => {
    if (QuorateError.is(error) && error.outcome === "indefinite")
      undoLateJoin(ticket.on.layer, session, () => ticket.leave(0, { timeoutMs: session.ttlMs }));
    throw attachObjectName(ticket.on, toSessionError(session, error));
  });
}

/**
 * Waits in the lock's queue, and returns the caller's final position. Its state is still `waits` if
 * the time ran out.
 */
async function waitInQueue(
  attempt: Attempt,
  joined: QueuePosition,
): Promise<QueuePosition | Rejoin> {
  const { ticket, session, time, claim, patienceMs } = attempt;
  const { on } = ticket;
  throwIfStopped(attempt);
  const waiter = new Waiter(ticket, joined, attempt.isNested);
  // `anySignal` would add a listener for each waiter, and each addition searches all listeners.
  const stopping = new AbortController();
  const { signal } = stopping;
  const stops = [attempt.signal, session.signal, closingOfHolds(on.layer)].map((each) =>
    onAbort(each, () => stopping.abort(each?.reason)),
  );
  // Retry a failed request here, so that the caller keeps its place in the queue.
  const check = (whole: boolean): Promise<QueuePosition> =>
    retryWhileWaiting(on, time, signal, () =>
      ticket.check(Number(joined.created), whole, { signal, timeoutMs: time.requestTimeoutMs }),
    );
  let stalledAt: number | undefined;
  try {
    for (;;) {
      const news = await waiter.next(signal, time);
      throwIfStopped(attempt);
      if (news === "owns" && ticket.keys.length === 1) return { ...joined, state: "owns" };
      if (time.isOver) return waiter.position;
      if (news === "defers") return { state: "rejoins", claim, patienceMs };
      if (news === "review") {
        const timeoutMs = Math.max(1, Math.ceil(Math.min(session.ttlMs, time.waitMs)));
        stalledAt = await waiter.findStall(patienceMs, { signal, timeoutMs });
        if (stalledAt !== undefined) break;
        continue;
      }
      if (news === undefined) return waiter.isCurrent ? waiter.position : await check(true);
      const position = await check(false);
      if (position.state !== "waits") return position;
      // The call got its locks one by one, and `check` has found that it still has all keys.
      if (news === "owns") return { ...position, state: "owns" };
    }
  } catch (error) {
    // If an abort or the timeout interrupted a request, report that cause instead of the request's
    // error.
    throwIfStopped(attempt);
    if (time.hasTimedOut) return waiter.position;
    throw attachObjectName(on, error);
  } finally {
    waiter.leave();
    for (const stop of stops) stop();
  }
  return await yieldLocks(attempt, waiter.position, stalledAt);
}

/** Leaves all queues but that of the lock `at`, and waits there for the call's turn (MUL-7). */
async function yieldLocks(
  attempt: Attempt,
  joined: QueuePosition,
  at: number,
): Promise<QueuePosition | Rejoin> {
  const { session, claim, patienceMs } = attempt;
  const [ticket, others] = attempt.ticket.split(at);
  const { layer, prefix } = ticket.on;
  const yieldedAt = layer.clock.monotonicMs();
  const leave = () => others.leave(Number(joined.created), { timeoutMs: session.ttlMs });
  const [position] = await Promise.all([
    waitInQueue({ ...attempt, ticket }, { ...joined, queues: undefined }),
    retryRelease(layer, session, leave),
  ]);
  if (position.state === "rejoins") return position;
  if (position.state !== "owns") return { ...position, at };
  // A long wait suggests a slow holder, not a deadlock. Yield later next time, to avoid starvation.
  const addedMs = Math.min(patienceMs, layer.clock.monotonicMs() - yieldedAt);
  return {
    state: "rejoins",
    claim: { ...claim, turnAt: prefix },
    patienceMs: patienceMs + addedMs,
  };
}

/** Throws if the session is lost, the caller has aborted, or the connection is closing. */
function throwIfStopped({ ticket: { on }, session, signal }: Attempt): void {
  if (session.signal.aborted) throw session.signal.reason;
  const stop = signal?.aborted === true ? signal : closingOfHolds(on.layer);
  if (!stop.aborted) return;
  const what = "was aborted while it waited, and has left the queue";
  const remedy = "Nothing is held.";
  throw fail("ABORTED", { object: on.object, what, remedy, outcome: "definite" }, stop.reason);
}

export function removedFromQueue(object: string): QuorateError {
  return fail("LOST", {
    object,
    what: "the waiter's key was deleted from the queue",
    remedy: "Acquire again; somebody deleted the contender's key or revoked the lease.",
  });
}

/**
 * The maximum number of held keys in the `within` option. Joining a queue writes one record for
 * each, and all must fit in one transaction.
 */
const WITHIN_MAX = 32;

/**
 * Returns the keys of the locks in `within`. Throws if one of the locks is no longer held, or
 * belongs to another connection or namespace.
 */
function heldKeys(on: Queues, within: AcquireOptions["within"]): readonly string[] | undefined {
  const all: readonly Held[] = within === undefined ? [] : [within].flat();
  for (const each of all) {
    if (!(each instanceof Held)) {
      const what = "within contains a value that is not a hold";
      throw fail("INVALID", {
        object: on.object,
        what,
        remedy: "Pass the object that acquire() returned.",
      });
    }
    each.assertHeld();
    if (each.belongsTo(on.layer)) continue;
    const what = "within contains a hold from another connection or namespace";
    const remedy = "Acquire both through one connection and namespace.";
    throw fail("INVALID", { object: on.object, what, remedy });
  }
  const keys = all.flatMap((each) => each.keys);
  if (keys.length > WITHIN_MAX) {
    const what = `within names ${keys.length} keys that are held`;
    const remedy = `Hold at most ${WITHIN_MAX} locks while you wait for another.`;
    throw fail("INVALID", { object: on.object, what, remedy });
  }
  return keys.length === 0 ? undefined : keys;
}
