/** Changes many items of an object, and deletes the records of items that have ended. */
import type { Bytes } from "../../../base/bytes.ts";
import { requireCallback, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { PrimitiveObject, Refused } from "./object.ts";
import { readPages, type Selection } from "./pages.ts";
import { type Accepted, notFound, stillOpen } from "./results.ts";

export interface BulkOptions extends CallOptions {
  /** Called after each page, with the number of items changed so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

const PAGING = { limit: 32, isSnapshot: false, keysOnly: true };

/** Calls `change` with what follows `part` in each key, page by page. Counts the true results. */
export async function changeAll(
  on: PrimitiveObject,
  keys: string | Selection,
  options: BulkOptions = {},
  change: (rest: Bytes, call: CallOptions, listedAt: number) => Promise<boolean>,
): Promise<number> {
  requireCallOptions(on.object, options, { onProgress: true });
  const { onProgress, ...call } = options;
  const { part, where }: Selection = typeof keys === "string" ? { part: keys } : keys;
  if (onProgress !== undefined) requireCallback(on.object, onProgress);
  const { length } = on.withNamespace(on.key(part));
  let began: number | undefined;
  let changed = 0;
  for await (const { kvs, revision } of readPages(on, part, call, { ...PAGING, where })) {
    const last = (began ??= revision);
    // Skip the keys that entered the selection later. Otherwise a failing job could be retried forever.
    const older = kvs.filter((kv) => (where ? kv.modRevision : kv.createRevision) <= last);
    const changes = older.map(({ key }) => change(key.slice(length) as Bytes, call, last));
    changed += (await Promise.all(changes)).filter(Boolean).length;
    onProgress?.(changed);
  }
  return changed;
}

/** Records that remain after their items have ended. Nothing else may refer to such a record. */
export interface EndedRecords {
  hasEnded(kv: KeyValue): boolean;
  /** The keys that are deleted together with the record at `key`. */
  keysBeside?(key: Bytes): readonly Bytes[];
}

/** Deletes the record of `item` if it has ended. */
export async function deleteEnded(
  on: PrimitiveObject,
  key: Bytes,
  item: string,
  records: EndedRecords,
  call: CallOptions = {},
): Promise<Accepted | Refused<"not-found" | "open">> {
  for (;;) {
    const { kv } = await on.read(key, call);
    if (kv === undefined) return notFound(item);
    if (!records.hasEnded(kv)) return stillOpen(item);
    const target = { kind: "mod", value: kv.modRevision } as const;
    const compare = [{ key: kv.key, result: "equal", target }] as const;
    const success = [key, ...(records.keysBeside?.(key) ?? [])].map(
      (each) => ({ kind: "deleteRange", key: on.withNamespace(each) }) as const,
    );
    const { succeeded } = await on.call({ kind: "txn", compare, success, failure: [] }, call);
    if (succeeded) return { ok: true, duplicate: false };
  }
}

/** Deletes the records under `part` that have ended, and returns their count. */
export function deleteAllEnded(
  on: PrimitiveObject,
  part: string,
  records: EndedRecords,
  options: BulkOptions | undefined,
): Promise<number> {
  return changeAll(on, part, options, async (rest, call) => {
    const key = (on.key(part) + rest) as Bytes;
    return (await deleteEnded(on, key, "", records, call)).ok;
  });
}
