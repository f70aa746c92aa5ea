/** What a process remembers of a connection for many keys: a hint, never the only copy. */
import type { Keyspace } from "../../contract/keyspace.ts";

/** The key that was used least lately is forgotten. */
const KEYS_MAX = 10_000;
const ALL = new WeakMap<Keyspace, Map<string, unknown>>();

/** What is remembered for `key`; `fresh` at first. A key begins with the name of its primitive. */
export function lru<T>(keyspace: Keyspace, key: string, fresh: T): T {
  const all = ALL.get(keyspace) ?? new Map<string, unknown>();
  ALL.set(keyspace, all);
  const found = (all.get(key) ?? fresh) as T;
  all.delete(key);
  all.set(key, found);
  const [oldest] = all.keys();
  if (all.size > KEYS_MAX && oldest !== undefined) all.delete(oldest);
  return found;
}
