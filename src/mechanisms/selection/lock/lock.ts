/**
 * The lock: one owner at a time, in the order in which they asked.
 *
 * Guarantee: as the backend's consistency; at most one owner whose token a guard accepts. A TTL lock alone cannot stop a
 * paused owner from writing late: give `token` to the resource and have it refuse lower ones.
 * Source: the etcd concurrency recipe; Burrows, Chubby (OSDI 2006) §2.4 for tokens.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import type { Kind } from "../../kit/object.ts";
import type { Claim } from "../contention/acquire.ts";
import { acquireAs, acquireWaitingAs } from "../contention/acquire.ts";
import { requireTtl } from "../contention/arguments.ts";
import type { Contended } from "../contention/contended.ts";
import { contended } from "../contention/contended.ts";
import type { HeldExclusive } from "../contention/hand-over.ts";
import { alone } from "../contention/hand-over.ts";
import type { NotHeld } from "../contention/not-held.ts";
import { notHeld } from "../contention/not-held.ts";
import type { Revoked, RevokeOptions } from "../contention/revocation.ts";
import { revokeHolder } from "../contention/revocation.ts";
import type { Explanation } from "../contention/explain.ts";
import { explain } from "../contention/explain.ts";
import type { FencingToken } from "../contention/held.ts";
import { briefly, tellLate } from "../contention/retry-release.ts";
import { idle } from "../../../base/ports/clock.ts";
import { enter, extend, leave } from "../contention/procedures.ts";
import type { Acquirable } from "../contention/run.ts";
import { acquirable } from "../contention/run.ts";
import type { Transition } from "../contention/watch.ts";
import { transitions } from "../contention/watch.ts";
import { runProcedure } from "../../kit/object.ts";
import type { Name } from "../../kit/name.ts";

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

export interface LeaseOptions extends CallOptions {
  /** How long it is held, ms. Shorter frees sooner after a crash, longer needs fewer extensions. */
  readonly ttlMs: number;
}

/** The longest time between two attempts to let go of a lease that nobody knows, ms. */
const LET_GO_AGAIN_MS_MAX = 5_000;

const CLAIM = { priority: true, revocable: true };

/** A hold that outlives the process: it ends at `expiresAt` by the backend's clock, with nobody connected. */
export interface LockLease {
  readonly ok: true;
  readonly id: string;
  readonly token: FencingToken;
  /** Ms since 1970 by the backend's clock. */
  readonly expiresAt: number;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface LockHandle extends Acquirable<HeldExclusive, LockClaim> {
  readonly name: string;
  /** Asks the owner to let go. It owns until it releases, and listens only if it acquired as `revocable`. */
  revoke(options: RevokeOptions): Promise<Revoked>;
  /** Holds for `ttlMs` without a session; `id` lets any process extend or release it. Answers why not if it is held. */
  lease(options: LeaseOptions): Promise<LockLease | NotHeld>;
  /** Moves a lease's end to `ttlMs` from now. Throws EXPIRED (definite) if it has ended. */
  extendLease(
    id: string,
    ttlMs: number,
    options?: CallOptions,
  ): Promise<{ readonly expiresAt: number }>;
  /** Ends a lease; false if it had ended. */
  releaseLease(id: string, options?: CallOptions): Promise<boolean>;
  /** Follows who joins and leaves. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<Transition, void>;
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
  const object = contended(on, LOCK, name, { kind: "first" }, etcdName);
  const claim = (given: LockClaim = {}): Claim => {
    const { priority, revocable } = given;
    requireClaim(object.object, etcdName, given);
    return { label, priority, revocable };
  };
  return {
    name: object.name,
    ...acquirable<HeldExclusive, LockClaim>(object.object, CLAIM, {
      tryAcquire: async (given) => await acquireAs(alone, object, claim(given), given),
      acquire: async (given) => await acquireWaitingAs(alone, object, claim(given), given),
    }),
    revoke: (given) => revokeHolder(object, given),
    lease: (given) => lease(object, label, given),
    extendLease: async (id, ttlMs, given) => {
      requireTtl(object.object, ttlMs);
      return (await runProcedure(object, extend, { key: object.prefix + id, ttlMs }, given)).result;
    },
    releaseLease: async (id, given) =>
      (await runProcedure(object, leave, { key: object.prefix + id, created: 0 }, given)).result
        .left,
    watch: (given) => transitions(object, given),
    explain: (given) => explain(object, given),
  };
}

/** Throws INVALID for what no lock, or no lock that etcd programs share, can do. */
function requireClaim(object: string, etcdName: boolean, given: LockClaim): void {
  const { priority = 0, revocable = false } = given;
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object, what, remedy });
  if (!Number.isSafeInteger(priority))
    throw invalid(`priority is ${priority}`, "Give a whole number.");
  if (etcdName && (priority !== 0 || revocable)) {
    const what = "is shared with etcd programs, which go by age alone and do not listen";
    throw invalid(what, "Use no priority or revocable with etcdName.");
  }
}

async function lease(
  on: Contended,
  label: string | undefined,
  options: LeaseOptions,
): Promise<LockLease | NotHeld> {
  requireKnownOptions(on.object, options, { ttlMs: true, signal: true, timeoutMs: true });
  const { ttlMs, signal, timeoutMs } = options;
  requireTtl(on.object, ttlMs);
  const { layer, prefix, rule } = on;
  const id = id63(layer.entropy).toString(16);
  const key = (prefix + id) as Bytes;
  const record = { layout: 1 as const, ...layer.identity, label };
  const etcdName = on.shared;
  const args = { prefix, key, lease: "0", record, rule, queue: false, ttlMs, etcdName };
  const release = (): Promise<void> =>
    briefly(layer.clock, runProcedure(on, leave, { key, created: 0 }));
  const { result } = await runProcedure(on, enter, args, { signal, timeoutMs }).catch(
    (error: unknown) => {
      if (QuorateError.is(error) && error.outcome === "indefinite")
        void releaseLate(on, key, ttlMs);
      throw error;
    },
  );
  if (result.state !== "owns") return notHeld(on, result, "held");
  return {
    ok: true,
    id,
    token: (result.tokenBase + Number(result.created)) as FencingToken,
    expiresAt: result.expiresAt ?? 0,
    [Symbol.asyncDispose]: release,
  };
}

/** Nobody knows the id of a lease that may have begun, or may yet begin: it is let go of, unless it ends by itself before. */
async function releaseLate(on: Contended, key: Bytes, ttlMs: number): Promise<void> {
  const clock = idle(on.layer.clock);
  const ended = new AbortController();
  const following = on.layer.follow([on.layer.closing, ended.signal]);
  const cancel = clock.after(ttlMs, () => ended.abort());
  const { signal } = following;
  const teller = { clock, signal, delayMsMax: LET_GO_AGAIN_MS_MAX };
  await tellLate(teller, () => runProcedure(on, leave, { key, created: 0 }));
  cancel();
  following.stop();
}
