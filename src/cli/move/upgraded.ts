/** Converts the content of an export file that an earlier release has written. */
import { MOVE_PAGE_BYTES, MOVE_PAGE_KEYS, type MovedLease } from "../../contract/move.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { upgradeKeys } from "../../upgrade/keys.ts";
import { upgradeRow } from "../../upgrade/postgres.ts";
import { KeyList } from "../../upgrade/stores.ts";
import type { Batch } from "./side.ts";

/**
 * Holds all keys in memory, because the conversion of a record can change keys anywhere in its object.
 * The same arguments give the same batches, as a resumed import requires.
 */
export async function* upgraded(
  batches: AsyncIterable<Batch>,
  revision: number,
  nowMs: number,
): AsyncGenerator<Batch> {
  const kvs: KeyValue[] = [];
  const leases = new Map<bigint, MovedLease>();
  const tables: Batch[] = [];
  for await (const batch of batches) {
    if (batch.kind === "rows") {
      tables.push({ ...batch, rows: batch.rows.map((row) => upgradeRow(batch.table, row)) });
      continue;
    }
    kvs.push(...batch.kvs);
    for (const lease of batch.leases) leases.set(lease.id, lease);
  }
  const keys = new KeyList(kvs, revision, nowMs);
  await upgradeKeys(keys);
  yield* tables;
  for (const page of pagesOf(keys.all())) {
    const ids = new Set(page.map(({ lease }) => lease));
    yield { kind: "keys", kvs: page, leases: [...ids].flatMap((id) => leases.get(id) ?? []) };
  }
}

function* pagesOf(kvs: readonly KeyValue[]): Generator<readonly KeyValue[]> {
  let page: KeyValue[] = [];
  let bytes = 0;
  for (const kv of kvs) {
    page.push(kv);
    bytes += kv.key.length + kv.value.length;
    if (page.length < MOVE_PAGE_KEYS && bytes < MOVE_PAGE_BYTES) continue;
    yield page;
    page = [];
    bytes = 0;
  }
  if (page.length > 0) yield page;
}
