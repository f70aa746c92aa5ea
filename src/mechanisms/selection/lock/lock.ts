/**
 * The lock: one holder at a time, in arrival order.
 *
 * Each caller writes a key under the lock's prefix, attached to its session. The oldest key holds
 * the lock, and each waiter watches for older keys to go. `contention/acquire.ts` has the
 * client's steps: join, wait, hold, release. `contention/procedures.ts` has the backend's steps.
 *
 * Guarantee: at most one holder, at the backend's consistency level. No lock with a TTL can stop a
 * paused holder from writing late. Pass `token` to the resource, and have the resource reject lower
 * tokens.
 *
 * Source: the etcd concurrency recipe; Burrows, Chubby (OSDI 2006) §2.4 for tokens.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { formatDuration } from "../../kit/methods/explanation.ts";
import type { Name } from "../../kit/values/name.ts";
import type { Kind, Refused } from "../../kit/object/object.ts";
import { requireSlowMs } from "../../kit/methods/slowness.ts";
import { acquirable } from "../contention/acquire.ts";
import type { Acquirable, ContenderOptions } from "../contention/api.ts";
import { explain, type LockExplanation } from "../contention/explain.ts";
import { HeldExclusive } from "../contention/held-exclusive.ts";
import { type Leasable, leasable } from "../contention/lease.ts";
import { type LockObject, lockObject, refuseIfShared } from "../contention/lock-object.ts";
import { type LockEvent, watch } from "../contention/watch.ts";
import { markRevoked } from "./procedures.ts";

export const LOCK: Kind = {
  name: "lock",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

/** The lock's own options for acquiring. */
export interface LockClaim {
  /**
   * Lets `revoke()` abort the holder's signal with REVOKED. The holder keeps the lock until it
   * releases. Cannot be combined with `etcdName`. Cost: one watch.
   */
  readonly revocable?: boolean | undefined;
}

export interface LockOptions extends ContenderOptions {
  /**
   * Uses the name as the key prefix, to share the lock with etcd programs (`etcdctl lock NAME`).
   * Store nothing else under that prefix.
   */
  readonly etcdName?: boolean | undefined;
}

export interface RevokeOptions extends CallOptions {
  /** Shown to the holder. */
  readonly reason: string;
  /** Asks only the holder with this fencing token. Another holder gives "changed". Default: any holder. */
  readonly ifToken?: number | undefined;
}

/**
 * The result of `revoke`. `ok: true` means that the holder was asked to release, not that it has
 * released.
 */
export type Revoked =
  | { readonly ok: true; readonly holder: string }
  | (Refused<"free" | "not-revocable" | "changed"> & { readonly holder: string | undefined });

export interface LockHandle extends Acquirable<HeldExclusive, LockClaim>, Leasable {
  readonly name: string;
  /** Asks the holder to release the lock. Works only if the holder acquired with `revocable`. */
  revoke(options: RevokeOptions): Promise<Revoked>;
  /** Yields the current holder and waiters, then each join, change and departure. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Returns the holder and the waiters. Cost: one round trip. */
  explain(options?: CallOptions): Promise<LockExplanation>;
}

/**
 * Returns a handle for the lock `name`. It does no I/O and is cheap enough to call per request.
 * Throws INVALID for an invalid name, and GUARANTEE if the backend lacks a required guarantee.
 */
export function lock(on: OnCommitment, name: Name, options: LockOptions = {}): LockHandle {
  requireKnownOptions("lock", options, { label: true, slowMs: true, etcdName: true });
  const { label, slowMs, etcdName = false } = options;
  const object = lockObject(on, LOCK, name, { kind: "first" }, etcdName);
  requireSlowMs(object.object, slowMs);
  return {
    name: object.name,
    ...acquirable<HeldExclusive, LockClaim>({
      on: object,
      claimOptions: { revocable: true },
      parseClaim: ({ revocable } = {}) => {
        if (revocable) refuseIfShared(object, "revocable");
        return { label, slowMs, revocable };
      },
      newHold: (acquired) => new HeldExclusive(object, acquired),
    }),
    ...leasable(object, {}, () => ({ label, slowMs })),
    revoke: (given) => revoke(object, given),
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}

async function revoke(on: LockObject, options: RevokeOptions): Promise<Revoked> {
  requireCallOptions(on.object, options, { reason: true, ifToken: true });
  const { reason, ifToken, signal, timeoutMs } = { ...options };
  if (typeof reason !== "string")
    throw on.invalid(`reason is ${String(reason)}`, "Give the reason as a string.");
  if (ifToken !== undefined && !(Number.isSafeInteger(ifToken) && ifToken >= 0))
    throw on.invalidValue("ifToken", ifToken, "Give the holder's token, which explain shows.");
  const { service, host } = on.layer.identity;
  const args = {
    prefix: on.prefix,
    reason,
    ifToken,
    etcdName: on.etcdName,
    by: `${service}@${host}`,
  };
  const { state, holder, leftMs, others } = await on.run(markRevoked, args, { signal, timeoutMs });
  if (state === "asked") return { ok: true, holder: holder ?? "" };
  if (state === "changed")
    return { ok: false, reason: state, why: `${holder} holds it now, with another token`, holder };
  const remedy =
    leftMs === undefined
      ? "restart that process, and the lock is free when its session ends"
      : `its lease ends in ${formatDuration(leftMs)}; stop that process if it keeps extending it`;
  const why =
    state === "free" ? "the lock is free" : `${holder} did not acquire it as revocable: ${remedy}`;
  return { ok: false, reason: state, why: why + (others ?? ""), holder };
}
