/**
 * Reads one side of a move, and sums it up in constant memory.
 *
 * The digest is the sum of the SHA-256 hashes of all keys and rows. It does not depend on their
 * order, which differs between backends. It covers values, revisions, versions and leases.
 *
 * Source: Clarke et al., "Incremental Multiset Hash Functions" (ASIACRYPT 2003).
 */
import { createHash } from "node:crypto";
import { type Bytes, EMPTY, text } from "../../base/bytes.ts";
import { DEADLINE_PREFIX } from "../../contract/deadline.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { carry, sessionTtlOf } from "./carry.ts";
import type { Batch, Row, SideKind, Table } from "./side.ts";

/**
 * An idempotency key that expires within this time is copied but not compared, because it may
 * expire between the reads of the source and the target.
 */
const EXPIRING_MS = 3_600_000;

export class Survey {
  keys = 0;
  bytes = 0;
  /** The rows of the source, whether or not the target can store them. */
  readonly rows: Record<Table, number> = { guards: 0, once: 0, staged: 0 };
  /** When the last row of `once` expires. */
  onceExpiresAtMs = 0;
  longestKey: Bytes = EMPTY;
  largest: { readonly key: Bytes; readonly bytes: number } = { key: EMPTY, bytes: 0 };
  /** The longest TTL of a session that holds something. */
  sessionTtlMs = 0;
  /** The number of keys whose lease is too long to count as a session. */
  leasedKeys = 0;
  /** Deadlines that run with limited permissions. */
  scopedDeadlines = 0;
  digest = 0n;
  readonly #target: SideKind;
  readonly #nowMs: number;

  /** Two digests can be compared only if `nowMs` is the same. */
  constructor(target: SideKind, nowMs: number) {
    this.#target = target;
    this.#nowMs = nowMs;
  }

  async addAll(batches: AsyncIterable<Batch>, progress?: (keys: number) => void): Promise<this> {
    for await (const batch of batches) {
      this.#addLeftOut(batch);
      for (const carried of carry(batch, this.#target)) {
        if (carried.kind === "keys") for (const kv of carried.kvs) this.#addKey(kv);
        else for (const row of carried.rows) this.#addRow(carried.table, row);
      }
      progress?.(this.keys);
    }
    return this;
  }

  #addLeftOut(batch: Batch): void {
    if (batch.kind === "keys") {
      this.sessionTtlMs = Math.max(this.sessionTtlMs, sessionTtlOf(batch));
      return;
    }
    this.rows[batch.table] += batch.rows.length;
    if (batch.table !== "once") return;
    const expiries = batch.rows.map((row) => Number(row["expires"]));
    this.onceExpiresAtMs = Math.max(this.onceExpiresAtMs, ...expiries);
  }

  #addKey({ key, value, createRevision, modRevision, version, lease }: KeyValue): void {
    const bytes = key.length + value.length;
    this.keys++;
    this.bytes += bytes;
    if (key.length > this.longestKey.length) this.longestKey = key;
    if (bytes > this.largest.bytes) this.largest = { key, bytes };
    if (lease !== 0n) this.leasedKeys++;
    if (key.startsWith(DEADLINE_PREFIX) && hasScope(value)) this.scopedDeadlines++;
    const numbers = [createRevision, modRevision, version, lease, key.length].join();
    this.#addHash(`${numbers} ${key}${value}`, "latin1");
  }

  #addRow(table: Table, row: Row): void {
    if (table === "once" && Number(row["expires"]) < this.#nowMs + EXPIRING_MS) return;
    this.#addHash(table + JSON.stringify(row), "utf8");
  }

  #addHash(item: string, encoding: "latin1" | "utf8"): void {
    const hash = createHash("sha256").update(item, encoding).digest("hex");
    this.digest = BigInt.asUintN(256, this.digest + BigInt(`0x${hash}`));
  }
}

function hasScope(value: Bytes): boolean {
  if (!value.includes('"scope"')) return false;
  try {
    return (JSON.parse(text(value)) as { readonly scope?: unknown }).scope !== undefined;
  } catch {
    return false;
  }
}
