/**
 * The read/write lock: many readers or one writer, in arrival order. A reader waits for older
 * writers, and a writer waits for all older contenders. So neither can starve.
 *
 * Source: phase fairness in Brandenburg and Anderson, "Reader-Writer Synchronization for
 * Shared-Memory Multiprocessor Real-Time Systems" (ECRTS 2009). Here, create revisions order the
 * phases.
 */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Name } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import { Held } from "../../kit/holds/session-hold.ts";
import { requireSlowMs } from "../../kit/methods/slowness.ts";
import { acquirable } from "../contention/acquire.ts";
import type { Acquirable, ContenderOptions } from "../contention/api.ts";
import { explain, type LockExplanation } from "../contention/explain.ts";
import { type Leasable, leasable } from "../contention/lease.ts";
import { lockObject } from "../contention/lock-object.ts";
import type { Claim } from "../contention/ticket.ts";
import { type LockEvent, watch } from "../contention/watch.ts";

export const RWLOCK: Kind = {
  name: "rwlock",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface RwLockOptions extends ContenderOptions {}

export interface RwLockClaim {
  /** `"read"` shares the lock with other readers. `"write"` is exclusive. Default: `"write"`. */
  readonly mode?: "read" | "write" | undefined;
}

export interface RwLockHandle extends Acquirable<Held, RwLockClaim>, Leasable<RwLockClaim> {
  readonly name: string;
  /** Yields the current holders and waiters, then each join, change and departure. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Returns the holders and the waiters. Cost: one round trip. */
  explain(options?: CallOptions): Promise<LockExplanation>;
}

/**
 * Returns a handle for the read/write lock `name`, without I/O. Throws INVALID for an invalid name,
 * and GUARANTEE if the backend lacks a required guarantee.
 */
export function rwlock(on: OnCommitment, name: Name, options: RwLockOptions = {}): RwLockHandle {
  requireKnownOptions("rwlock", options, { label: true, slowMs: true });
  const object = lockObject(on, RWLOCK, name, { kind: "phase" });
  const { label, slowMs } = options;
  const parseClaim = ({ mode = "write" }: RwLockClaim = {}): Claim => {
    if (mode === "read" || mode === "write") return { label, slowMs, mode };
    throw object.invalidValue("mode", mode, 'Give "read" or "write".');
  };
  requireSlowMs(object.object, slowMs);
  return {
    name: object.name,
    ...acquirable<Held, RwLockClaim>({
      on: object,
      claimOptions: { mode: true },
      parseClaim,
      newHold: (acquired) => new Held(acquired),
    }),
    ...leasable<RwLockClaim>(object, { mode: true }, parseClaim),
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}
