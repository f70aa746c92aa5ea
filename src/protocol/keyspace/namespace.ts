/**
 * Translates between the keys of a caller and those of the store. The caller's keys lack the prefix
 * of its namespace, so it has no way to name a key outside.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { KeyRange } from "../../contract/auth.ts";
import type { WatchBatch } from "../../contract/keyspace.ts";
import { prefixRange } from "../../contract/range.ts";
import {
  OPEN_END,
  type KeyValue,
  type TxnOperation,
  type TxnOperationResponse,
} from "../../contract/requests.ts";

/** Moves a range into the namespace. An open range ends where the namespace ends. */
export function rangeWithin<R extends KeyRange>(prefix: Bytes, range: R): R {
  const { key, end } = range;
  if (end === undefined) return { ...range, key: prefix + key };
  const last = end === OPEN_END ? prefixRange(prefix).end : prefix + end;
  return { ...range, key: prefix + key, end: last };
}

/** Moves every key of an operation into the namespace, at any depth. */
export function operationWithin(prefix: Bytes, operation: TxnOperation): TxnOperation {
  if (operation.kind !== "txn") return rangeWithin(prefix, operation);
  return {
    kind: "txn",
    compare: operation.compare.map((each) => rangeWithin(prefix, each)),
    success: operation.success.map((each) => operationWithin(prefix, each)),
    failure: operation.failure.map((each) => operationWithin(prefix, each)),
  };
}

/** Returns a copy of `response` in which `map` has replaced each entry. */
export function mapEntries(
  response: TxnOperationResponse,
  map: (kv: KeyValue) => KeyValue,
): TxnOperationResponse {
  switch (response.kind) {
    case "range":
      return { ...response, kvs: response.kvs.map(map) };
    case "put":
      return { ...response, prevKv: response.prevKv && map(response.prevKv) };
    case "deleteRange":
      return { ...response, prevKvs: response.prevKvs.map(map) };
    case "txn":
      return { ...response, responses: response.responses.map((each) => mapEntries(each, map)) };
  }
}

/** Removes the prefix from the entries that go to a caller, and measures them. */
export class Outgoing {
  readonly #prefix: Bytes;
  keys = 0;
  bytes = 0;

  constructor(prefix: Bytes) {
    this.#prefix = prefix;
  }

  entry(kv: KeyValue): KeyValue {
    const { key, value, createRevision, modRevision, version, lease } = kv;
    this.keys++;
    this.bytes += key.length + value.length;
    const own = key.slice(this.#prefix.length) as Bytes;
    return { key: own, value, createRevision, modRevision, version, lease };
  }

  batch(batch: WatchBatch): WatchBatch {
    const events = batch.events.map(({ kind, kv, prevKv }) => ({
      kind,
      kv: this.entry(kv),
      prevKv: prevKv && this.entry(prevKv),
    }));
    return { ...batch, events };
  }
}
