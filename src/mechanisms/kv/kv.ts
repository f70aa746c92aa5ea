/**
 * Direct access to keys and values as text. `quorate get` and etcd clients see the same keys.
 *
 * Primitives store their state in the same keyspace, under `lock/`, `election/` and so on. Do not
 * write to those keys. Binary values are not supported. To change several keys atomically, use
 * `transact`.
 *
 * Rules: PLAIN-1 to PLAIN-6.
 */
import { after, text, utf8, type Bytes } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import {
  formatValue,
  invalidValue,
  requireCallOptions,
  requireKnownOptions,
} from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../contract/layer.ts";
import {
  OPEN_END,
  type Compare,
  type KeyValue,
  type RangeRequest,
  type TxnOperation,
  type TxnRequest,
  type TxnResponse,
} from "../../contract/requests.ts";
import { keepingAlive } from "../kit/object/follow.ts";
import { withObjectName } from "../kit/object/object.ts";
import { nameText, prefixEnd, type Name } from "../kit/values/name.ts";
import { type Deleted, deleteResult } from "../kit/object/results.ts";

/** A key with its value. */
export interface KvEntry {
  readonly key: string;
  readonly value: string;
  /** The revision at which the key last changed. Pass it as `ifRevision` for a compare-and-swap. */
  readonly revision: number;
}
/**
 * One key, or every key that starts with `prefix`. The prefix "" matches all keys in the namespace.
 */
export type KvKeys = Name | { readonly prefix: string };

export interface KvWriteOptions extends CallOptions {
  /**
   * Writes only if the key still has this revision. With 0, writes only if the key does not exist.
   * Default: no condition.
   */
  readonly ifRevision?: number;
  /** Writes only if all conditions are true. For example, pass a lock's `held.condition()`. */
  readonly conditions?: readonly Compare[] | undefined;
}
/**
 * A refused write. The reason is `conflict` if `ifRevision` did not match, and `condition` if one
 * of `conditions` was false.
 */
export interface KvRefused {
  readonly ok: false;
  readonly reason: "conflict" | "condition";
  readonly why: string;
  /** The key's current entry, if it exists. */
  readonly current: KvEntry | undefined;
}
export interface KvReadOptions extends CallOptions {
  /**
   * How old the result may be. The last two levels let a cluster answer from the first member of the
   * URL, without its leader.
   * - `linearizable` (default): the read sees every write that has returned.
   * - `read-your-writes`: it sees all that this connection has written or seen.
   * - `serializable`: it sees some earlier state. This is etcd's name for a stale read.
   */
  readonly consistency?: RangeRequest["consistency"];
}
export interface KvRangeOptions extends KvReadOptions {
  /** The maximum number of entries to return. Default: all. */
  readonly limit?: number | undefined;
  /** Returns only keys that sort after this key. Pass the last key of the previous page. */
  readonly after?: string | undefined;
}
export interface KvPage {
  /** The entries, sorted by key in byte order. */
  readonly entries: readonly KvEntry[];
  /**
   * The store's revision at the time of the read. Watch from `revision + 1` to get every later
   * change.
   */
  readonly revision: number;
  /** True if `limit` truncated the result. */
  readonly more: boolean;
}
export type KvChange =
  | ({ readonly kind: "put" } & KvEntry)
  | { readonly kind: "delete"; readonly key: string; readonly revision: number };

/** Reads and writes plain keys. Every method can throw INVALID, TIMEOUT, UNAVAILABLE or CLOSED. */
export interface Kv {
  /** Returns the entry for `key`, or undefined if it does not exist. Cost: one round trip. */
  get(key: Name, options?: KvReadOptions): Promise<KvEntry | undefined>;
  /**
   * Writes `value`. Without conditions, the result is always `ok`. Cost: one round trip and one
   * flush.
   */
  put(
    key: Name,
    value: string,
    options?: KvWriteOptions,
  ): Promise<{ readonly ok: true; readonly revision: number } | KvRefused>;
  /** Deletes `key`. Cost: one round trip and one flush. */
  delete(key: Name, options?: KvWriteOptions): Promise<Deleted | KvRefused>;
  /** Reads several keys at one revision. Cost: one round trip. */
  range(keys: KvKeys, options?: KvRangeOptions): Promise<KvPage>;
  /**
   * Yields a `put` for each existing key, then every change in order, until `signal` aborts. With
   * `fromRevision`, yields only the changes from that revision on. The loop throws COMPACTED if
   * those changes are no longer stored. In that case, watch again without `fromRevision`. On Redis, it
   * throws GUARANTEE if the keys include those of rate limits, as the prefix "" does. Cost: one
   * round trip and one watch.
   */
  watch(
    keys: KvKeys,
    options?: {
      /** The revision of the first change to yield. Default: the current keys come first. */
      readonly fromRevision?: number | undefined;
      readonly signal?: AbortSignal | undefined;
    },
  ): AsyncGenerator<KvChange, void>;
}

