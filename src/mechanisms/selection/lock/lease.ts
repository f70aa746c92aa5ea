/**
 * Leases: a lock that is held until a deadline, without a session. Any process that knows the id
 * can extend or release it.
 */
import { QuorateError } from "../../../base/errors.ts";
import { idle } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/date-of.ts";
import type { Refused } from "../../kit/object.ts";
import { undoLateRequest, waitBounded } from "../../kit/retry-release.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import { type NotHeld, notHeld, whyBlocked } from "../contention/api.ts";
import type { LockObject } from "../contention/lock-object.ts";
import { enter, extend, leave } from "../contention/procedures.ts";
import { utf8 } from "../../../base/bytes.ts";

/** The longest TTL that the backends accept. */
const TTL_MS_MAX = 9_000_000_000_000;

export interface LeaseOptions extends CallOptions {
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

export async function lease(
  on: LockObject,
  label: string | undefined,
  options: LeaseOptions,
): Promise<LockLease | NotHeld> {
  requireKnownOptions(on.object, options, { ttlMs: true, signal: true, timeoutMs: true });
  const { ttlMs, signal, timeoutMs } = options;
  requireTtl(on, ttlMs);
  const { layer, prefix, rule, etcdName } = on;
  const id = id63(layer.entropy).toString(16);
  const record = { layout: 1 as const, ...layer.identity, label };
  const key = prefix + id;
  const args = { prefix, key, lease: "0", record, rule, queue: false, ttlMs, etcdName };
  const position = await on.run(enter, args, { signal, timeoutMs }).catch((error: unknown) => {
    if (QuorateError.is(error) && error.outcome === "indefinite") void releaseOrphan(on, id, ttlMs);
    throw error;
  });
  if (position.state !== "owns") return notHeld("held", whyBlocked(position), position.holder);
  return {
    ok: true,
    id,
    token: fencingToken(position.tokenBase, Number(position.created)),
    expiresAt: dateOf(position.expiresAt ?? 0),
    [Symbol.asyncDispose]: () => waitBounded(layer.clock, releaseLease(on, id)),
  };
}

export async function extendLease(
  on: LockObject,
  id: string,
  ttlMs: number,
  options?: CallOptions,
): Promise<ExtendLeaseResult> {
  requireTtl(on, ttlMs);
  const { expiresAt } = await on.run(extend, { key: leaseKey(on, id), ttlMs }, options);
  return expiresAt === undefined ? notFound(id) : { ok: true, expiresAt: dateOf(expiresAt) };
}

export async function releaseLease(
  on: LockObject,
  id: string,
  options?: CallOptions,
): Promise<ReleaseLeaseResult> {
  const args = { key: leaseKey(on, id), created: 0, onlyLease: true };
  const { left } = await on.run(leave, args, options);
  return left ? { ok: true } : notFound(id);
}

/**
 * Releases a lease after a failed request that might still have created it. The caller never got
 * the id, and cannot release the lease itself. Stops retrying after `ttlMs` or when the connection
 * closes.
 */
async function releaseOrphan(on: LockObject, id: string, ttlMs: number): Promise<void> {
  const clock = idle(on.layer.clock);
  const expired = new AbortController();
  const { signal, stop } = on.layer.anySignal([on.layer.closing, expired.signal]);
  const cancel = clock.after(ttlMs, () => expired.abort());
  await undoLateRequest({ clock, entropy: on.layer.entropy, signal }, () => releaseLease(on, id));
  cancel();
  stop();
}

/** The id often comes from a request, so it can be any text. */
function leaseKey(on: LockObject, id: string): string {
  return on.prefix + utf8(String(id));
}

function requireTtl(on: LockObject, ttlMs: number): void {
  if (typeof ttlMs === "number" && ttlMs > 0 && ttlMs <= TTL_MS_MAX) return;
  const remedy = `Give milliseconds above 0 and up to ${TTL_MS_MAX}.`;
  throw on.invalid(`ttlMs is ${formatValue(ttlMs)}`, remedy);
}

function notFound(id: string): Refused<"not-found"> {
  const why = `lease ${id} has expired, was released, or never existed`;
  return { ok: false, reason: "not-found", why };
}
