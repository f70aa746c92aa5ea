/**
 * Deletes the expired entries under a prefix, page by page. All entries share one deadline in the
 * due index.
 *
 * Invariants:
 * - I1 While any entry has an expiry time, a sweep is scheduled. A marker key, equal to the prefix,
 *   records this.
 * - I2 After the last entry is deleted, neither the marker nor a deadline remains.
 * - I3 A sweep deletes only entries that it can read. It passes over the others.
 * - I4 While a large entry exists, the marker says so, and the sweep limits its pages by bytes.
 *
 * Cost: each sweep reads every entry. The next sweep starts after the entries' average remaining
 * lifetime.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Procedure, Tx } from "../../contract/procedure.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { deadlineProcedure, rangeByBytes } from "./procedure.ts";
import * as is from "./schema.ts";

interface SweepState {
  readonly prefix: string;
  /** The last key that the sweep has visited. */
  readonly from: string;
  /** The number of entries kept so far. `leftMs` is the sum of their remaining lifetimes. */
  readonly kept: number;
  readonly leftMs: number;
}

const sweepState = is.where(
  is.struct<SweepState>({ prefix: is.prefix, from: is.key, kept: is.count, leftMs: is.number }),
  "a sweep whose position is under its prefix",
  ({ prefix, from }) => from.startsWith(prefix),
);

const PAGE = 64;
/** A full page of entries up to this size is half of what a transaction may read. */
const SMALL_BYTES = 131_072;
const HAS_LARGE = "large" as Bytes;
const PAUSE_MS_MIN = 1_000;
/**
 * A sweep misses entries that are added to keys it has already passed. If only such entries remain,
 * the next sweep starts after this delay.
 */
const PAUSE_MS = 60_000;

/**
 * Declares a procedure that deletes expired entries. `endsAt` returns an entry's expiry time in ms,
 * Infinity if it has none yet, or undefined if the entry is unreadable. Call `sweepLater` whenever
 * you set an expiry time. The swept prefix must end with `/`.
 */
export function sweepProcedure(
  name: string,
  endsAt: (kv: KeyValue) => number | undefined,
): Procedure<SweepState, void> {
  const sweep: Procedure<SweepState, void> = deadlineProcedure(
    name,
    sweepState,
    (tx, { prefix, from, ...totals }) => {
      const end = `${prefix.slice(0, -1)}0` as Bytes;
      let { kept, leftMs } = totals;
      const hasLarge = tx.get(prefix as Bytes)?.value === HAS_LARGE;
      const { kvs, more } = readPage(tx, `${from}\0` as Bytes, end, hasLarge);
      for (const kv of kvs) {
        const endsInMs = (endsAt(kv) ?? Infinity) - tx.now;
        if (endsInMs === Infinity) continue;
        if (endsInMs > 0) [kept, leftMs] = [kept + 1, leftMs + endsInMs];
        else tx.delete(kv.key);
      }
      const last = kvs.at(-1);
      if (last !== undefined && more)
        tx.due(tx.now, prefix, sweep, { prefix, from: last.key, kept, leftMs });
      else if (kept > 0) scheduleSweep(tx, sweep, prefix, tx.now + leftMs / kept);
      // Keep the marker of large entries until a sweep finds the range empty.
      else if (hasLarge && kvs.length > 0) scheduleSweep(tx, sweep, prefix, tx.now + PAUSE_MS);
      else if (from === prefix || tx.range(`${prefix}\0` as Bytes, end, { limit: 1 }).length === 0)
        tx.delete(prefix as Bytes);
      else scheduleSweep(tx, sweep, prefix, tx.now + PAUSE_MS);
    },
    ({ prefix }) => prefix,
  );
  return sweep;
}

/**
 * Schedules a sweep of `prefix` for an entry that expires at `atMs`, unless a sweep is already
 * scheduled.
 */
export function sweepLater(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  atMs: number,
): void {
  if (tx.get(prefix as Bytes) !== undefined) return;
  tx.put(prefix as Bytes, "1" as Bytes);
  scheduleSweep(tx, sweep, prefix, atMs);
}

/**
 * Stores an entry that contains a user's data, and tells the sweep if it is large (I4). Paging by
 * bytes takes many round trips on etcd and PostgreSQL, so a sweep of small entries avoids it.
 */
export function putSwept(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  { key, value }: Pick<KeyValue, "key" | "value">,
): void {
  tx.put(key, value);
  if (value.length <= SMALL_BYTES || tx.get(prefix as Bytes)?.value === HAS_LARGE) return;
  sweepLater(tx, sweep, prefix, tx.now);
  tx.put(prefix as Bytes, HAS_LARGE);
}

function readPage(
  tx: Tx,
  key: Bytes,
  end: Bytes,
  hasLarge: boolean,
): ReturnType<typeof rangeByBytes> {
  if (hasLarge) return rangeByBytes(tx, key, end, PAGE);
  const kvs = tx.range(key, end, { limit: PAGE });
  return { kvs, more: kvs.length === PAGE };
}

function scheduleSweep(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  atMs: number,
): void {
  // Without a minimum delay, each short-lived entry would cause its own sweep.
  const dueAt = Math.max(atMs, tx.now + PAUSE_MS_MIN);
  tx.due(dueAt, prefix, sweep, { prefix, from: prefix, kept: 0, leftMs: 0 });
}
