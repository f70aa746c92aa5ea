/**
 * The plain keyspace: keys and values as text, as `quorate get` and etcd's clients see them.
 *
 * The keys of locks and other primitives are in the same keyspace, under `lock/`, `election/` and so on. Do not write there.
 * Rules: PLAIN-1 to PLAIN-5. Leaves out: binary values, and changes of several keys in one step.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after, text, utf8 } from "../../base/bytes.ts";
import { fail } from "../../base/errors.ts";
import { requireCallOptions, requireKnownOptions } from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../contract/layer.ts";
import type {
  Compare,
  KeyValue,
  TxnOperation,
  TxnRequest,
  TxnResponse,
} from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";
import { keepingAlive } from "../kit/follow.ts";
import { withObjectName } from "../kit/object.ts";
import type { Name } from "../kit/name.ts";
import { nameText, prefixEnd } from "../kit/name.ts";
import { type Deleted, deleted } from "../kit/results.ts";

/** A key with its value. */
export interface KvEntry {
  readonly key: string;
  readonly value: string;
  /** The revision of its last change, for `ifRevision`. */
  readonly revision: number;
}
/** One key, or every key that begins with `prefix`; the prefix "" means all keys of the namespace. */
export type KvKeys = Name | { readonly prefix: string };

export interface KvWriteOptions extends CallOptions {
  /** Writes only if this is still the revision of the key; 0: only if the key does not exist. */
  readonly ifRevision?: number;
  /** Writes only if all of these hold, such as `held.condition()` of a lock. */
  readonly conditions?: readonly Compare[] | undefined;
}
/** `conflict`: the key does not have the revision of `ifRevision`. `condition`: one of `conditions` does not hold. */
export interface KvRefused {
  readonly ok: false;
  readonly reason: "conflict" | "condition";
  readonly why: string;
  /** The key as it is now, if it exists. */
  readonly current: KvEntry | undefined;
}
export interface KvRangeOptions extends CallOptions {
  /** At most this many entries; default all. */
  readonly limit?: number | undefined;
  /** Only keys above this one: the last key of the page before. */
  readonly after?: string | undefined;
}
export interface KvPage {
  /** In the order of the keys' bytes. */
  readonly entries: readonly KvEntry[];
  /** The revision of the store that was read. `watch` from the next one misses nothing. */
  readonly revision: number;
  /** Whether `limit` left entries out. */
  readonly more: boolean;
}
export type KvChange =
  | ({ readonly kind: "put" } & KvEntry)
  | { readonly kind: "delete"; readonly key: string; readonly revision: number };

/** Errors of every method: INVALID for a wrong argument, TIMEOUT, UNAVAILABLE, CLOSED. */
export interface Kv {
  /** The entry of `key`, or undefined. Cost: one round trip. */
  get(key: Name, options?: CallOptions): Promise<KvEntry | undefined>;
  /** Writes `value`. Without conditions, the result is always `ok`. Cost: one round trip and one flush. */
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
   * Yields a `put` for each present key, then every change in order, until `signal` aborts. With
   * `fromRevision` it yields only the changes from that revision on. The loop throws COMPACTED if
   * they are no longer kept: watch again without `fromRevision`.
   */
  watch(
    keys: KvKeys,
    options?: {
      readonly fromRevision?: number | undefined;
      readonly signal?: AbortSignal | undefined;
    },
  ): AsyncGenerator<KvChange, void>;
}

/** The plain keyspace of a connection or namespace. No I/O. */
export function kv(on: OnCommitment): Kv {
  const layer = on.commitment;
  const range: Kv["range"] = async (keys, given = {}) => {
    const { key, end, object } = selected(layer, keys);
    requireCallOptions(object, given, { limit: true, after: true });
    const { limit, after: last, ...options } = given;
    const next = last === undefined ? key : after((layer.prefix + utf8(last)) as Bytes);
    const request = { kind: "range", key: next > key ? next : key, end, limit } as const;
    const { kvs, revision, more } = await withObjectName(
      { object },
      layer.keyspace.call(request, options),
    );
    return { entries: kvs.map((each) => entryOf(layer, each)), revision, more };
  };
  return {
    range,
    get: async (name, options) => {
      requireCallOptions(`key ${nameText(name, "key")}`, options, {});
      return (await range(name, options)).entries[0];
    },
    put: async (name, value, options = {}) => {
      if (typeof value !== "string")
        throw invalid("value", typeof value, "Give a string, such as JSON.stringify(value).");
      const put = (key: Bytes): TxnOperation => ({ kind: "put", key, value: utf8(value) });
      const done = await write(layer, name, put, options);
      return "ok" in done ? done : { ok: true, revision: done.revision };
    },
    delete: async (name, options = {}) => {
      const done = await write(layer, name, (key) => ({ kind: "deleteRange", key }), options);
      if ("ok" in done) return done;
      const [response] = done.responses;
      const existed = response?.kind === "deleteRange" && response.deleted > 0;
      return deleted(`key ${nameText(name, "key")}`, existed);
    },
    watch: (keys, options) => keepingAlive(layer, changes(layer, keys, options)),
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
  const key = (layer.prefix + utf8(nameText(name, "key"))) as Bytes;
  const compare = [...conditions];
  if ("ifRevision" in options) {
    // The revision of an entry that was not found is undefined: ignoring it would overwrite what others wrote.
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

async function* changes(
  layer: CommitmentLayer,
  keys: KvKeys,
  options: Parameters<Kv["watch"]>[1] = {},
): AsyncGenerator<KvChange, void> {
  const { key, end, object } = selected(layer, keys);
  requireKnownOptions(object, options, { fromRevision: true, signal: true });
  const { signal } = options;
  let startRevision = options.fromRevision;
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

function selected(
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