const LEVELS = ["linearizable", "read-your-writes", "serializable"];

/** Returns the key-value API of a connection or namespace. Does no I/O. */
export function kv(on: OnCommitment): Kv {
  const layer = on.commitment;
  const range: Kv["range"] = async (keys, given = {}) => {
    const { object } = toRange(layer, keys);
    requireCallOptions(object, given, { limit: true, after: true, consistency: true });
    const { limit, after, consistency, ...options } = given;
    if (consistency !== undefined && !LEVELS.includes(consistency))
      throw invalid("consistency", formatValue(consistency), `Use one of ${LEVELS.join(", ")}.`);
    const request = { ...pageRequest(layer, keys, { limit, after }), consistency };
    const { kvs, revision, more } = await withObjectName(
      { object },
      layer.keyspace.call(request, options),
    );
    return { entries: kvs.map((each) => entryOf(layer, each)), revision, more };
  };
  return {
    range,
    get: async (name, options) => {
      requireCallOptions(`key ${nameText(name, "key")}`, options, { consistency: true });
      return (await range(name, options)).entries[0];
    },
    put: async (name, value, options = {}) => {
      const bytes = encodeValue(value);
      const put = (key: Bytes): TxnOperation => ({ kind: "put", key, value: bytes });
      const done = await write(layer, name, put, options);
      return "ok" in done ? done : { ok: true, revision: done.revision };
    },
    delete: async (name, options = {}) => {
      const done = await write(layer, name, (key) => ({ kind: "deleteRange", key }), options);
      if ("ok" in done) return done;
      const [response] = done.responses;
      const existed = response?.kind === "deleteRange" && response.deleted > 0;
      return deleteResult(`key ${nameText(name, "key")}`, existed);
    },
    watch: (keys, options) => keepingAlive(layer, watchKeys(layer, keys, options)),
  };
}

async function write(
  layer: CommitmentLayer,
  name: Name,
  operation: (key: Bytes) => TxnOperation,
  options: KvWriteOptions,
): Promise<TxnResponse | KvRefused> {
  const object = `key ${nameText(name, "key")}`;
  requireCallOptions(object, options, { ifRevision: true, conditions: true });
  const { ifRevision, conditions = [], signal, timeoutMs } = options;
  const key = encodeKey(layer, name);
  const compare = [...conditions];
  if ("ifRevision" in options) {
    // `entry?.revision` is undefined for a missing entry. Treating that as "no condition" could
    // overwrite another client's write.
    if (ifRevision === undefined || !Number.isSafeInteger(ifRevision) || ifRevision < 0)
      throw invalid("ifRevision", String(ifRevision), "Give the revision of an entry, or 0.");
    compare.push({ key, result: "equal", target: { kind: "mod", value: ifRevision } });
  }
  const request: TxnRequest = {
    kind: "txn",
    compare,
    success: [operation(key)],
    failure: compare.length === 0 ? [] : [{ kind: "range", key }],
  };
  const done = await withObjectName(
    { object },
    layer.keyspace.call(request, { signal, timeoutMs }),
  );
  if (done.succeeded) return done;
  const [found] = done.responses;
  const kvs = found?.kind === "range" ? found.kvs : [];
  const current = kvs[0] && entryOf(layer, kvs[0]);
  const revision = current?.revision ?? 0;
  if (ifRevision === undefined || ifRevision === revision)
    return { ok: false, reason: "condition", why: `a condition for ${object} is false`, current };
  const state = current === undefined ? "does not exist" : `has revision ${revision}`;
  return { ok: false, reason: "conflict", why: `${object} ${state}`, current };
}

