/**
 * Deletes the expired entries under a prefix, page by page. All entries share one deadline in the
 * due index.
 *
 * Invariants:
 * - I1 While any entry has an expiry time, a sweep is scheduled. A marker key, equal to the prefix,
 *   records this.
 * - I2 After the last entry is deleted, neither the marker nor a deadline remains.
 *
 * Cost: each sweep reads every entry. The next sweep starts after the entries' average remaining
 * lifetime.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Procedure, Tx } from "../../contract/procedure.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { deadlineProcedure } from "./procedure.ts";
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
const PAUSE_MS_MIN = 1_000;
/**
 * A sweep misses entries that are added to keys it has already passed. If only such entries remain,
 * the next sweep starts after this delay.
 */
const PAUSE_MS = 60_000;

/**
 * Declares a procedure that deletes expired entries. `endsAt` returns an entry's expiry time in ms,
 * or Infinity if it has none yet. Call `sweepLater` whenever you set an expiry time. The swept
 * prefix must end with `/`.
 */
export function sweepProcedure(
  name: string,
  endsAt: (kv: KeyValue) => number,
): Procedure<SweepState, void> {
  const sweep: Procedure<SweepState, void> = deadlineProcedure(
    name,
    sweepState,
    (tx, { prefix, from, ...totals }) => {
      const end = `${prefix.slice(0, -1)}0` as Bytes;
      let { kept, leftMs } = totals;
      const page = tx.range(`${from}\0` as Bytes, end, { limit: PAGE });
      for (const kv of page) {
        const endsInMs = endsAt(kv) - tx.now;
        if (endsInMs === Infinity) continue;
        if (endsInMs > 0) [kept, leftMs] = [kept + 1, leftMs + endsInMs];
        else tx.delete(kv.key);
      }
      const last = page.at(-1);
      if (last !== undefined && page.length === PAGE)
        tx.due(tx.now, prefix, sweep, { prefix, from: last.key, kept, leftMs });
      else if (kept > 0) scheduleSweep(tx, sweep, prefix, tx.now + leftMs / kept);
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
  if (tx.get(prefix as Bytes) === undefined) scheduleSweep(tx, sweep, prefix, atMs);
}

function scheduleSweep(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  atMs: number,
): void {
  tx.put(prefix as Bytes, "1" as Bytes);
  // Without a minimum delay, each short-lived entry would cause its own sweep.
  const dueAt = Math.max(atMs, tx.now + PAUSE_MS_MIN);
  tx.due(dueAt, prefix, sweep, { prefix, from: prefix, kept: 0, leftMs: 0 });
}
