/**
 * The lock: one owner at a time, in the order in which they asked.
 *
 * Guarantee: as the backend's consistency; at most one owner whose token a guard accepts. A TTL lock alone cannot stop a
 * paused owner from writing late: give `token` to the resource and have it refuse lower ones.
 * Source: the etcd concurrency recipe; Burrows, Chubby (OSDI 2006) §2.4 for tokens.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/name.ts";
import type { Kind, Refused } from "../../kit/object.ts";
import { acquirable } from "../contention/acquire.ts";
import type { Acquirable, NotHeld } from "../contention/api.ts";
import { explain, type Explanation } from "../contention/explain.ts";
import { markRevoked } from "../contention/grant-procedures.ts";
import { HeldExclusive } from "../contention/held-exclusive.ts";
import {
  type LockObject,
  lockObject,
  refuseIfShared,
  requirePriority,
} from "../contention/lock-object.ts";
import { SingleTicket } from "../contention/ticket.ts";
import { type LockEvent, watch } from "../contention/watch.ts";
import {
  extendLease,
  type ExtendLeaseResult,
  lease,
  type LeaseOptions,
  type LockLease,
  releaseLease,
  type ReleaseLeaseResult,
} from "./lease.ts";

export const LOCK: Kind = {
  name: "lock",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

/**
 * How a claim is served, where age alone is not to decide. Each makes the object owned by grant while it is contended for:
 * one more key is written when it joins and when ownership passes on, and one more waiter wakes. Not with `etcdName`,
 * whose other users go by age alone; not beside a claim of `q.locks`.
 */
export interface LockClaim {
  /** Served before lower ones and after higher ones, among equals by age; default 0. It never takes from an owner. */
  readonly priority?: number | undefined;
  /** `revoke` aborts its signal with REVOKED; it owns until it releases. Costs one watch, and no grant. */
  readonly revocable?: boolean | undefined;
}

export interface LockOptions {
  /** Shown to whoever waits. */
  readonly label?: string | undefined;
  /**
   * Uses this prefix as it stands, to share a lock with etcd programs (`etcdctl lock NAME`): `true` takes the lock's
   * name. Nothing else may be stored below it.
   */
  readonly etcdName?: boolean | undefined;
}

export interface RevokeOptions extends CallOptions {
  /** Shown to the holder. */
  readonly reason: string;
}

/** The result of `revoke`. `ok: true` means that the holder was asked to release, not that it has released. */
export type Revoked =
  | { readonly ok: true; readonly holder: string }
  | (Refused<"free" | "not-revocable"> & { readonly holder: string | undefined });

export interface LockHandle extends Acquirable<HeldExclusive, LockClaim> {
  readonly name: string;
  /** Asks the owner to let go. It owns until it releases, and listens only if it acquired as `revocable`. */
  revoke(options: RevokeOptions): Promise<Revoked>;
  /** Holds for `ttlMs` without a session; `id` lets any process extend or release it. Answers why not if it is held. */
  lease(options: LeaseOptions): Promise<LockLease | NotHeld>;
  /** Moves a lease's end to `ttlMs` from now. Returns `not-found` if the lease has ended. */
  extendLease(id: string, ttlMs: number, options?: CallOptions): Promise<ExtendLeaseResult>;
  /** Releases a lease. Returns `not-found` if the lease has already ended. */
  releaseLease(id: string, options?: CallOptions): Promise<ReleaseLeaseResult>;
  /** Follows who joins and leaves. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Who holds, who waits and why. */
  explain(options?: CallOptions): Promise<Explanation>;
}

/**
 * The lock called `name`. No I/O; cheap enough to make per request. Throws INVALID for a name that cannot be, GUARANTEE
 * for a backend that is too weak.
 */
export function lock(on: OnCommitment, name: Name, options: LockOptions = {}): LockHandle {
  requireKnownOptions("lock", options, { label: true, etcdName: true });
  const { label, etcdName = false } = options;
  const object = lockObject(on, LOCK, name, { kind: "first" }, etcdName);
  return {
    name: object.name,
    ...acquirable<HeldExclusive, LockClaim>({
      on: object,
      claimOptions: { priority: true, revocable: true },
      parseClaim: ({ priority, revocable } = {}) => {
        requirePriority(object, priority);
        if (revocable) refuseIfShared(object, "revocable");
        return { label, priority, revocable };
      },
      newTicket: (attempt) => new SingleTicket(object, attempt),
      newHold: (acquired) => new HeldExclusive(object, acquired),
    }),
    revoke: (given) => revoke(object, given),
    lease: (given) => lease(object, label, given),
    extendLease: (id, ttlMs, given) => extendLease(object, id, ttlMs, given),
    releaseLease: (id, given) => releaseLease(object, id, given),
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}

async function revoke(on: LockObject, options: RevokeOptions): Promise<Revoked> {
  requireCallOptions(on.object, options, { reason: true });
  const { reason, signal, timeoutMs } = { ...options };
  if (typeof reason !== "string")
    throw on.invalid(`reason is ${String(reason)}`, "Give the reason as a string.");
  const { service, host } = on.layer.identity;
  const args = { prefix: on.prefix, reason, by: `${service}@${host}` };
  const { state, holder } = await on.run(markRevoked, args, { signal, timeoutMs });
  if (state === "asked") return { ok: true, holder: holder ?? "" };
  const why = state === "free" ? "the lock is free" : `${holder} did not acquire it as revocable`;
  return { ok: false, reason: state, why, holder };
}
