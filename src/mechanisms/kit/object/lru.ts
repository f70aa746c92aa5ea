/**
 * An LRU cache for each connection. Entries may be evicted at any time, so use it only for hints.
 */
import type { CommitmentLayer } from "../../../contract/layer.ts";

/** Above this size, the least recently used key is evicted. */
const KEYS_MAX = 10_000;

class Cache extends Map<string, unknown> {}

/**
 * Returns the cached value for `key`. On a miss, stores and returns `fresh`. Start each key with
 * the name of its primitive.
 */
export function lru<T>(layer: Pick<CommitmentLayer, "state">, key: string, fresh: T): T {
  const cache = layer.state.of(Cache);
  const found = (cache.get(key) ?? fresh) as T;
  cache.delete(key);
  cache.set(key, found);
  const [oldest] = cache.keys();
  if (cache.size > KEYS_MAX && oldest !== undefined) cache.delete(oldest);
  return found;
}
