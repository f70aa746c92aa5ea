/**
 * Collects evidence from reads and watches about revisions that no acknowledged write produced.
 *
 * Invariants:
 * - I1 A key did not change between its `modRevision` and the revision at which it was read.
 * - I2 If watches are trusted, a watched key changed at a revision if and only if the watch
 *   reported the change.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { WatchEvent } from "../../contract/keyspace.ts";
import type { KeyValue, TxnOperation, TxnOperationResponse } from "../../contract/requests.ts";
import type { AnswerOf, KeyspaceCall } from "./history/calls.ts";
import type { History, WatchStream } from "./history/history.ts";
import { firstDifference } from "./difference.ts";
import { type Change, covers } from "./keyspace-state.ts";
import { type RevisionOrder, INITIAL_REVISION } from "./keyspace-order.ts";

/** The range of revisions for which a watch claims to have delivered every change. */
interface Coverage {
  readonly requested: WatchStream["requested"];
  readonly from: number;
  readonly to: number;
}

/** The observed versions of one key. */
interface Sightings {
  /** Maps a version's `modRevision` to the highest revision at which that version was seen. */
  readonly until: Map<number, number>;
  /** The keys of `until` in ascending order. Computed on first use. */
  mods: Float64Array | undefined;
}

/**
 * Reports whether every revision was produced by an acknowledged write. If so, no changes need to
 * be inferred from reads and watches.
 */
function hasNoGaps({ header }: History, { writers, reported, violations }: RevisionOrder): boolean {
  const last = reported.revisions.at(-1) ?? 0;
  return violations.length === 0 && writers.size >= last - (header.since ?? INITIAL_REVISION);
}

export class Evidence {
  readonly #seen = new Map<number, Map<Bytes, KeyValue | undefined>>();
  readonly #sightings = new Map<Bytes, Sightings>();
  readonly #coverage: Coverage[] = [];
  readonly #watchEvents = new Map<number, WatchEvent[]>();
  readonly #writers: RevisionOrder["writers"];

  constructor(history: History, order: RevisionOrder, trustsWatches: boolean) {
    this.#writers = order.writers;
    if (hasNoGaps(history, order)) return;
    for (const { operation } of order.reads) this.#addOperation(operation.call, operation.outcome);
    for (const operation of order.writers.values())
      this.#addOperation(operation.call, operation.outcome);
    const guesses = order.guesses.length > 0;
    if (trustsWatches) for (const watch of history.watches) this.#addWatch(watch, guesses);
  }

  #addOperation(call: unknown, outcome: unknown): void {
    const { answer } = outcome as { readonly answer: TxnOperationResponse };
    this.#addResult(call as KeyspaceCall, answer, answer.revision);
  }

  #addResult(call: KeyspaceCall, answer: object, revision: number): void {
    if (call.kind === "range") {
      const past = call.revision ?? 0;
      for (const kv of (answer as AnswerOf["range"]).kvs)
        this.#addSighting(kv, past > 0 ? past : revision, call.keysOnly !== true);
    } else if (call.kind === "put") {
      const { prevKv } = answer as AnswerOf["put"];
      if (prevKv !== undefined) this.#addSighting(prevKv, revision - 1, true);
    } else if (call.kind === "deleteRange")
      for (const kv of (answer as AnswerOf["deleteRange"]).prevKvs)
        this.#addSighting(kv, revision - 1, true);
    else if (call.kind === "txn") {
      const { succeeded, responses } = answer as AnswerOf["txn"];
      const taken: readonly TxnOperation[] = succeeded ? call.success : call.failure;
      for (const [at, response] of responses.entries()) {
        const operation = taken[at];
        // Skip a response whose kind differs from its operation's. keyspace-replay.ts reports that
        // mismatch.
        if (operation?.kind === response.kind) this.#addResult(operation, response, revision - 1);
      }
    }
  }

  #addSighting(kv: KeyValue, revision: number, hasValue: boolean): void {
    let sightings = this.#sightings.get(kv.key);
    if (sightings === undefined)
      this.#sightings.set(kv.key, (sightings = { until: new Map(), mods: undefined }));
    const before = sightings.until.get(kv.modRevision) ?? 0;
    sightings.until.set(kv.modRevision, Math.max(before, revision));
    if (hasValue) this.#addChange(kv.modRevision, kv.key, kv);
  }

  #addChange(revision: number, key: Bytes, kv: KeyValue | undefined): void {
    if (this.#writers.has(revision)) return;
    let keys = this.#seen.get(revision);
    if (keys === undefined) this.#seen.set(revision, (keys = new Map()));
    if (!keys.has(key)) keys.set(key, kv);
  }

  /**
   * Records the changes that a watch reported. If some writes have an unknown outcome, also keeps
   * the full events. They help to decide which of those writes took effect.
   */
  #addWatch({ requested, confirmed, batches }: WatchStream, guesses: boolean): void {
    let to = 0;
    for (const { revision, partial, events } of batches) {
      for (const event of events) {
        const { kind, kv, prevKv } = event;
        this.#addChange(kv.modRevision, kv.key, kind === "put" ? kv : undefined);
        if (!guesses) continue;
        if (kind === "put") this.#addSighting(kv, kv.modRevision, false);
        if (prevKv !== undefined) this.#addSighting(prevKv, kv.modRevision - 1, true);
        const others = this.#watchEvents.get(kv.modRevision);
        if (others === undefined) this.#watchEvents.set(kv.modRevision, [event]);
        else others.push(event);
      }
      if (partial !== true) to = Math.max(to, revision);
    }
    const from = requested.from ?? (confirmed === undefined ? to + 1 : confirmed.revision + 1);
    if (to >= from) this.#coverage.push({ requested, from, to });
  }

  /** Returns the revisions at which a change was observed. */
  revisions(): Iterable<number> {
    return this.#seen.keys();
  }

  /** Returns the changes observed at `revision`. */
  at(revision: number): ReadonlyMap<Bytes, KeyValue | undefined> | undefined {
    return this.#seen.get(revision);
  }

  /**
   * Returns the watch events at `revision`. The list is empty if all writes have a known outcome,
   * because events are then not kept.
   */
  watchEventsAt(revision: number): readonly WatchEvent[] {
    return this.#watchEvents.get(revision) ?? [];
  }

  /** Reports whether `changes` agree with what reads and watches observed about `revision`. */
  agrees(revision: number, changes: readonly Change[]): boolean {
    const seen = this.#seen.get(revision);
    let matched = 0;
    for (const { key, kv } of changes) {
      if (seen?.has(key) === true) {
        if (firstDifference(kv, seen.get(key)) !== undefined) return false;
        matched++;
      } else if (this.#isUnchanged(revision, key, kv === undefined ? "delete" : "put"))
        return false;
    }
    return matched === (seen?.size ?? 0);
  }

  /**
   * Finds the last known write to `key` before `revision`. Returns the highest revision at which
   * the key was seen to still have that value.
   */
  #seenUntil(key: Bytes, revision: number): number {
    const sightings = this.#sightings.get(key);
    if (sightings === undefined) return 0;
    const mods = (sightings.mods ??= Float64Array.from(sightings.until.keys()).sort());
    let low = 0;
    let high = mods.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((mods[middle] as number) < revision) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? 0 : (sightings.until.get(mods[low - 1] as number) ?? 0);
  }

  #isUnchanged(revision: number, key: Bytes, kind: WatchEvent["kind"]): boolean {
    if (this.#seenUntil(key, revision) >= revision) return true;
    return this.#coverage.some(
      ({ requested, from, to }) =>
        from <= revision && revision <= to && requested.without !== kind && covers(requested, key),
    );
  }
}
