/**
 * Computes the earliest time at which each lease is allowed to expire, as seen by its client.
 *
 * Invariants:
 * - I1 A confirmed renewal took effect after it was sent. So the lease lasts at least its TTL from
 *   the send time, minus the history's clock margin.
 *
 * Source: Gray and Cheriton, "Leases" (SOSP 1989), §2; etcd's lessor.
 */
import type { AnswerOf } from "./history/calls.ts";
import type { History, Operation } from "./history/history.ts";

/** A grant or renewal that extended the lease's deadline. */
interface Renewal {
  readonly operation: Operation;
  /** The lease must not expire before this time, in ms. A revocation can still end it sooner. */
  readonly deadline: number;
}

interface Times {
  /** Sorted by invocation, and therefore also by deadline. */
  readonly renewals: Renewal[];
  /** The event index of the first revocation that may have taken effect. */
  revocable: number;
  grants: number;
}

export class LeaseTimes {
  readonly #leases = new Map<bigint, Times>();
  renewals = 0;

  constructor({ operations, header }: History) {
    for (const operation of operations) this.#add(operation, header.marginMs);
  }

  get count(): number {
    return this.#leases.size;
  }

  #add(operation: Operation, marginMs: number): void {
    const { call, outcome } = operation;
    if (call.kind === "leaseRevoke") {
      const times = this.#of(call.id);
      if (outcome.kind !== "definite")
        times.revocable = Math.min(times.revocable, operation.invoked);
    } else if (call.kind === "leaseGrant") {
      if (outcome.kind === "answer") {
        const { id, ttlMs } = outcome.answer as AnswerOf["leaseGrant"];
        this.#addRenewal(this.#of(id), operation, ttlMs - marginMs);
        this.#of(id).grants++;
      } else if (outcome.kind === "indefinite" && call.id !== 0n) this.#of(call.id).grants++;
    } else if (call.kind === "leaseKeepAlive" && outcome.kind === "answer") {
      const { ttlMs } = outcome.answer as AnswerOf["leaseKeepAlive"];
      if (ttlMs > 0) this.#addRenewal(this.#of(call.id), operation, ttlMs - marginMs);
    }
  }

  #of(id: bigint): Times {
    let times = this.#leases.get(id);
    if (times === undefined) {
      times = {
        renewals: [],
        revocable: Number.POSITIVE_INFINITY,
        grants: 0,
      };
      this.#leases.set(id, times);
    }
    return times;
  }

  #addRenewal(times: Times, operation: Operation, ttlMs: number): void {
    this.renewals++;
    const deadline = operation.invokedAt + ttlMs;
    const before = times.renewals.at(-1)?.deadline ?? Number.NEGATIVE_INFINITY;
    if (deadline > before) times.renewals.push({ operation, deadline });
  }

  /**
   * Returns the renewal that keeps the lease alive at event index `place` and time `at`. Returns
   * undefined if the lease may have ended.
   *
   * Renewals invoked after `place` are ignored. A grant with an unknown outcome may take effect
   * late, so a lease can be reported missing and then be renewed.
   */
  activeRenewal(id: bigint, place: number, at: number): Renewal | undefined {
    const times = this.#leases.get(id);
    if (times === undefined || times.revocable < place) return undefined;
    const last = times.renewals.findLast(({ operation }) => operation.invoked < place);
    return last !== undefined && at < last.deadline ? last : undefined;
  }

  /**
   * Reports whether `id` may have been granted more than once. If so, the id may be in use again
   * after its lease ended.
   */
  mayBeReused(id: bigint): boolean {
    return (this.#leases.get(id)?.grants ?? 0) !== 1;
  }
}
