/**
 * A transaction in progress. It collects its changes in order. The resulting key versions go into a
 * private layer over the leader's latest state.
 *
 * Invariants:
 * - I1 Other transactions see the changes only after `Head` accepts them. Dropping this object
 *   undoes them.
 * - I2 Each key gets the same create revision, mod revision and version that it will have once
 *   committed.
 */
import { printable, type Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import { WRITE_BYTES_MAX } from "../../contract/procedure.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Change } from "./effects.ts";
import { Layer, tombstone } from "./layer.ts";
import { changeBytes, liveBytes } from "./overlay.ts";
import type { RangeSource } from "../../contract/range.ts";

/** Maximum number of keys and bytes that one transaction may change. */
export const CHANGES_MAX = 10_000;
export const CHANGE_BYTES_MAX: number = WRITE_BYTES_MAX;

export class Scratch implements RangeSource {
  readonly #layer: Layer;
  readonly changes: Change[] = [];
  /** The revision that the transaction gets if it changes anything. */
  readonly revision: number;
  bytes = 0;
  /** The bytes by which the changes make the live data grow. Negative if it shrinks. */
  growth = 0;
  hasPut = false;

  constructor(below: RangeSource, revision: number) {
    this.#layer = new Layer(below);
    this.revision = revision;
  }

  get(key: Bytes): KeyValue | undefined {
    return this.#layer.get(key);
  }
  scan(from: Bytes, end: Bytes | undefined, visit: (kv: KeyValue) => boolean): boolean {
    return this.#layer.scan(from, end, visit);
  }
  /** Returns the final version of each changed key. */
  states(): readonly KeyValue[] {
    return this.#layer.all();
  }

  /** Sets the key and returns its previous version. */
  put(key: Bytes, value: Bytes, lease: bigint): KeyValue | undefined {
    const before = this.#layer.get(key);
    const change = { kind: "put", key, value, lease } as const;
    this.#record(change);
    this.growth += changeBytes(change) - liveBytes(before);
    this.hasPut = true;
    this.#layer.set({
      key,
      value,
      lease,
      createRevision: before?.createRevision ?? this.revision,
      modRevision: this.revision,
      version: (before?.version ?? 0) + 1,
    });
    return before;
  }

  /** Deletes the key if it exists, and returns its previous version. */
  delete(key: Bytes): KeyValue | undefined {
    const before = this.#layer.get(key);
    if (before === undefined) return undefined;
    this.#record({ kind: "delete", key });
    this.growth -= liveBytes(before);
    this.#layer.set(tombstone(key, this.revision));
    return before;
  }

  /** Reports whether `change` still fits within the transaction limits. */
  fits(change: Change): boolean {
    return (
      this.changes.length < CHANGES_MAX && this.bytes + changeBytes(change) <= CHANGE_BYTES_MAX
    );
  }

  #record(change: Change): void {
    const fits = this.fits(change);
    this.changes.push(change);
    this.bytes += changeBytes(change);
    if (fits) return;
    throw fail("TOO_LARGE", {
      object: `key ${printable(change.key)}`,
      what: `one transaction may change ${CHANGES_MAX} keys or ${CHANGE_BYTES_MAX} bytes, but this one changes more`,
      remedy: "Split the work into several transactions.",
    });
  }
}
