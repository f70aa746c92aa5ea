/**
 * Decides which of a source's data a target gets, and in which form.
 *
 * - A short lease is a session. The move waits until it has expired, and leaves its keys behind.
 * - A guard is a row on PostgreSQL, and a key everywhere else.
 * - All other keys are copied with their revisions. Only `adapt.ts` adds keys or changes a value.
 */
import type { Bytes } from "../../base/bytes.ts";
import { asciiJson } from "../../contract/json-data.ts";
import type { MovePage } from "../../contract/move.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { keyText } from "../../backends/postgres/transactions/join.ts";
import { guardRecord } from "../../mechanisms/selection/guard/procedures.ts";
import type { Batch, Row, SideKind } from "./side.ts";

/** A lease with a longer TTL is copied with its keys, so its locks stay held in the target. */
const SESSION_TTL_MS_MAX = 60_000;
const GUARD_KEY = /^(ns\/[^/]+\/)*guard\/[^/]+\/last$/;

/** Returns the longest TTL of a session that has a key in the page, or 0. */
export function sessionTtlOf({ leases }: MovePage): number {
  return Math.max(0, ...leases.map(({ ttlMs }) => ttlMs).filter((ms) => ms <= SESSION_TTL_MS_MAX));
}

/** Returns what a target of this kind stores for `batch`. Rows come before keys. */
export function carry(batch: Batch, target: SideKind): readonly Batch[] {
  if (batch.kind === "rows") {
    if (target === "postgres" || target === "export") return [batch];
    // The plan refuses a move that would lose the other tables.
    if (batch.table !== "guards") return [];
    const kvs = batch.rows.map(guardKey).sort((a, b) => (a.key < b.key ? -1 : 1));
    return [{ kind: "keys", kvs, leases: [] }];
  }
  const leases = batch.leases.filter(({ ttlMs }) => ttlMs > SESSION_TTL_MS_MAX);
  const kept = new Set([0n, ...leases.map(({ id }) => id)]);
  const [kvs, rows] = [[] as KeyValue[], [] as Row[]];
  for (const kv of batch.kvs.filter(({ lease }) => kept.has(lease))) {
    const row = target === "postgres" ? guardRow(kv) : undefined;
    if (row === undefined) kvs.push(kv);
    else rows.push(row);
  }
  const batches: Batch[] = rows.length > 0 ? [{ kind: "rows", table: "guards", rows }] : [];
  return kvs.length > 0 ? [...batches, { kind: "keys", kvs, leases }] : batches;
}

function guardRow(kv: KeyValue): Row | undefined {
  const guard = GUARD_KEY.test(kv.key) ? guardRecord.read(kv) : undefined;
  return guard && { key: keyText(kv.key), token: guard.token, holder: asciiJson(guard.holder) };
}

function guardKey(row: Row): KeyValue {
  const key = JSON.parse(`"${row["key"] as string}"`) as Bytes;
  const holder = JSON.parse(row["holder"] as string) as string;
  const value = guardRecord.encode({ token: row["token"] as number, holder });
  return { key, value, createRevision: 1, modRevision: 1, version: 1, lease: 0n };
}
