/**
 * Replays a keyspace history in revision order and searches for an explanation of each gap.
 *
 * A gap is a revision that no acknowledged write produced. Its cause is an indefinite operation,
 * the end of a lease, or a change outside the declared scope. The replay tries the candidates in
 * turn, and the evidence usually leaves only a few. On a contradiction, it backtracks to the latest
 * guess that could affect the keys involved.
 *
 * Invariants:
 * - I1 An operation explains at most one revision.
 * - I2 An operation never explains a revision that a client saw before the operation was invoked.
 * - I3 Every result is compared with the model's result at that revision.
 * - I4 The number of steps is limited. Beyond the limit the result is unknown.
 */
import type { TxnOperation } from "../../contract/requests.ts";
import type { KeyspaceCall } from "./history/calls.ts";
import type { History, Operation } from "./history/history.ts";
import { firstDifference, formatValue } from "./difference.ts";
import { KeyGroups } from "./key-groups.ts";
import { type Candidate, Candidates, OUTSIDE, type ReplayOptions } from "./keyspace-candidates.ts";
import type { Evidence } from "./keyspace-evidence.ts";
import { evaluate, evaluateAt } from "./keyspace-model.ts";
import { type RevisionOrder, firstSeenAt } from "./keyspace-order.ts";
import { type Change, KeyspaceState } from "./keyspace-state.ts";
import { formatOperation, type Violation } from "./verdict.ts";

interface Guess {
  readonly slot: number;
  readonly candidates: readonly Candidate[];
  taken: number;
  /**
   * The groups of keys on which the replay failed after making this guess. Undefined means all
   * keys.
   */
  groups: Set<unknown> | undefined;
}
interface Contradiction {
  readonly violation: Violation;
  readonly revision: number;
  readonly groups: ReadonlySet<unknown> | undefined;
}

/** A lease expiry that the replay inferred. */
export interface LeaseEnd {
  readonly lease: bigint;
  readonly revision: number;
  readonly keys: number;
}
export interface Replay {
  readonly result: "valid" | "invalid" | "unknown";
  readonly state: KeyspaceState;
  readonly ends: readonly LeaseEnd[];
  /** The number of revisions attributed to operations whose outcome was unknown. */
  readonly guessed: number;
  readonly steps: number;
  readonly violation?: Violation | undefined;
}

export class Replayer {
  readonly #history: History;
  readonly #order: RevisionOrder;
  readonly #evidence: Evidence;
  readonly #options: ReplayOptions;
  readonly #groups: KeyGroups;
  readonly #candidates: Candidates;
  readonly #state = new KeyspaceState();
  readonly #used = new Set<Operation>();
  readonly #guesses: Guess[] = [];
  readonly #ended = new Map<bigint, number>();
  readonly #slots: readonly number[];
  #read = 0;
  #steps = 0;
  #furthest: Contradiction | undefined;

  constructor(history: History, order: RevisionOrder, evidence: Evidence, options: ReplayOptions) {
    this.#history = history;
    this.#order = order;
    this.#evidence = evidence;
    this.#options = options;
    this.#groups = new KeyGroups(order.guesses.map(({ call }) => call as KeyspaceCall));
    this.#candidates = new Candidates(history, order, evidence, options, this.#state);
    this.#slots = this.#revisions();
  }

