/**
 * Finds candidate explanations for a gap, that is, a revision that no acknowledged write produced.
 * A candidate is an indefinite operation, a lease expiry, or a change outside the scope. A lease
 * revocation is also a candidate if it returned the gap's revision.
 *
 * Invariants:
 * - I1 A candidate agrees with all observations of the revision.
 * - I2 A candidate operation was invoked before any client saw this revision or a later one.
 * - I3 If `ReplayOptions.times` is set, no candidate expires a lease before its deadline.
 */
import type { TxnOperation } from "../../contract/requests.ts";
import type { KeyspaceCall } from "./history/calls.ts";
import type { History, Operation } from "./history/history.ts";
import { GuessIndex } from "./guess-index.ts";
import type { Evidence } from "./keyspace-evidence.ts";
import { evaluate } from "./keyspace-model.ts";
import { type RevisionOrder, firstSeenAt } from "./keyspace-order.ts";
import type { Change, KeyspaceState } from "./keyspace-state.ts";
import type { LeaseTimes } from "./lease-times.ts";

/** A possible cause of a revision that no acknowledged write produced. */
export interface Candidate {
  readonly changes: readonly Change[];
  readonly operation?: Operation | undefined;
  /** The lease that ended. */
  readonly lease?: bigint | undefined;
}

export interface ReplayOptions {
  readonly since: number;
  /** True if unrecorded clients might have written to keys outside the recorded ranges. */
  readonly others: boolean;
  readonly stepsMax: number;
  /**
   * The deadlines of the leases. If set, the replay assumes that no lease expires before its
   * deadline.
   */
  readonly times: LeaseTimes | undefined;
}

export const OUTSIDE: Candidate = { changes: [] };

export class Candidates {
  readonly #times: History["times"];
  readonly #order: RevisionOrder;
  readonly #evidence: Evidence;
  readonly #options: ReplayOptions;
  readonly #state: KeyspaceState;
  readonly #index: GuessIndex;
  /** The number of operations evaluated so far. */
  steps = 0;

  constructor(
    history: History,
    order: RevisionOrder,
    evidence: Evidence,
    options: ReplayOptions,
    state: KeyspaceState,
  ) {
    this.#times = history.times;
    this.#order = order;
    this.#evidence = evidence;
    this.#options = options;
    this.#state = state;
    this.#index = new GuessIndex(order.guesses);
  }

  /**
   * Returns the possible causes of `revision`, given the state replayed so far. Skips the
   * operations in `used`.
   */
  of(revision: number, used: ReadonlySet<Operation>): readonly Candidate[] {
    const found: Candidate[] = [...this.#revokesAt(revision)];
    const [seen] = this.#evidence.at(revision) ?? [];
    if (this.#options.others && seen === undefined) found.push(OUTSIDE);
    const firstSeen = firstSeenAt(this.#order.reported, revision);
    for (const operation of this.#index.candidatesFor(seen)) {
      const floor = this.#order.floors[operation.index] ?? 0;
      const late = operation.invoked >= firstSeen || floor >= revision;
      if (late || used.has(operation)) continue;
      this.steps++;
      const changes = this.#changesOf(operation.call as KeyspaceCall, revision);
      if (this.#fits(revision, changes)) found.push({ changes, operation });
    }
    for (const lease of this.#leases(revision)) {
      const changes = this.#endOf(lease);
      const at = this.#times[firstSeen] ?? Number.POSITIVE_INFINITY;
      const early = this.#options.times?.activeRenewal(lease, firstSeen, at) !== undefined;
      if (!early && this.#fits(revision, changes)) found.push({ changes, lease });
    }
    return found;
  }

  /**
   * Returns the leases whose expiry could have produced `revision`. If a key was seen to be deleted
   * at that revision, returns that key's lease. If no change was seen, returns all leases that have
   * keys.
   */
  #leases(revision: number): readonly bigint[] {
    const [seen] = this.#evidence.at(revision) ?? [];
    if (seen === undefined) return this.#state.leases();
    const lease = seen[1] === undefined ? (this.#state.get(seen[0])?.lease ?? 0n) : 0n;
    return lease === 0n ? [] : [lease];
  }

  /**
   * Returns the lease revocations that may have produced `revision`. A revocation that returned
   * this revision either produced it or had no keys to delete.
   */
  #revokesAt(revision: number): readonly Candidate[] {
    return (this.#order.revokes.get(revision) ?? []).flatMap((operation) => {
      const changes = this.#endOf((operation.call as { readonly id: bigint }).id);
      return this.#fits(revision, changes) ? [{ changes }] : [];
    });
  }

  #fits(revision: number, changes: readonly Change[]): boolean {
    return changes.length > 0 && this.#evidence.agrees(revision, changes);
  }

  #endOf(lease: bigint): readonly Change[] {
    return this.#state.attached(lease).map((key) => ({ key, kv: undefined }));
  }

  #changesOf(call: KeyspaceCall, revision: number): readonly Change[] {
    if (call.kind === "leaseRevoke") return this.#endOf(call.id);
    return evaluate(this.#state, call as TxnOperation, revision).changes;
  }
}
