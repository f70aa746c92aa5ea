/**
 * Leases: holds that last until a deadline, without a session. Any process that knows the id can
 * extend or release one.
 *
 * A lease that has to wait joins the queue like any other waiter, attached to the session. At the
 * front, `detach` replaces the session with the deadline.
 *
 * Invariants:
 * - I1 The time of a lease begins when it is granted.
 * - I2 A waiter that aborts leaves the queue at once. One that dies leaves when its session ends.
 * - I3 A lease whose id the caller does not get is released.
 * - I4 Closing the connection waits up to `GRACE_MS` for each grant or release that is under way.
 * - I5 A call that begins while `close()` waits for running handlers can still lease a free lock.
 */
import { utf8 } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { retry } from "../../../base/ports/backoff.ts";
import { type Cancel, idle } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import {
  invalidValue,
  type OptionNames,
  requireCallOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { LEASE_TTL_MS_MAX } from "../../../contract/validate.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { limitWait } from "../../kit/object/follow.ts";
import { asUrgent, attachObjectName, type Refused } from "../../kit/object/object.ts";
import { undoLateRequest, waitBounded } from "../../kit/holds/retry-release.ts";
import {
  asIndefinite,
  interruptionError,
  isTemporaryForMember,
  retryWhileWaiting,
} from "../../kit/object/retry-waiting.ts";
import type { QueueingOptions } from "../../kit/holds/sessions.ts";
import { type FencingToken, fencingToken } from "../../kit/holds/token.ts";
import { contend, type Contest, removedFromQueue, reportAcquire } from "./acquire.ts";
import { type NotHeld, notHeld } from "./api.ts";
import { Line } from "./line.ts";
import type { Queues } from "./lock-object.ts";
import { type Claim, Ticket } from "./ticket.ts";

/** How long a request may continue after its caller has aborted or closed the connection. */
const GRACE_MS = 3_000;

export interface LeaseOptions extends QueueingOptions {
  /**
   * How long the lock is held, in ms. A short TTL frees the lock sooner after a crash, but needs
   * more extensions.
   */
  readonly ttlMs: number;
}

/** A lock that stays held until a deadline, even if the process that acquired it exits. */
export interface LockLease {
  readonly ok: true;
  readonly id: string;
  readonly token: FencingToken;
  /** When the lease ends, by the backend's clock. */
  readonly expiresAt: Date;
  /** Releases the lease. Waits at most a second, then keeps retrying in the background. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** An ended lease leaves no record, so `not-found` covers expired, released and unknown ids. */
export type ExtendLeaseResult =
  | { readonly ok: true; readonly expiresAt: Date }
  | Refused<"not-found">;

export type ReleaseLeaseResult = { readonly ok: true } | Refused<"not-found">;

/** The methods for holds with a deadline. `C` adds the primitive's own options, such as `weight`. */
export interface Leasable<C = unknown> {
  /**
   * Acquires for `ttlMs`, waiting at most `waitMs` (default 0) among the other waiters. Returns
   * `ok: false` with the holder if it is taken. The time begins when the lease is granted. Any
   * process can then extend or release the lease by its `id`.
   *
   * If the call throws, a lease that it may have created is released in the background.
   *
   * Cost: one round trip and one flush if it is free. A wait needs the connection's session, and
   * costs two round trips and one flush more than `acquire`.
   */
  lease(options: LeaseOptions & C): Promise<LockLease | NotHeld>;
  /**
   * Moves a lease's end to `ttlMs` from now. Returns `not-found` if the lease has ended. Cost: one
   * round trip and one flush.
   */
  extendLease(id: string, ttlMs: number, options?: CallOptions): Promise<ExtendLeaseResult>;
  /**
   * Releases a lease. Returns `not-found` if the lease has already ended. Cost: one round trip and
   * one flush.
   */
  releaseLease(id: string, options?: CallOptions): Promise<ReleaseLeaseResult>;
}

/** Returns the lease methods for a handle. `parseClaim` validates the primitive's own options. */
export function leasable<C>(
  on: Queues,
  claimOptions: OptionNames<C>,
  parseClaim: (options: C) => Claim,
): Leasable<C> {
  return {
    lease: async (options) => {
      const names = { ttlMs: true, waitMs: true, ...claimOptions };
      requireCallOptions<LeaseOptions>(on.object, options, names);
      requireTtl(on, options?.ttlMs);
      const claim = parseClaim(options);
      return await reportAcquire(on, () => lease(on, claim, options));
    },
    extendLease: (id, ttlMs, options) => extendLease(on, id, ttlMs, options),
    releaseLease: (id, options) => releaseLease(on, id, options),
  };
}

async function lease(
  on: Queues,
  claim: Claim,
  options: LeaseOptions,
): Promise<LockLease | NotHeld> {
  const { ttlMs, signal, waitMs = 0 } = options;
  const { clock } = on.layer;
  const time = new CallTime(clock, options, 0);
  const ifFree = (): Promise<LockLease | NotHeld> => leaseIfFree(on, claim, options, time);
  // A call that may wait need not read a queue in which this connection is already waiting.
  const isBusy =
    waitMs > 0 && (on.prefixes ?? [on.prefix]).some((prefix) => Line.of({ ...on, prefix }));
  let result = isBusy ? undefined : await retryWhileWaiting(on, time, signal, ifFree);
  if (result === undefined || (!result.ok && waitMs > 0))
    result = await contend(waitingLease(on, ttlMs), claim, { signal, waitMs }, time);
  if (!result.ok || signal?.aborted !== true) return result;
  // The caller aborted just after the reply arrived, so release the lease (I3).
  await waitBounded(clock, releaseUntilConfirmed(on, result.id, ttlMs));
  throw interruptionError(on, signal);
}

/** Takes the lease in one request, without a session, unless it would have to wait. */
async function leaseIfFree(
  on: Queues,
  claim: Claim,
  { ttlMs, signal }: LeaseOptions,
  time: CallTime,
): Promise<LockLease | NotHeld> {
  const id = newId(on);
  const ticket = new Ticket(on, id);
  const closing = on.layer.closing.aborted ? on.layer.drained : on.layer.closing; // I5
  const result = await requestGrant(ticket, { ttlMs, signal, closing }, time, (call) =>
    ticket.join(claim, { lease: "0", queue: false, ttlMs }, call),
  );
  if (result.state !== "owns") return notHeld("held", ticket.whyBlocked(result), result.holder);
  const token = fencingToken(result.tokenBase, Number(result.created));
  return leaseOf(on, id, token, result.expiresAt ?? 0);
}

function waitingLease(on: Queues, ttlMs: number): Contest<LockLease> {
  return {
    on,
    newId: () => newId(on),
    newHold: async ({ created, token }, { ticket, signal, time }) => {
      const { closing } = on.layer;
      const { expiresAt } = await requestGrant(ticket, { ttlMs, signal, closing }, time, (call) =>
        ticket.detach(created, ttlMs, call()),
      );
      if (expiresAt === undefined) throw removedFromQueue(on.object);
      return leaseOf(on, ticket.id, token, expiresAt);
    },
  };
}

function leaseOf(on: Queues, id: string, token: FencingToken, expiresAt: number): LockLease {
  return {
    ok: true,
    id,
    token,
    expiresAt: dateOf(expiresAt),
    // Any process may have extended the lease, so its end is unknown.
    [Symbol.asyncDispose]: () =>
      waitBounded(on.layer.clock, releaseUntilConfirmed(on, id, Infinity)),
  };
}

async function extendLease(
  on: Queues,
  id: string,
  ttlMs: number,
  options?: CallOptions,
): Promise<ExtendLeaseResult> {
  requireTtl(on, ttlMs);
  requireCallOptions(on.object, options, {});
  const { expiresAt } = await ticketOf(on, id).extend(ttlMs, options);
  return expiresAt === undefined ? notFound(id) : { ok: true, expiresAt: dateOf(expiresAt) };
}

async function releaseLease(
  on: Queues,
  id: string,
  options?: CallOptions,
): Promise<ReleaseLeaseResult> {
  requireCallOptions(on.object, options, {});
  // The id comes from a grant, so this request cannot pass the join of its lease.
  const { left } = await ticketOf(on, id).leave("lease", asUrgent(options));
  return left ? { ok: true } : notFound(id);
}

function ticketOf(on: Queues, leaseId: string): Ticket {
  return new Ticket(on, utf8(String(leaseId)));
}

/**
 * Sends a request that can grant a lease, and releases the lease unless the caller gets the reply
 * (I3). An abort or `close()` ends the call at once. The request continues, because a release that
 * is sent before its reply could overtake it.
 */
function requestGrant<R extends { readonly expiresAt?: number | undefined }>(
  { on, id }: Ticket,
  { ttlMs, signal, closing }: LeaseOptions & { readonly closing: AbortSignal | undefined },
  time: CallTime,
  send: (call: () => CallOptions) => Promise<R>,
): Promise<R> {
  const isStopped = (): boolean => signal?.aborted === true || closing?.aborted === true;
  return new Promise((resolve, reject) => {
    if (isStopped()) return reject(attachObjectName(on, interruptionError(on, signal)));
    const grace = startGrace(on, [signal, closing], () =>
      reject(asIndefinite(attachObjectName(on, interruptionError(on, signal)))),
    );
    const onReply = (reply: R): void => {
      if (isStopped() && reply.expiresAt !== undefined) void releaseUntilConfirmed(on, id, ttlMs);
      resolve(reply);
    };
    const onError = (error: unknown): void => {
      if (QuorateError.is(error) && error.outcome === "indefinite")
        void releaseOrphan(on, id, ttlMs);
      reject(error);
    };
    void send(() => ({ signal: grace.signal, timeoutMs: time.requestTimeoutMs }))
      .then(onReply, onError)
      .finally(grace.end);
  });
}

/** Releases a lease after a failed request that might still create it. */
async function releaseOrphan(on: Queues, id: string, ttlMs: number): Promise<void> {
  const clock = idle(on.layer.clock);
  const { signal, stop } = limitWait({ ...on.layer, clock }, on.layer.closing, ttlMs);
  // An urgent release could pass the request that it undoes.
  const leave = (call: CallOptions): Promise<unknown> =>
    new Ticket(on, utf8(id)).leave("lease", call);
  const release = (): Promise<void> => releaseUntilConfirmed(on, id, ttlMs, leave);
  await undoLateRequest(on.layer, { clock, entropy: on.layer.entropy, signal }, release);
  stop();
}

/** Releases a lease, and retries temporary errors for at most `forMs`. Never rejects. */
async function releaseUntilConfirmed(
  on: Queues,
  id: string,
  forMs: number,
  send = (call: CallOptions): Promise<unknown> => releaseLease(on, id, call),
): Promise<void> {
  const clock = idle(on.layer.clock);
  const endsAt = clock.monotonicMs() + forMs;
  const canRetry = (error: unknown): boolean =>
    isTemporaryForMember(error) && clock.monotonicMs() < endsAt;
  const { signal, end } = startGrace(on, [on.layer.closing]);
  const release = (): Promise<unknown> => send({ signal });
  await retry({ clock, entropy: on.layer.entropy }, release, { canRetry, signal }).catch(() => {});
  end();
}

/**
 * Makes `close()` wait until `end` is called (I4). When one of `stops` aborts, calls `onStop`.
 * The returned signal aborts `GRACE_MS` later.
 */
function startGrace(
  { layer, object }: Queues,
  stops: readonly (AbortSignal | undefined)[],
  onStop?: () => void,
): { readonly signal: AbortSignal; readonly end: () => void } {
  const over = new AbortController();
  const untrack = layer.trackCallback(`a lease of ${object}`);
  let cancel: Cancel | undefined;
  const stop = (): void => {
    onStop?.();
    cancel ??= idle(layer.clock).after(GRACE_MS, () => {
      over.abort();
      untrack();
    });
  };
  const listeners = stops.map((each) => onAbort(each, stop));
  if (stops.some((each) => each?.aborted)) stop();
  const end = (): void => {
    for (const stopListening of listeners) stopListening();
    cancel?.();
    untrack();
  };
  return { signal: over.signal, end };
}

function newId(on: Queues): string {
  return id63(on.layer.entropy).toString(16);
}

function requireTtl(on: Queues, ttlMs: number): void {
  if (typeof ttlMs === "number" && ttlMs > 0 && ttlMs <= LEASE_TTL_MS_MAX) return;
  const remedy = `Give milliseconds above 0 and up to ${LEASE_TTL_MS_MAX}.`;
  throw invalidValue(on.object, "ttlMs", ttlMs, remedy);
}

function notFound(id: string): Refused<"not-found"> {
  const why = `lease ${id} has expired, was released, or never existed`;
  return { ok: false, reason: "not-found", why };
}