  /**
   * Returns the revisions to replay in ascending order: all observed revisions and the gaps between
   * them.
   */
  #revisions(): readonly number[] {
    const { since, others } = this.#options;
    const marks = new Set<number>([since, ...this.#order.writers.keys()]);
    for (const { revision } of this.#order.reads) marks.add(revision);
    for (const revision of this.#order.revokes.keys()) marks.add(revision);
    for (const revision of this.#order.reported.revisions) marks.add(revision);
    for (const revision of this.#evidence.revisions()) marks.add(revision);
    const sorted = Float64Array.from(marks).sort();
    const slots: number[] = [];
    // A gap between two observed revisions can be huge. The recorded operations and lease expiries
    // can explain only a limited number of revisions, so replay no more than that number.
    const { operations } = this.#history;
    const leases = operations.filter(({ call }) => call.kind === "leaseGrant").length;
    const guesses = this.#order.guesses.length + leases;
    const most = others ? guesses : guesses + operations.length + 1;
    for (const revision of sorted) {
      const before = slots.at(-1) ?? revision - 1;
      const run = Math.min(revision - before - 1, most);
      for (let each = 1; each <= run; each++) slots.push(before + each);
      slots.push(revision);
    }
    return slots;
  }

  run(): Replay {
    let at = 0;
    let result: Replay["result"] = "valid";
    while (at < this.#slots.length) {
      const found = this.#replaySlot(at);
      if (found === undefined) {
        at++;
        continue;
      }
      if (this.#furthest === undefined || found.revision > this.#furthest.revision)
        this.#furthest = found;
      const back = this.#backtrack(found);
      if (back === undefined || this.#totalSteps > this.#options.stepsMax) {
        result = back === undefined ? "invalid" : "unknown";
        break;
      }
      at = back;
    }
    const violation = result === "valid" ? undefined : this.#furthest?.violation;
    return {
      result,
      violation,
      state: this.#state,
      ends: this.#ends(),
      guessed: this.#used.size,
      steps: this.#totalSteps,
    };
  }

  get #totalSteps(): number {
    return this.#steps + this.#candidates.steps;
  }

  #ends(): readonly LeaseEnd[] {
    return this.#guesses.flatMap(({ slot, candidates, taken }) => {
      const candidate = candidates[taken];
      const revision = this.#slots[slot] as number;
      return candidate?.lease === undefined
        ? []
        : [{ lease: candidate.lease, revision, keys: candidate.changes.length }];
    });
  }

  /** Replays one revision. Returns the first conflict with the recorded history, if any. */
  #replaySlot(at: number): Contradiction | undefined {
    this.#steps++;
    const revision = this.#slots[at] as number;
    const writer = this.#order.writers.get(revision);
    const found =
      writer === undefined ? this.#fillGap(at, revision) : this.#applyWrite(writer, revision);
    return (
      found ??
      this.#checkWatchEvents(revision) ??
      this.#checkRevocations(revision) ??
      this.#checkReads(revision)
    );
  }

  /**
   * Checks the replayed state against the watch events at `revision`, including their previous
   * values.
   */
  #checkWatchEvents(revision: number): Contradiction | undefined {
    for (const { kind, kv, prevKv } of this.#evidence.watchEventsAt(revision)) {
      const { key } = kv;
      const after = firstDifference(
        kind === "put" ? kv : undefined,
        this.#state.get(key, revision),
      );
      const before = prevKv && firstDifference(prevKv, this.#state.get(key, revision - 1));
      const wrong = after ?? before;
      if (wrong === undefined) continue;
      const what = `the watch event for ${formatValue(key)} at revision ${revision} contradicts the writes: ${wrong}`;
      const found = this.#contradiction("HIST-GAP", what, revision, undefined);
      return { ...found, groups: this.#groups.of({ kind: "deleteRange", key }) };
    }
    return undefined;
  }

  #applyWrite(writer: Operation, revision: number): Contradiction | undefined {
    if (revision <= this.#options.since) return this.#writeBeforeStart(revision, writer);
    const call = writer.call as TxnOperation;
    const { response, changes } = evaluate(this.#state, call, revision);
    const wrong =
      this.#compare(writer, response, revision) ?? this.#checkLeaseAlive(writer, changes, revision);
    this.#state.apply(revision, changes);
    return wrong;
  }

  #writeBeforeStart(revision: number, operation: Operation): Contradiction {
    const what = `${formatOperation(operation)} wrote at revision ${revision}, which is not after the start of the history`;
    return this.#contradiction("HIST-WRITE", what, revision, operation);
  }

  /** Checks that no key is attached to a lease that has ended. */
  #checkLeaseAlive(
    writer: Operation,
    changes: readonly Change[],
    revision: number,
  ): Contradiction | undefined {
    for (const { kv } of changes) {
      const lease = kv?.lease ?? 0n;
      const end = this.#ended.get(lease) ?? Number.POSITIVE_INFINITY;
      if (lease === 0n || end >= revision || this.#options.times?.mayBeReused(lease) === true)
        continue;
      const what = `${formatOperation(writer)} attached a key to lease ${formatValue(lease)}, which had ended at revision ${end}`;
      return this.#contradiction("HIST-LEASE-DEAD", what, revision, writer);
    }
    return undefined;
  }

  #compare(operation: Operation, wanted: object, revision: number): Contradiction | undefined {
    const { answer } = operation.outcome as { readonly answer: object };
    const wrong = firstDifference(answer, wanted);
    if (wrong === undefined) return undefined;
    const what = `${formatOperation(operation)} returned an impossible result at revision ${revision}: ${wrong}`;
    const rule = this.#order.writers.get(revision) === operation ? "HIST-WRITE" : "HIST-READ";
    return this.#contradiction(rule, what, revision, operation);
  }

  #contradiction(
    rule: string,
    what: string,
    revision: number,
    operation: Operation | undefined,
  ): Contradiction {
    const place =
      operation === undefined || !Number.isFinite(operation.returned)
        ? Math.min(
            firstSeenAt(this.#order.reported, revision),
            Math.max(0, this.#history.events - 1),
          )
        : operation.returned;
    const neighbours = [revision - 1, revision, revision + 1].flatMap(
      (each) => this.#order.writers.get(each)?.id ?? [],
    );
    const operations = [
      ...new Set([...(operation === undefined ? [] : [operation.id]), ...neighbours]),
    ];
    const groups =
      operation === undefined ? undefined : this.#groups.of(operation.call as KeyspaceCall);
    return { violation: { rule, what, place, operations }, revision, groups };
  }

  /**
   * Checks the reads at `revision`. Reads are sorted by revision, so backtracking only has to reset
   * an index.
   */
  #checkReads(revision: number): Contradiction | undefined {
    const { reads } = this.#order;
    this.#read = firstRead(reads, revision, this.#read);
    for (; reads[this.#read]?.revision === revision; this.#read++) {
      const operation = (reads[this.#read] as (typeof reads)[number]).operation;
      this.#steps++;
      const wanted = evaluateAt(this.#state, operation.call as TxnOperation, revision);
      const wrong = this.#compare(operation, wanted.response, revision);
      if (wrong !== undefined) return wrong;
    }
    return undefined;
  }

  /** Checks that the leases revoked at `revision` have no keys left. */
  #checkRevocations(revision: number): Contradiction | undefined {
    for (const operation of this.#order.revokes.get(revision) ?? []) {
      const { id } = operation.call as { readonly id: bigint };
      this.#ended.set(id, revision);
      const left = this.#state.attached(id);
      if (left.length === 0) continue;
      const what = `${formatOperation(operation)} left ${formatValue(left[0])} attached to lease ${formatValue(id)} at revision ${revision}`;
      return this.#contradiction("HIST-LEASE-ATOMIC", what, revision, operation);
    }
    return undefined;
  }

  /**
   * Replays a revision that no acknowledged write produced, by applying one of its possible causes.
   * Backtracking tries the others.
   */
  #fillGap(at: number, revision: number): Contradiction | undefined {
    if (revision <= this.#options.since) return undefined;
    let guess = this.#guesses.at(-1);
    if (guess?.slot !== at) {
      guess = {
        slot: at,
        candidates: this.#candidates.of(revision, this.#used),
        taken: 0,
        groups: new Set(),
      };
      this.#guesses.push(guess);
    }
    const candidate = guess.candidates[guess.taken];
    if (candidate === undefined) return this.#unexplained(revision);
    if (candidate.operation !== undefined) this.#used.add(candidate.operation);
    if (candidate.lease !== undefined) this.#ended.set(candidate.lease, revision);
    if (candidate.changes.length > 0) this.#state.apply(revision, candidate.changes);
    return undefined;
  }

  #unexplained(revision: number): Contradiction {
    const [seen] = this.#evidence.at(revision) ?? [];
    if (seen === undefined) {
      const what = `no operation can have produced revision ${revision}, and no client saw its changes`;
      return this.#contradiction("HIST-GAP", what, revision, undefined);
    }
    const [key, kv] = seen;
    const lease = kv === undefined ? (this.#state.get(key)?.lease ?? 0n) : 0n;
    const left = this.#state
      .attached(lease)
      .find((each) => !this.#evidence.at(revision)?.has(each));
    const split = lease !== 0n && left !== undefined;
    const what = split
      ? `revision ${revision} deleted ${formatValue(key)} but not ${formatValue(left)}, although both belong to lease ${formatValue(lease)}`
      : `no operation can have produced revision ${revision}, which ${kv === undefined ? "deleted" : "wrote"} ${formatValue(key)}`;
    const rule = split ? "HIST-LEASE-ATOMIC" : "HIST-GAP";
    const found = this.#contradiction(rule, what, revision, undefined);
    return { ...found, groups: this.#groups.of({ kind: "deleteRange", key }) };
  }

  /**
   * Rolls the replay back to the latest choice that could have caused the contradiction. Skips
   * choices that have no untried alternative. Returns the index in `#slots` to resume from, or
   * undefined if there is no such choice.
   */
  #backtrack({ groups }: Contradiction): number | undefined {
    let concerned = groups === undefined ? undefined : new Set(groups);
    for (let guess = this.#guesses.at(-1); guess !== undefined; guess = this.#guesses.at(-1)) {
      const revision = this.#slots[guess.slot] as number;
      this.#state.rollBack(revision);
      this.#undoGuess(guess, revision);
      if (this.#concerns(guess, concerned)) {
        guess.groups = union(guess.groups, concerned);
        guess.taken++;
        if (guess.taken < guess.candidates.length) return guess.slot;
        concerned = this.#allGroups(guess, guess.groups);
      }
      this.#guesses.pop();
    }
    return undefined;
  }

  #undoGuess(guess: Guess, revision: number): void {
    const { operation } = guess.candidates[guess.taken] ?? OUTSIDE;
    if (operation !== undefined) this.#used.delete(operation);
    for (const [lease, end] of this.#ended) if (end >= revision) this.#ended.delete(lease);
    this.#read = 0;
  }

  #concerns(guess: Guess, groups: ReadonlySet<unknown> | undefined): boolean {
    if (groups === undefined) return true;
    return guess.candidates.some((candidate) => {
      const own = this.#groupsOf(candidate);
      return own === undefined || [...own].some((group) => groups.has(group));
    });
  }

  /**
   * Returns `groups` plus the key groups that any of `guess.candidates` affects. Called after all
   * those candidates have failed.
   */
  #allGroups(guess: Guess, groups: Set<unknown> | undefined): Set<unknown> | undefined {
    let out = groups;
    for (const candidate of guess.candidates) out = union(out, this.#groupsOf(candidate));
    return out;
  }

  /** Returns the key groups that a candidate affects. The end of a lease may affect any key. */
  #groupsOf({ operation, changes }: Candidate): ReadonlySet<unknown> | undefined {
    if (operation !== undefined) return this.#groups.of(operation.call as KeyspaceCall);
    return changes.length === 0 ? new Set() : undefined;
  }
}

function union(
  a: Set<unknown> | undefined,
  b: ReadonlySet<unknown> | undefined,
): Set<unknown> | undefined {
  return a === undefined || b === undefined ? undefined : new Set([...a, ...b]);
}

/**
 * Returns the index of the first read at or after `revision`. Tries the hint `from` before a binary
 * search.
 */
function firstRead(reads: RevisionOrder["reads"], revision: number, from: number): number {
  if (
    (reads[from - 1]?.revision ?? -1) < revision &&
    (reads[from]?.revision ?? revision) >= revision
  )
    return from;
  let low = 0;
  let high = reads.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((reads[middle]?.revision ?? 0) < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}