async function* watchKeys(
  layer: CommitmentLayer,
  keys: KvKeys,
  options: Parameters<Kv["watch"]>[1] = {},
): AsyncGenerator<KvChange, void> {
  const { key, end, object } = toRange(layer, keys);
  requireKnownOptions(object, options, { fromRevision: true, signal: true });
  const { signal } = options;
  requireWholeNumber(object, "fromRevision", options.fromRevision, 0);
  // To a backend, revision 0 means "from now on".
  let startRevision = options.fromRevision === 0 ? 1 : options.fromRevision;
  if (startRevision === undefined) {
    const reading = layer.keyspace.call({ kind: "range", key, end }, { signal });
    const present = await withObjectName({ object }, reading).catch((error: unknown) => {
      if (signal?.aborted !== true) throw error;
    });
    if (present === undefined) return;
    for (const each of present.kvs.toSorted((a, b) => a.modRevision - b.modRevision))
      yield { kind: "put", ...entryOf(layer, each) };
    startRevision = present.revision + 1;
  }
  const request = { key, end, startRevision };
  for await (const { events } of layer.keyspace.watch(request, { signal }))
    for (const { kind, kv: changed } of events) {
      const entry = entryOf(layer, changed);
      yield kind === "put"
        ? { kind, ...entry }
        : { kind, key: entry.key, revision: entry.revision };
    }
}

/** Returns the stored form of a key. Throws INVALID for an invalid name. */
export function encodeKey({ prefix }: CommitmentLayer, name: Name): Bytes {
  return (prefix + utf8(nameText(name, "key"))) as Bytes;
}

/** Returns the stored form of a value. Throws INVALID unless it is a string. */
export function encodeValue(value: string): Bytes {
  if (typeof value === "string") return utf8(value);
  throw invalid("value", typeof value, "Give a string, such as JSON.stringify(value).");
}

/** Returns the request that reads one page of `keys`. Throws INVALID for an invalid argument. */
export function pageRequest(
  layer: CommitmentLayer,
  keys: KvKeys,
  { limit, after: last }: Pick<KvRangeOptions, "limit" | "after">,
): RangeRequest {
  const { key, end, object } = toRange(layer, keys);
  requireWholeNumber(object, "limit", limit, 1);
  const next = last === undefined ? key : after((layer.prefix + utf8(last)) as Bytes);
  if (next <= key) return { kind: "range", key, end, limit, skipCount: true };
  return { kind: "range", key: next, end: end ?? next, limit, skipCount: true };
}

function toRange(
  { prefix }: CommitmentLayer,
  keys: KvKeys,
): { readonly key: Bytes; readonly end?: Bytes; readonly object: string } {
  if (typeof keys !== "object" || keys === null || !("prefix" in keys)) {
    const name = nameText(keys, "key");
    return { key: (prefix + utf8(name)) as Bytes, object: `key ${name}` };
  }
  if (typeof keys.prefix !== "string")
    throw invalid("prefix", typeof keys.prefix, 'Give a string; "" means all keys.');
  const object = `keys ${keys.prefix}*`;
  const key = (prefix + utf8(keys.prefix)) as Bytes;
  return key === ""
    ? { key: "\0" as Bytes, end: OPEN_END, object }
    : { key, end: prefixEnd(key), object };
}

function entryOf({ prefix }: CommitmentLayer, { key, value, modRevision }: KeyValue): KvEntry {
  const name = text(key.slice(prefix.length) as Bytes);
  return { key: name, value: text(value), revision: modRevision };
}

function invalid(what: string, given: string, remedy: string): Error {
  return fail("INVALID", { object: "kv", what: `${what} is ${given}`, remedy });
}

function requireWholeNumber(object: string, name: string, given: unknown, min: number): void {
  if (given === undefined || (Number.isSafeInteger(given) && (given as number) >= min)) return;
  throw invalidValue(object, name, given, `Give a whole number, ${min} or more.`);
}
