/**
 * The semaphore: holders share a fixed number of permits. Waiters are admitted strictly in arrival
 * order, so small requests cannot starve a large request.
 *
 * Cost: the same as a lock, except that a release wakes every connection that has a waiter.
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

export const SEMAPHORE: Kind = {
  name: "semaphore",
  requires: { consistency: "linearizable", fencing: "monotonic" },
};

export interface SemaphoreOptions extends ContenderOptions {
  /**
   * The total number of permits. The number from the latest call applies to all processes, so a
   * deployment can change it. Current holders keep their permits if it is lowered. Changing it
   * while the semaphore is in use costs two more round trips.
   */
  readonly permits: number;
}

export interface Weighted {
  /** The number of permits to acquire. Default: 1. */
  readonly weight?: number | undefined;
}

/** Acquiring throws INVALID if `weight` exceeds the number of permits. */
export interface SemaphoreHandle extends Acquirable<Held, Weighted>, Leasable<Weighted> {
  readonly name: string;
  /** Yields the current holders and waiters, then each join, change and departure. */
  watch(options?: { readonly signal?: AbortSignal | undefined }): AsyncGenerator<LockEvent, void>;
  /** Returns the holders, the waiters and the number of permits. Cost: one round trip. */
  explain(options?: CallOptions): Promise<LockExplanation>;
}

/**
 * Returns a handle for the semaphore `name`, without I/O. Throws INVALID for an invalid name or if
 * `permits` is not a positive integer. Throws GUARANTEE if the backend lacks a required guarantee.
 */
export function semaphore(
  on: OnCommitment,
  name: Name,
  options: SemaphoreOptions,
): SemaphoreHandle {
  requireKnownOptions("semaphore", options, { permits: true, label: true, slowMs: true });
  const { permits, label, slowMs } = options;
  const object = lockObject(on, SEMAPHORE, name, { kind: "permits", permits });
  object.requireCount("permits", permits);
  const parseClaim = ({ weight = 1 }: Weighted = {}): Claim => {
    if (Number.isSafeInteger(weight) && weight >= 1 && weight <= permits)
      return { label, slowMs, weight };
    throw object.invalid(`weight is ${weight}`, `Give a whole number from 1 to ${permits}.`);
  };
  requireSlowMs(object.object, slowMs);
  return {
    name: object.name,
    ...acquirable<Held, Weighted>({
      on: object,
      claimOptions: { weight: true },
      parseClaim,
      newHold: (acquired) => new Held(acquired),
    }),
    ...leasable<Weighted>(object, { weight: true }, parseClaim),
    watch: (given) => watch(object, given),
    explain: (given) => explain(object, given),
  };
}
