/**
 * Caches the last seen state of keys that have a lease.
 *
 * Usually only the lease owner changes such a key. A lock release can therefore guess the state of
 * its key and save a round trip. A guess takes effect only if a commit validates it.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { ReadCache } from "./batch.ts";
import type { Read } from "./reads.ts";
import { readName } from "./reads.ts";

const KEYS_MAX = 1_024;

export class LeasedKeys {
  readonly #seen = new Map<Bytes, KeyValue>();

  remember({ results }: ReadCache): void {
    if (this.#seen.size > KEYS_MAX) this.#seen.clear();
    for (const { kvs } of results.values())
      for (const kv of kvs) if (kv.lease !== 0n) this.#seen.set(kv.key, kv);
  }

  /**
   * Adds a guessed result to the cache for each single-key read of a known key. Returns false if it
   * added none.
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
