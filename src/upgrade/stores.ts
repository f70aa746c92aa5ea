/** Adapts a running store, or a list of keys, to an upgrade. */
import type { Bytes } from "../base/bytes.ts";
import { QuorateError } from "../base/errors.ts";
import type * as contract from "../contract/requests.ts";
import type { Change, OldStore } from "./change.ts";

export type Call = <R extends contract.RangeRequest | contract.TxnRequest>(
  request: R,
) => Promise<contract.ResponseOf[R["kind"]]>;

export function storeBehind(call: Call, nowMs: number): OldStore {
  const range: OldStore["range"] = async (key, end, limit) => {
    try {
      return (await call({ kind: "range", key, end, limit, skipCount: true })).kvs;
    } catch (error) {
      if (limit === 1 || !QuorateError.is(error, "TOO_LARGE")) throw error;
      return await range(key, end, Math.ceil(limit / 8));
    }
  };
  return {
    nowMs,
    range,
    get: async (key) => (await call({ kind: "range", key })).kvs[0],
    commit: async (change) => (await call(transactionOf(change))).succeeded,
  };
}

function transactionOf({ reads, writes }: Change): contract.TxnRequest {
  const compare = [...reads].map(([key, kv]): contract.Compare => ({
    key,
    result: "equal",
    target: { kind: "mod", value: kv?.modRevision ?? 0 },
  }));
  const success = [...writes].map(([key, value]): contract.TxnOperation =>
    value === undefined
      ? { kind: "deleteRange", key }
      : { kind: "put", key, value, lease: reads.get(key)?.lease ?? 0n },
  );
  return { kind: "txn", compare, success, failure: [] };
}

/** Keys in memory, such as those of an export file. A key keeps its revisions when it changes. */
export class KeyList implements OldStore {
  readonly nowMs: number;
  readonly #revision: number;
  readonly #byKey: Map<Bytes, contract.KeyValue>;
  /** The keys at the start. No converter needs to see the others in a range. */
  readonly #sorted: readonly Bytes[];

  /** New keys get `revision`. */
  constructor(kvs: readonly contract.KeyValue[], revision: number, nowMs: number) {
    this.nowMs = nowMs;
    this.#revision = revision;
    this.#byKey = new Map(kvs.map((kv) => [kv.key, kv]));
    this.#sorted = [...this.#byKey.keys()].sort();
  }

  /** Returns all keys in order. */
  all(): readonly contract.KeyValue[] {
    return [...this.#byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  get(key: Bytes): Promise<contract.KeyValue | undefined> {
    return Promise.resolve(this.#byKey.get(key));
  }

  range(key: Bytes, end: Bytes, limit: number): Promise<readonly contract.KeyValue[]> {
    const kvs: contract.KeyValue[] = [];
    const stop = this.#indexOf(end);
    for (let at = this.#indexOf(key); at < stop && kvs.length < limit; at++) {
      const kv = this.#byKey.get(this.#sorted[at] as Bytes);
      if (kv !== undefined) kvs.push(kv);
    }
    return Promise.resolve(kvs);
  }

  commit({ writes }: Change): Promise<boolean> {
    const revision = this.#revision;
    const fresh = { createRevision: revision, modRevision: revision, version: 1, lease: 0n };
    for (const [key, value] of writes) {
      if (value === undefined) this.#byKey.delete(key);
      else this.#byKey.set(key, { ...(this.#byKey.get(key) ?? fresh), key, value });
    }
    return Promise.resolve(true);
  }

  /** Returns the number of keys before `key`. */
  #indexOf(key: Bytes): number {
    let low = 0;
    let high = this.#sorted.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#sorted[middle] as Bytes) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
