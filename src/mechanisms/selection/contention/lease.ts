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
 */
import { utf8 } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { idle } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import {
  invalidValue,
  type OptionNames,
  requireCallOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { LEASE_TTL_MS_MAX } from "../../../contract/validate.ts";
import { CallTime } from "../../kit/call-time.ts";
import { dateOf } from "../../kit/date-of.ts";
import { limitWait } from "../../kit/follow.ts";
import type { Refused } from "../../kit/object.ts";
import { undoLateRequest, waitBounded } from "../../kit/retry-release.ts";
import { interruptionError, retryWhileWaiting } from "../../kit/retry-waiting.ts";
import type { QueueingOptions } from "../../kit/sessions.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import { contend, type Contest, removedFromQueue, reportAcquire } from "./acquire.ts";
import { type NotHeld, notHeld } from "./api.ts";
import { Line } from "./line.ts";
import type { Queues } from "./lock-object.ts";
import { type Claim, Ticket } from "./ticket.ts";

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
  // The caller left while the reply was on its way (I3).
  const { id } = result;
  const released = releaseLease(on, id).catch(() => releaseOrphan(on, id, ttlMs));
  await waitBounded(clock, released);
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
  const call = (): CallOptions => ({ signal, timeoutMs: time.requestTimeoutMs });
  const request = ticket.join(claim, { lease: "0", queue: false, ttlMs }, call);
  const result = await releaseIfInDoubt(on, id, ttlMs, request);
  if (result.state !== "owns") return notHeld("held", ticket.whyBlocked(result), result.holder);
  const token = fencingToken(result.tokenBase, Number(result.created));
  return leaseOf(on, id, token, result.expiresAt ?? 0);
}

function waitingLease(on: Queues, ttlMs: number): Contest<LockLease> {
  return {
    on,
    newId: () => newId(on),
    newHold: async ({ created, token }, { ticket, signal, time }) => {
      const { id } = ticket;
      const request = ticket.detach(created, ttlMs, { signal, timeoutMs: time.requestTimeoutMs });
      const { expiresAt } = await releaseIfInDoubt(on, id, ttlMs, request);
      if (expiresAt === undefined) throw removedFromQueue(on.object);
      return leaseOf(on, id, token, expiresAt);
    },
  };
}

function leaseOf(on: Queues, id: string, token: FencingToken, expiresAt: number): LockLease {
  return {
    ok: true,
    id,
    token,
    expiresAt: dateOf(expiresAt),
    [Symbol.asyncDispose]: () => waitBounded(on.layer.clock, releaseLease(on, id)),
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
  const { expiresAt } = await new Ticket(on, utf8(String(id))).extend(ttlMs, options);
  return expiresAt === undefined ? notFound(id) : { ok: true, expiresAt: dateOf(expiresAt) };
}

async function releaseLease(
  on: Queues,
  id: string,
  options?: CallOptions,
): Promise<ReleaseLeaseResult> {
  requireCallOptions(on.object, options, {});
  const { left } = await new Ticket(on, utf8(String(id))).leave("lease", options);
  return left ? { ok: true } : notFound(id);
}

/** Returns the reply to `request`. If its outcome is unknown, releases the lease `id` (I3). */
function releaseIfInDoubt<R>(
  on: Queues,
  id: string,
  ttlMs: number,
  request: Promise<R>,
): Promise<R> {
  return request.catch((error: unknown) => {
    if (QuorateError.is(error) && error.outcome === "indefinite") void releaseOrphan(on, id, ttlMs);
    throw error;
  });
}

/**
 * Releases a lease after a failed request that might still have created it. The caller never got
 * the id, and cannot release the lease itself. Stops retrying after `ttlMs` or when the connection
 * closes.
 */
async function releaseOrphan(on: Queues, id: string, ttlMs: number): Promise<void> {
  const clock = idle(on.layer.clock);
  const { signal, stop } = limitWait({ ...on.layer, clock }, on.layer.closing, ttlMs);
  await undoLateRequest({ clock, entropy: on.layer.entropy, signal }, () => releaseLease(on, id));
  stop();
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
