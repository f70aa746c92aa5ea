/**
 * A hash index for entries that contain their own key. It uses open addressing in many small
 * tables.
 *
 * Invariants:
 * - I1 No two entries have the same key.
 * - I2 There is no empty slot between an entry's home slot and its actual slot. Deletion shifts
 *   later entries back.
 * - I3 A table is between one eighth and three quarters full, or has the minimum size.
 *
 * A `Map` rehashes all keys when it doubles, which takes 60 to 190 ms for a million keys on Node
 * 20. Resizing one table here takes under 1 ms. A `Map` also stores a key and a chain link for each
 * entry.
 *
 * The hash (FNV-1a) is not keyed, so a client can choose colliding keys. An entry that finds no free
 * slot near its home therefore goes into a sorted map. The whole key is hashed, because ordinary
 * keys can share prefixes or suffixes of hundreds of characters.
 */
import { OrderedMap } from "./ordered-map.ts";

const TABLES = 256;
const TABLE_BITS = 8;
const TABLE_SIZE_MIN = 8;
/** The most slots that a search visits. Ordinary keys almost never need half as many. */
const PROBES_MAX = 256;

interface Table<E> {
  /** The slots of the table. Their number is a power of two. */
  entries: (E | undefined)[];
  hashes: Int32Array;
  count: number;
}

function emptyTable<E>(length: number): Table<E> {
  return {
    entries: new Array<E | undefined>(length).fill(undefined),
    hashes: new Int32Array(length),
    count: 0,
  };
}

/** Returns the hash of `key`. Exported for tests. */
export function hashOf(key: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x45d9f3b);
  return hash ^ (hash >>> 16);
}

export class HashIndex<E> {
  readonly #keyOf: (entry: E) => string;
  readonly #tables: (Table<E> | undefined)[] = new Array<undefined>(TABLES).fill(undefined);
  readonly #overflow = new OrderedMap<E>();

  constructor(keyOf: (entry: E) => string) {
    this.#keyOf = keyOf;
  }

  get size(): number {
    return this.#tables.reduce((sum, table) => sum + (table?.count ?? 0), this.#overflow.size);
  }

  get(key: string): E | undefined {
    const hash = hashOf(key);
    const table = this.#tables[hash & (TABLES - 1)];
    if (table === undefined) return undefined;
    const at = this.#find(table, key, hash);
    if (at >= 0) return table.entries[at];
    return this.#overflow.size === 0 ? undefined : this.#overflow.get(key);
  }

  /** Adds an entry whose key is not in the index. */
  add(key: string, entry: E): void {
    const hash = hashOf(key);
    const number = hash & (TABLES - 1);
    let table = this.#tables[number] ?? emptyTable<E>(TABLE_SIZE_MIN);
    if ((table.count + 1) * 4 > table.entries.length * 3)
      table = this.#resize(table, table.entries.length * 2);
    this.#tables[number] = table;
    this.#insert(table, entry, hash);
  }

  delete(key: string): boolean {
    const hash = hashOf(key);
    const number = hash & (TABLES - 1);
    const table = this.#tables[number];
    if (table === undefined) return false;
    const at = this.#find(table, key, hash);
    if (at < 0) return this.#overflow.delete(key);
    free(table, at);
    if (table.count * 8 < table.entries.length && table.entries.length > TABLE_SIZE_MIN)
      this.#tables[number] = this.#resize(table, table.entries.length / 2);
    return true;
  }

  /** Returns the slot that holds the entry for `key`, or -1. */
  #find({ entries, hashes }: Table<E>, key: string, hash: number): number {
    const mask = entries.length - 1;
    for (let probe = 0; probe < PROBES_MAX; probe++) {
      const at = ((hash >>> TABLE_BITS) + probe) & mask;
      const entry = entries[at];
      if (entry === undefined) return -1;
      if (hashes[at] === hash && this.#keyOf(entry) === key) return at;
    }
    return -1;
  }

  #insert(table: Table<E>, entry: E, hash: number): void {
    const { entries, hashes } = table;
    const mask = entries.length - 1;
    for (let probe = 0; probe < PROBES_MAX; probe++) {
      const at = ((hash >>> TABLE_BITS) + probe) & mask;
      if (entries[at] !== undefined) continue;
      entries[at] = entry;
      hashes[at] = hash;
      return void table.count++;
    }
    this.#overflow.set(this.#keyOf(entry), entry);
  }

  #resize(table: Table<E>, length: number): Table<E> {
    const fresh = emptyTable<E>(length);
    for (let at = 0; at < table.entries.length; at++) {
      const entry = table.entries[at];
      if (entry !== undefined) this.#insert(fresh, entry, table.hashes[at] as number);
    }
    return fresh;
  }
}

/**
 * Empties a slot. Entries that collided with this slot are shifted back, so that lookups still find
 * them.
 */
function free<E>(table: Table<E>, slot: number): void {
  const { entries, hashes } = table;
  const mask = entries.length - 1;
  let hole = slot;
  for (let at = (hole + 1) & mask; entries[at] !== undefined; at = (at + 1) & mask) {
    if (((at - hole) & mask) >= PROBES_MAX) break;
    const home = ((hashes[at] as number) >>> TABLE_BITS) & mask;
    if (((at - home) & mask) < ((at - hole) & mask)) continue;
    entries[hole] = entries[at];
    hashes[hole] = hashes[at] as number;
    hole = at;
  }
  entries[hole] = undefined;
  table.count--;
}
