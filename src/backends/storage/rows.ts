/**
 * Keeps a revisioned keyspace in the rows of a `Storage`. One `Rows` lives for one transaction.
 *
 * | row | value |
 * |---|---|
 * | `h` | the newest and the oldest revision, and the token base |
 * | `k` key | the current version of a key |
 * | `r` revision | the changes of that revision, with the versions that they replaced |
 * | `l` id | a lease |
 * | `m` id key | marks a key of that lease |
 *
 * Keys and numbers are hexadecimal, which keeps their order.
 *
 * Invariants:
 * - I1 All changes of a transaction share one revision.
 * - I2 Every revision from `compactRevision` on has a row, except revision 1 of a new store.
 */
import { after, EMPTY, type Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import type { WatchEvent } from "../../contract/keyspace.ts";
import { scanEnd } from "../../contract/range.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { StorageTransaction } from "./port.ts";

/** The number of revisions that stay readable. */
const HISTORY = 10_000;
const ALL = 2 ** 31 - 1;
const FORMAT = 1;
/**
 * The valid range of `nowMs`: the years 2001 to 2255. It rejects a time in the wrong unit. A later
 * time would also make fencing tokens exceed the safe integer range.
 */
const NOW_MS = { min: 1e12, max: 9e12 };

interface Head {
  readonly format: number;
  readonly revision: number;
  readonly compactRevision: number;
  readonly tokenBase: number;
}

export interface Lease {
  readonly id: bigint;
  readonly ttlMs: number;
  readonly expiresMs: number;
}

export interface KeyRange {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
}

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));
const hex = (key: Bytes): string => Array.from(key, (char) => HEX[char.charCodeAt(0)]).join("");
const fixed = (number: bigint | number): string =>
  BigInt.asUintN(64, BigInt(number)).toString(16).padStart(16, "0");

export class Rows {
  readonly #tx: StorageTransaction;
  readonly #changes: WatchEvent[] = [];
  /** The current version of the keys that this transaction has seen. Each saves a statement. */
  readonly #known = new Map<Bytes, KeyValue | undefined>();
  #head: Head;

  private constructor(tx: StorageTransaction, head: Head) {
    this.#tx = tx;
    this.#head = head;
  }

  /** Reads the head, and creates it in an empty store. */
  static async open(tx: StorageTransaction, label: string): Promise<Rows> {
    if (!(tx.nowMs >= NOW_MS.min && tx.nowMs <= NOW_MS.max)) {
      const remedy = "Give the store's time as a number of milliseconds since 1970.";
      throw fail("CONFIG", { object: label, what: `gave ${tx.nowMs} as nowMs`, remedy });
    }
    const [found] = await read<Head>(tx, "h", "i", 1);
    if (found?.format === FORMAT) return new Rows(tx, found);
    if (found !== undefined) {
      const what = `has format ${found.format}, and this version reads only format ${FORMAT}`;
      throw fail("CONFIG", { object: label, what, remedy: "Upgrade Quorate." });
    }
    // The base is a timestamp, so a new store issues higher tokens than an older one did.
    const tokenBase = Math.round(tx.nowMs * 1_000);
    const head = { format: FORMAT, revision: 1, compactRevision: 0, tokenBase };
    await tx.put("h", encode(head));
    return new Rows(tx, head);
  }

