/**
 * A layer of uncommitted key versions on top of another source. The leader's uncommitted changes
 * are one layer over the committed state. A running transaction is a second layer on top.
 *
 * Invariant: a read sees each key once and prefers this layer's version. A tombstone (version 0)
 * hides the key.
 *
 * Most transactions change one key, so the map is allocated lazily. Many never read a range, so the
 * keys are sorted only from the first scan until most of them have been dropped without another.
 */
import type { Bytes } from "../../base/bytes.ts";
import { OrderedMap } from "../../base/ordered-map.ts";
import { spendOnKey } from "../../contract/budget.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { RangeSource } from "../../contract/range.ts";

/** Returns the version that marks `key` as deleted. */
export function tombstone(key: Bytes, revision: number): KeyValue {
  return {
    key,
    value: "" as Bytes,
    createRevision: 0,
    modRevision: revision,
    version: 0,
    lease: 0n,
  };
}

export class Layer implements RangeSource {
  readonly #below: RangeSource;
  #only: KeyValue | undefined;
  #map: Map<Bytes, KeyValue> | undefined;
  #sorted: OrderedMap<KeyValue> | undefined;
  #dropsSinceScan = 0;

  constructor(below: RangeSource) {
    this.#below = below;
  }

  get size(): number {
    return this.#map?.size ?? (this.#only === undefined ? 0 : 1);
  }
  own(key: Bytes): KeyValue | undefined {
    if (this.#map !== undefined) return this.#map.get(key);
    return this.#only?.key === key ? this.#only : undefined;
  }
  /** Returns this layer's own versions, in no particular order. */
  all(): readonly KeyValue[] {
    if (this.#map !== undefined) return [...this.#map.values()];
    return this.#only === undefined ? [] : [this.#only];
  }
  set(kv: KeyValue): void {
    this.#sorted?.set(kv.key, kv);
    if (this.#map !== undefined) this.#map.set(kv.key, kv);
    else if (this.#only === undefined || this.#only.key === kv.key) this.#only = kv;
    else {
      this.#map = new Map<Bytes, KeyValue>().set(this.#only.key, this.#only).set(kv.key, kv);
      this.#only = undefined;
    }
  }
  drop(key: Bytes): void {
    if (++this.#dropsSinceScan > 4 * this.size) this.#sorted = undefined;
    this.#sorted?.delete(key);
    if (this.#map !== undefined) this.#map.delete(key);
    else if (this.#only?.key === key) this.#only = undefined;
    if (this.size === 0) this.#map = this.#sorted = undefined;
  }

  #ensureSorted(): OrderedMap<KeyValue> {
    this.#dropsSinceScan = 0;
    if (this.#sorted !== undefined) return this.#sorted;
    this.#sorted = new OrderedMap();
    for (const kv of this.all()) this.#sorted.set(kv.key, kv);
    return this.#sorted;
  }

  get(key: Bytes): KeyValue | undefined {
    const own = this.own(key);
    if (own === undefined) return this.#below.get(key);
    return own.version === 0 ? undefined : own;
  }

  scan(from: Bytes, end: Bytes | undefined, visit: (kv: KeyValue) => boolean): boolean {
    if (this.size === 0) return this.#below.scan(from, end, visit);
    const own = this.#ensureSorted().cursor(from);
    const visitOwn = (upTo: Bytes | undefined): boolean => {
      for (let kv = own.value; kv !== undefined; kv = own.value) {
        if (upTo !== undefined && kv.key >= upTo) return true;
        own.next();
        spendOnKey(kv);
        if (kv.version !== 0 && !visit(kv)) return false;
      }
      return true;
    };
    const passed = this.#below.scan(from, end, (kv) => {
      if (!visitOwn(kv.key)) return false;
      if (own.key !== kv.key) return visit(kv);
      const mine = own.value as KeyValue;
      own.next();
      return mine.version === 0 || visit(mine);
    });
    return passed && visitOwn(end);
  }
}
