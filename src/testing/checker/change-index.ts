/**
 * An index of all known changes by key. The changes come from replaying the recorded operations and
 * from watch events.
 *
 * Invariants:
 * - I1 If the replay and a watch both have a change for the same key and revision, the index keeps
 *   the change from the replay.
 * - I2 The changes of a key are in ascending order of revision.
 */
import type { Bytes } from "../../base/bytes.ts";
import { OrderedMap } from "../../base/ordered-map.ts";
import { type KeyValue, OPEN_END } from "../../contract/requests.ts";
import type { WatchStream } from "./history/history.ts";
import type { KeyRange, KeyspaceState } from "./keyspace-state.ts";

/** The state of a key after `revision`. `kv` is undefined if the key was deleted. */
export interface KnownChange {
  readonly revision: number;
  readonly kv: KeyValue | undefined;
}
type Without = "put" | "delete" | undefined;

export class ChangeIndex {
  readonly #keys = new OrderedMap<KnownChange[]>();

  constructor(state: KeyspaceState | undefined, watches: readonly WatchStream[]) {
    for (const { revision, changes } of state?.log ?? [])
      for (const { key, kv } of changes) this.#changesOf(key).push({ revision, kv });
    for (const { batches } of watches)
      for (const { events } of batches)
        for (const { kind, kv } of events)
          this.#insert(kv.key, { revision: kv.modRevision, kv: kind === "put" ? kv : undefined });
  }

  #changesOf(key: Bytes): KnownChange[] {
    let changes = this.#keys.get(key);
    if (changes === undefined) this.#keys.set(key, (changes = []));
    return changes;
  }

  #insert(key: Bytes, change: KnownChange): void {
    const changes = this.#changesOf(key);
    const at = firstAt(changes, change.revision);
    if (changes[at]?.revision !== change.revision) changes.splice(at, 0, change);
  }

  /** Returns the change of `key` at exactly `revision`. */
  at(key: Bytes, revision: number): KnownChange | undefined {
    const changes = this.#keys.get(key) ?? [];
    const found = changes[firstAt(changes, revision)];
    return found?.revision === revision ? found : undefined;
  }

  /** Returns the state of `key` just before `revision`. */
  before(key: Bytes, revision: number): KeyValue | undefined {
    const changes = this.#keys.get(key) ?? [];
    return changes[firstAt(changes, revision) - 1]?.kv;
  }

  /**
   * Returns the earliest undelivered change to a key in `range`, between the revisions `from` and
   * `to`. The callback `delivered` reports whether a change was delivered.
   */
  firstMissing(
    range: KeyRange,
    from: number,
    to: number,
    without: Without,
    delivered: (key: Bytes, revision: number) => boolean,
  ): { readonly key: Bytes; readonly revision: number } | undefined {
    let least: { readonly key: Bytes; readonly revision: number } | undefined;
    this.#visit(range, (key, changes) => {
      const last = firstAt(changes, to + 1);
      for (let at = firstAt(changes, from); at < last; at++) {
        const { revision } = changes[at] as KnownChange;
        if (kindOf(changes[at]) === without || delivered(key, revision)) continue;
        if (least === undefined || revision < least.revision) least = { key, revision };
      }
    });
    return least;
  }

  #visit(
    { key, end }: KeyRange,
    visit: (key: Bytes, changes: readonly KnownChange[]) => void,
  ): void {
    if (end === undefined) {
      visit(key, this.#keys.get(key) ?? []);
      return;
    }
    this.#keys.scan(key, end === OPEN_END ? undefined : end, (each, changes) => {
      visit(each as Bytes, changes);
      return true;
    });
  }
}

function kindOf(change: KnownChange | undefined): "put" | "delete" {
  return change?.kv === undefined ? "delete" : "put";
}

/** Returns the index of the first change at or after `revision`. */
function firstAt(changes: readonly KnownChange[], revision: number): number {
  let low = 0;
  let high = changes.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((changes[middle] as KnownChange).revision < revision) low = middle + 1;
    else high = middle;
  }
  return low;
}