  get nowMs(): number {
    return Math.floor(this.#tx.nowMs);
  }
  get tokenBase(): number {
    return this.#head.tokenBase;
  }
  get compactRevision(): number {
    return this.#head.compactRevision;
  }
  /** The current revision, which includes the changes of this transaction. */
  get revision(): number {
    return this.#head.revision + Math.min(1, this.#changes.length);
  }

  /** Returns the first `limit` keys of `range` at `revision`. The newer changes are undone. */
  async keys(
    range: KeyRange,
    limit: number = Infinity,
    revision: number = this.revision,
  ): Promise<KeyValue[]> {
    const end = range.end === undefined ? after(range.key) : scanEnd(range.end);
    if (end !== undefined && end <= range.key) return [];
    const newer =
      revision < this.revision ? [...(await this.history(revision + 1)), this.#changes] : [];
    const undone = newer.flat().filter(({ kv }) => covers(range, kv.key));
    const upper = end === undefined ? "l" : `k${hex(end)}`;
    const count = range.end === undefined ? 1 : limit + undone.length;
    const isKnown = range.end === undefined && this.#known.has(range.key);
    const kvs = isKnown
      ? [this.#known.get(range.key) ?? []].flat()
      : await read<KeyValue>(this.#tx, `k${hex(range.key)}`, upper, count);
    if (range.end === undefined) this.#known.set(range.key, kvs[0]);
    else for (const kv of kvs) this.#known.set(kv.key, kv);
    if (undone.length === 0) return kvs;
    const byKey = new Map(kvs.map((kv) => [kv.key, kv]));
    for (const { kv, prevKv } of undone.reverse())
      if (prevKv === undefined) byKey.delete(kv.key);
      else byKey.set(kv.key, prevKv);
    return [...byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
  }

  /** Returns the changes of at most `limit` committed revisions, beginning with `first`. */
  async history(
    first: number,
    limit: number = Infinity,
  ): Promise<readonly (readonly WatchEvent[])[]> {
    const count = Math.min(limit, this.#head.revision - first + 1);
    if (count <= 0) return [];
    const found = await read<WatchEvent[]>(this.#tx, `r${fixed(first)}`, "s", count);
    if (found.length === count && found.at(-1)?.[0]?.kv.modRevision === first + count - 1)
      return found;
    throw new Error(`the store did not return each revision from ${first} to ${first + count - 1}`);
  }

  /** Replaces `prevKv`, which must be the current version of the key. */
  async put(key: Bytes, value: Bytes, lease: bigint, prevKv: KeyValue | undefined): Promise<void> {
    const modRevision = this.#head.revision + 1;
    const { createRevision = modRevision, version = 0 } = prevKv ?? {};
    const kv = { key, value, createRevision, modRevision, version: version + 1, lease };
    await this.#tx.put(`k${hex(key)}`, encode(kv));
    await this.#record({ kind: "put", kv, prevKv });
  }

  async delete(prevKv: KeyValue): Promise<void> {
    const [key, modRevision] = [prevKv.key, this.#head.revision + 1];
    const kv = { key, value: EMPTY, createRevision: 0, modRevision, version: 0, lease: 0n };
    await this.#tx.delete(`k${hex(key)}`);
    await this.#record({ kind: "delete", kv, prevKv });
  }

  async #record(change: WatchEvent): Promise<void> {
    this.#changes.push(change);
    const [{ key, lease }, before] = [change.kv, change.prevKv?.lease ?? 0n];
    this.#known.set(key, change.kind === "put" ? change.kv : undefined);
    if (before === lease) return;
    if (before !== 0n) await this.#tx.delete(`m${fixed(before)}${hex(key)}`);
    if (lease !== 0n) await this.#tx.put(`m${fixed(lease)}${hex(key)}`, encode(key));
  }

  leases(): Promise<readonly Lease[]> {
    return read(this.#tx, "l", "m");
  }
  async lease(id: bigint): Promise<Lease | undefined> {
    return (await read<Lease>(this.#tx, `l${fixed(id)}`, `l${fixed(id)}z`, 1))[0];
  }
  keysOfLease(id: bigint): Promise<readonly Bytes[]> {
    return read(this.#tx, `m${fixed(id)}`, `m${fixed(id)}z`);
  }
  async renew(id: bigint, ttlMs: number): Promise<void> {
    await this.#tx.put(`l${fixed(id)}`, encode({ id, ttlMs, expiresMs: this.nowMs + ttlMs }));
  }
  async revoke(id: bigint): Promise<void> {
    for (const key of await this.keysOfLease(id))
      for (const kv of await this.keys({ key })) await this.delete(kv);
    await this.#tx.delete(`l${fixed(id)}`);
  }

  /** Drops the history before `revision`. */
  async compact(revision: number): Promise<void> {
    for (let old = this.compactRevision; old < revision; old++)
      await this.#tx.delete(`r${fixed(old)}`);
    await this.#setHead({ compactRevision: revision });
  }

  /** Stores the changes as the next revision. Call it once, at the end of the transaction. */
  async finish(): Promise<void> {
    if (this.#changes.length === 0) return;
    const { revision } = this;
    await this.#tx.put(`r${fixed(revision)}`, encode(this.#changes.splice(0)));
    await this.#setHead({ revision });
    if (revision - HISTORY > this.compactRevision) await this.compact(revision - HISTORY);
  }

  async #setHead(change: Partial<Head>): Promise<void> {
    this.#head = { ...this.#head, ...change };
    await this.#tx.put("h", encode(this.#head));
  }
}

export function covers({ key: first, end }: KeyRange, key: Bytes): boolean {
  if (end === undefined) return key === first;
  return key >= first && (scanEnd(end) === undefined || key < end);
}

function encode(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => (typeof each === "bigint" ? `${each}` : each));
}

/** Many stores cap the size of a reply, so only an empty page ends the range. */
async function read<T>(
  tx: StorageTransaction,
  from: string,
  end: string,
  limit = ALL,
): Promise<T[]> {
  const revive = (name: string, each: unknown): unknown =>
    name === "lease" || name === "id" ? BigInt(each as string) : each;
  const found: T[] = [];
  for (let next = from; found.length < limit && next < end;) {
    const page = await tx.range(next, end, Math.min(limit - found.length, ALL));
    if (page.length === 0) break;
    for (const { key, value } of page) {
      if (!(key >= next && key < end))
        throw new Error("range returned a key that is out of order, or outside the range");
      found.push(JSON.parse(value, revive) as T);
      next = `${key}0`;
    }
  }
  return found;
}
