/**
 * Deletes the expired entries under a prefix, page by page. All entries share one deadline in the
 * deadline index.
 *
 * Invariants:
 * - I1 While any entry has an expiry time, a sweep is scheduled. A marker key, equal to the prefix,
 *   records this.
 * - I2 After the last entry is deleted, neither the marker nor a deadline remains.
 * - I3 A sweep deletes only entries that it can read. It passes over the others.
 * - I4 While a large entry exists, the marker bounds its size, and the sweep limits its pages by bytes.
 * - I5 An entry that expires much earlier than the others brings the next sweep forward.
 *
 * Cost: each sweep reads every entry. The next sweep starts after the entries' average remaining
 * lifetime.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { STEPS_MAX, stepsLeft } from "../../../contract/budget.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { parseNumbers } from "./numbers.ts";
import { byPrefix, deadlineProcedure, rangeByBytes } from "./procedure.ts";
import * as is from "./schema.ts";

const sweepState = is.where(
  is.shape({
    prefix: is.prefix,
    /** The last key that the sweep has visited. */
    from: is.key,
    /** The number of entries kept so far. `leftMs` is the sum of their remaining lifetimes. */
    kept: is.count,
    leftMs: is.number,
  }),
  "a sweep whose position is under its prefix",
  ({ prefix, from }) => from.startsWith(prefix),
);
type SweepState = is.Read<typeof sweepState>;

const PAGE = 64;
/** A full page of entries up to this size is half of what a transaction may read. */
const SMALL_BYTES = 131_072;
/** A sweep that is brought forward still waits this long per entry that the last sweep kept. */
const PAUSE_MS_PER_ENTRY = 1;
/** A sweep is brought forward only if that divides its delay by more than this. */
const EARLIER_FACTOR = 4;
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
      const marker = markerOf(tx, prefix);
      const largeBytes = marker?.largeBytes ?? 0;
      const next = (atMs: number): void =>
        scheduleSweep(tx, sweep, prefix, atMs, {
          largeBytes,
          earliestAt: tx.now + kept * PAUSE_MS_PER_ENTRY,
        });
      // A client first runs this without the marker, and then fetches all that it has tried to read.
      const bytesMax = marker && Math.max(largeBytes, SMALL_BYTES);
      const { kvs, more } = rangeByBytes(tx, `${from}\0` as Bytes, end, PAGE, bytesMax);
      let last: KeyValue | undefined;
      let endless = 0;
      for (const kv of kvs) {
        // Entries with many small values are expensive to parse.
        if (last !== undefined && stepsLeft() < STEPS_MAX / 2) break;
        last = kv;
        const endsInMs = (endsAt(kv) ?? Infinity) - tx.now;
        if (endsInMs === Infinity) endless++;
        else if (endsInMs > 0) [kept, leftMs] = [kept + 1, leftMs + endsInMs];
        else tx.delete(kv.key);
      }
      if (last !== undefined && (more || last !== kvs.at(-1)))
        tx.setDeadline(tx.now, prefix, sweep, { prefix, from: last.key, kept, leftMs });
      else if (kept > 0) next(tx.now + leftMs / kept);
      // Keep the marker of large entries until a sweep finds the range empty.
      else if (largeBytes > 0 && kvs.length > 0) next(tx.now + PAUSE_MS);
      else if (from === prefix || (endless === 0 && isEmptyUpTo(tx, prefix, from)))
        tx.delete(prefix as Bytes);
      else next(tx.now + PAUSE_MS);
    },
    byPrefix,
  );
  return sweep;
}

/**
 * Schedules a sweep of `prefix` for an entry that expires at `atMs`, unless a sweep is already
 * scheduled soon enough.
 */
export function sweepLater(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  atMs: number,
): void {
  const marker = markerOf(tx, prefix);
  if (marker === undefined)
    return scheduleSweep(tx, sweep, prefix, atMs, { largeBytes: 0, earliestAt: 0 });
  const wantedAt = Math.max(atMs, marker.earliestAt, tx.now + PAUSE_MS_MIN);
  if (!(marker.dueAt - tx.now > EARLIER_FACTOR * (wantedAt - tx.now))) return;
  tx.cancelDeadline(marker.dueAt, prefix);
  scheduleSweep(tx, sweep, prefix, wantedAt, marker);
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
  if (value.length <= SMALL_BYTES) return;
  const marker = markerOf(tx, prefix);
  if (value.length <= (marker?.largeBytes ?? 0)) return;
  // Round up, so that the marker rarely changes.
  const largeBytes = 2 ** (32 - Math.clz32(value.length - 1));
  if (marker !== undefined) putMarker(tx, prefix, { ...marker, largeBytes });
  else scheduleSweep(tx, sweep, prefix, tx.now, { largeBytes, earliestAt: 0 });
}

/** A read over the deleted page would fetch as many keys again, which is too many for a commit on etcd. */
function isEmptyUpTo(tx: Tx, prefix: string, last: string): boolean {
  return tx.range(`${prefix}\0` as Bytes, `${last}\0` as Bytes, { limit: 1 }).length === 0;
}

function scheduleSweep(
  tx: Tx,
  sweep: Procedure<SweepState, void>,
  prefix: string,
  atMs: number,
  marker: Omit<Marker, "dueAt">,
): void {
  // Without a minimum delay, each short-lived entry would cause its own sweep.
  const dueAt = Math.ceil(Math.max(atMs, tx.now + PAUSE_MS_MIN));
  putMarker(tx, prefix, { ...marker, dueAt });
  tx.setDeadline(dueAt, prefix, sweep, { prefix, from: prefix, kept: 0, leftMs: 0 });
}

/** The value of the marker key, stored as three numbers. */
interface Marker {
  /** When the next sweep starts, and the earliest time to which it may be brought forward. */
  readonly dueAt: number;
  readonly earliestAt: number;
  /** No entry is larger than this. It is 0 while all entries are small. */
  readonly largeBytes: number;
}

function markerOf(tx: Tx, prefix: string): Marker | undefined {
  const value = tx.get(prefix as Bytes)?.value;
  if (value === undefined) return undefined;
  const numbers = parseNumbers(value, 3) ?? [];
  return { dueAt: numbers[0] ?? 0, earliestAt: numbers[1] ?? 0, largeBytes: numbers[2] ?? 0 };
}

function putMarker(tx: Tx, prefix: string, { dueAt, earliestAt, largeBytes }: Marker): void {
  tx.put(prefix as Bytes, `${dueAt} ${Math.ceil(earliestAt)} ${largeBytes}` as Bytes);
}
