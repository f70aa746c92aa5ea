/** Builds the plain requests of a document. Each `part` is a key below the document's prefix. */
import { fail, type QuorateError } from "../../../base/errors.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Compare, TxnRequest, TxnResponse } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { type PrimitiveObject, withObjectName } from "../../kit/object/object.ts";

export function keyOf(on: PrimitiveObject, part: string): Bytes {
  return on.withNamespace(on.key(part));
}

/** Returns the range of the keys that start with `part`. */
export function rangeOf(on: PrimitiveObject, part: string): { key: Bytes; end: Bytes } {
  const key = keyOf(on, part);
  return { key, end: prefixEnd(key) };
}

export function equals(on: PrimitiveObject, part: string, target: Compare["target"]): Compare {
  return { key: keyOf(on, part), result: "equal", target };
}

/** Sends a transaction. Cost: one round trip, and a flush if it writes. */
export function commit(
  on: PrimitiveObject,
  { compare = [], success = [], failure = [] }: Partial<TxnRequest>,
  { signal, timeoutMs }: CallOptions,
): Promise<TxnResponse> {
  const request = { kind: "txn", compare, success, failure } as const;
  return withObjectName(on, on.layer.keyspace.call(request, { signal, timeoutMs }));
}

export function damaged(on: PrimitiveObject, what: string): QuorateError {
  const remedy = "Another program has changed its keys. Restore a backup, or delete the document.";
  return fail("DAMAGED", { object: on.object, what, remedy });
}
