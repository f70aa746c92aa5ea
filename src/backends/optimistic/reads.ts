/**
 * The reads of an optimistic attempt, and the conditions that validate them at commit.
 *
 * Invariants:
 * - I1 All results in one cache come from the same revision.
 * - I2 The conditions of a read hold if and only if reading again would return the same keys,
 *   values and revisions. A range compare alone would miss deletions, so each returned key is
 *   compared too.
 *
 * Source: Kung and Robinson, On Optimistic Methods for Concurrency Control (TODS 1981), backward
 * validation.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Compare, KeyValue, RangeRequest, TxnOperation } from "../../contract/requests.ts";
import type { Write } from "../../contract/procedure-tx.ts";

/** A read made by a procedure. The order `age` sorts by create revision, oldest first. */
export interface Read {
  readonly order: "key" | "reverse" | "age";
  readonly key: Bytes;
  /** Omitted for a single-key read. */
  readonly end?: Bytes | undefined;
  readonly limit?: number | undefined;
}

export interface ReadResult {
  readonly read: Read;
  readonly kvs: readonly KeyValue[];
}

/**
 * Returns the cache key of a read. The limit is not part of the key, because a longer result
 * contains a shorter one.
 */
export function readName({ order, key, end }: Read): string {
  return end === undefined ? ` ${key}` : `${order} ${end.length} ${end}${key}`;
}

/** Returns true if `read` has a higher limit than `other`, or if `other` is undefined. */
export function isLonger(read: Read, other: Read | undefined): boolean {
  return other === undefined || (read.limit ?? Infinity) > (other.limit ?? Infinity);
}

/** Returns the writes whose keys are in the range of `read`. */
export function writesWithin(read: Read, writes: ReadonlyMap<Bytes, Write>): readonly Write[] {
  if (read.end !== undefined) return [...writes.values()].filter(({ key }) => covers(read, key));
  const write = writes.get(read.key);
  return write === undefined ? [] : [write];
}

/** Returns the range request for `read`. Without `revision`, the request reads the latest state. */
export function rangeFor(read: Read, revision?: number): RangeRequest {
  const { key, end, limit, order } = read;
  const sorted = {
    key: undefined,
    reverse: { target: "key", order: "descend" },
    age: { target: "create", order: "ascend" },
  } as const;
  return { kind: "range", key, end, limit, revision, sort: sorted[order], skipCount: true };
}

/** Returns true if the result reached its limit, so the range may hold more keys. */
export function isTruncated({ read, kvs }: ReadResult): boolean {
  return read.limit !== undefined && kvs.length >= read.limit;
}

/**
 * Returns the commit conditions for a result that was read at `revision`. They hold as long as that
 * result is still current.
 */
export function readConditions({ read, kvs }: ReadResult, revision: number): readonly Compare[] {
  const { key, end, limit, order } = read;
  if (end === undefined) return [unchangedCondition(key, kvs[0]?.modRevision ?? 0)];
  const full = isTruncated({ read, kvs });
  // The range is sorted oldest first, so new keys come last and cannot displace the keys that were
  // read.
  if (full && order === "age") return kvs.map((kv) => unchangedCondition(kv.key, kv.modRevision));
  const last = kvs.at(-1)?.key ?? key;
  const from = full && order === "reverse" ? last : key;
  const to = full && order === "key" ? ((last + "\0") as Bytes) : end;
  if (full && limit === 0) return [];
  const nothingNewer: Compare = {
    key: from,
    end: to,
    result: "less",
    target: { kind: "mod", value: revision + 1 },
  };
  return [nothingNewer, ...kvs.map(existsCondition)];
}

function unchangedCondition(key: Bytes, modRevision: number): Compare {
  return { key, result: "equal", target: { kind: "mod", value: modRevision } };
}

function existsCondition(kv: KeyValue): Compare {
  return {
    key: kv.key,
    result: "equal",
    target: { kind: "create", value: kv.createRevision },
  };
}

/**
 * Returns the read result after `writes` are committed at `revision`. Returns undefined if the
 * range must be read again.
 */
export function applyWrites(
  result: ReadResult,
  writes: ReadonlyMap<Bytes, Write>,
  revision: number,
): ReadResult | undefined {
  const { read, kvs } = result;
  const hit = writesWithin(read, writes);
  if (hit.length === 0) return result;
  const byKey = new Map(kvs.map((kv) => [kv.key, kv]));
  const cut = isTruncated(result);
  // The limit truncated this result. If it is sorted oldest first, new keys fall beyond the limit.
  // In any other order, a write may change which keys are returned.
  if (cut && read.order !== "age") return undefined;
  for (const write of hit) {
    if (cut && !byKey.has(write.key)) continue;
    if (cut && write.kind === "delete") return undefined;
    if (write.kind === "delete") byKey.delete(write.key);
    else byKey.set(write.key, applyPut(write, byKey.get(write.key), revision));
  }
  return { read, kvs: sortAndLimit(read, [...byKey.values()]) };
}

/** Returns the state of the key after `write`. `revision` is 0 for an uncommitted write. */
export function applyPut(
  write: Write & { readonly kind: "put" },
  before: KeyValue | undefined,
  revision: number,
): KeyValue {
  const { key, value, lease } = write;
  const createRevision = before?.createRevision ?? revision;
  const version = (before?.version ?? 0) + 1;
  return { key, value, lease, createRevision, modRevision: revision, version };
}

function covers(read: Read, key: Bytes): boolean {
  return read.end === undefined ? key === read.key : key >= read.key && key < read.end;
}

/** Sorts `kvs` in the order of `read` and applies its limit. */
export function sortAndLimit(read: Read, kvs: KeyValue[]): readonly KeyValue[] {
  if (read.order === "age") kvs.sort((a, b) => a.createRevision - b.createRevision);
  else kvs.sort((a, b) => (a.key < b.key ? -1 : 1));
  if (read.order === "reverse") kvs.reverse();
  return read.limit === undefined ? kvs : kvs.slice(0, read.limit);
}

/**
 * Extra keys to fetch beyond the limit of a range. A procedure that consumes the first keys often
 * reads the next ones.
 */
const READ_AHEAD = 4;

export function withReadAhead(read: Read): Read {
  return read.limit === undefined ? read : { ...read, limit: read.limit + READ_AHEAD };
}

export function operation(write: Write): TxnOperation {
  if (write.kind === "delete") return { kind: "deleteRange", key: write.key };
  const { key, value, lease } = write;
  return { kind: "put", key, value, lease };
}
