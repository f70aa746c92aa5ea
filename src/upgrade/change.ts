/** What an upgrade needs from a store, and one atomic change of it. */
import type { Bytes } from "../base/bytes.ts";
import type { KeyValue } from "../contract/requests.ts";

export interface OldStore {
  /** The store's time, or an estimate of it. */
  readonly nowMs: number;
  get(key: Bytes): Promise<KeyValue | undefined>;
  /** Returns some of the first keys in [key, end), at most `limit`. */
  range(key: Bytes, end: Bytes, limit: number): Promise<readonly KeyValue[]>;
  /** Applies the writes and returns true, unless a key has changed since it was read. */
  commit(change: Change): Promise<boolean>;
}

/** A change of this size leaves room for one more record in a transaction of etcd. */
const FULL = { keys: 40, bytes: 256 << 10 };

/** Reads see the writes before them. Undefined stands for an absent key. */
export class Change {
  readonly reads: Map<Bytes, KeyValue | undefined> = new Map();
  readonly writes: Map<Bytes, Bytes | undefined> = new Map();
  readonly #store: OldStore;
  #bytes = 0;

  constructor(store: OldStore) {
    this.#store = store;
  }

  get nowMs(): number {
    return this.#store.nowMs;
  }

  get isFull(): boolean {
    return Math.max(this.reads.size, this.writes.size) >= FULL.keys || this.#bytes >= FULL.bytes;
  }

  /** Notes a key that the caller has read. */
  dependOn(kv: KeyValue): void {
    if (!this.reads.has(kv.key)) this.reads.set(kv.key, kv);
  }

  async get(name: string): Promise<Bytes | undefined> {
    const key = name as Bytes;
    if (this.writes.has(key)) return this.writes.get(key);
    if (!this.reads.has(key)) this.reads.set(key, await this.#store.get(key));
    return this.reads.get(key)?.value;
  }

  put(key: string, value: string): void {
    this.writes.set(key as Bytes, value as Bytes);
    this.#bytes += key.length + value.length;
  }

  delete(key: string): void {
    this.writes.set(key as Bytes, undefined);
  }
}
