/**
 * Caches the last seen state of keys that have a lease.
 *
 * Usually only the lease owner changes such a key. A lock release can therefore assume that its key
 * is unchanged, instead of spending a round trip to read it. The commit checks this assumption.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { ReadCache } from "./batch.ts";
import { readName, type Read } from "./reads.ts";

const KEYS_MAX = 1_024;

export class LeasedKeys {
  readonly #seen = new Map<Bytes, KeyValue>();

  remember({ results }: ReadCache): void {
    if (this.#seen.size > KEYS_MAX) this.#seen.clear();
    for (const { kvs } of results.values())
      for (const kv of kvs) if (kv.lease !== 0n) this.#seen.set(kv.key, kv);
  }

  /**
   * Fills the cache for the single-key reads in `reads`, using the last seen state of each leased
   * key. That state may be stale. Returns false if nothing was added.
   */
  guess({ results }: ReadCache, reads: readonly Read[]): boolean {
    const before = results.size;
    for (const read of reads) {
      const kv = read.end === undefined ? this.#seen.get(read.key) : undefined;
      if (kv !== undefined) results.set(readName(read), { read, kvs: [kv] });
    }
    return results.size > before;
  }
}
