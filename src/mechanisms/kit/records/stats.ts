/**
 * Stores what an object has done: by the minute for 6 hours, and by the hour for 7 days.
 *
 * Keys, after the `base` that the primitive chooses. Each value has one line for each period.
 * - `c<lane>`: the latest minutes of one lane, newest first, followed by a tab and a note. A lane
 *   usually holds one minute. Writers that must not conflict use different lanes.
 * - `m<slot>` and `h<slot>`: the pages. An `m` page has the earlier minutes of one hour, and an `h`
 *   page has the hours of one day. Slots are reused.
 *
 * Invariants:
 * - I1 A count commits with the change that it counts. Nothing here sets a deadline.
 * - I2 A minute is in its lane or in the pages, never in both.
 * - I3 The size is bounded. An unreadable line counts as absent.
 * - I4 A nearly full store counts nothing, and deletes these keys (`object-history.ts`).
 */
import type { Bytes } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { RangeRequest, ResponseOf } from "../../../contract/requests.ts";
import { dateOf } from "../values/date-of.ts";
import { prefixEnd } from "../values/name.ts";
import { parseNumbers } from "./numbers.ts";
import type { PrimitiveObject } from "../object/object.ts";

/** What has happened to the jobs, runs or events of an object. */
export interface Counts {
  /** Includes those that had ended, and were opened again by a retry. */
  readonly added: number;
  readonly done: number;
  /** Failed for good. */
  readonly failed: number;
  readonly cancelled: number;
  /** How many attempts have begun, and how long they had waited in all since they were due. */
  readonly started: number;
  readonly waitedMs: number;
  /** How many attempts have ended, and how long they had run in all. */
  readonly attempts: number;
  readonly workedMs: number;
}

/** The counts of one minute or hour. */
export interface PeriodStats extends Counts {
  /** The start of the period, by the backend's clock. */
  readonly at: Date;
}

export interface StatsOptions extends CallOptions {
  /** "minute" covers the last 6 hours, and "hour" the last 7 days. Default: "minute". */
  readonly by?: "minute" | "hour" | undefined;
}

/** The recent work of an object. */
export interface Activity {
  /** The mean rates over about 5 minutes. */
  readonly addedPerMin: number;
  readonly endedPerMin: number;
  /** How many items have ended in each of the last 30 minutes, oldest first. */
  readonly ended: readonly number[];
  /** How long the backlog needs to drain at these rates. Absent if it is empty or does not shrink. */
  readonly etaMs?: number | undefined;
}

const FIELDS = [
  "added",
  "done",
  "failed",
  "cancelled",
  "started",
  "waitedMs",
  "attempts",
  "workedMs",
] as const;
const MINUTE_MS = 60_000;
/** The lengths of a period and of a page in minutes, and the number of full pages. */
const SCALES = {
  minute: { part: "m", period: 1, page: 60, pages: 6 },
  hour: { part: "h", period: 60, page: 1_440, pages: 7 },
} as const;
type Scale = (typeof SCALES)[keyof typeof SCALES];
const [RATE_MINUTES, SHOWN_MINUTES] = [5, 30];
/**
 * The maximum number of lines read from one value. A lane is longest if all its writers set
 * `isBrief`: it then has up to 360 per-minute lines and 168 per-hour lines.
 */
const LINES_MAX = 600;

/** The minute at which a period starts, and then its `FIELDS`. */
type Line = readonly [minute: number, ...counts: number[]];

interface LaneOptions {
  /** Set if the transaction may be near its key limit. Only the lane is written, and no pages. */
  readonly isBrief?: boolean | undefined;
  /** Updates the note: a short text that the caller stores in the lane's value to save a key. */
  readonly note?: ((before: string) => string) | undefined;
}

/**
 * Adds to the counts of this minute. Call it after the step's other writes. Cost: one key, and two more
 * for the first call in a minute.
 */
export function addCounts(
  tx: Tx,
  base: string,
  lane: string,
  counts: Partial<Counts>,
  { isBrief = false, note }: LaneOptions = {},
): void {
  if (tx.room !== "ample") return;
  const [key, now] = [`${base}c${lane}` as Bytes, Math.floor(tx.now / MINUTE_MS)];
  const [all, noted] = cutAt("\t", tx.get(key)?.value ?? "");
  const [first, others] = cutAt("\n", all);
  const latest = lineOf(first);
  // The clock of another writer may be a little ahead.
  const sums = latest?.[0] === now || latest?.[0] === now + 1 ? latest : undefined;
  let [value, earlier] = [String(sums?.[0] ?? now), sums ? others : all];
  FIELDS.forEach((name, at) => {
    value += ` ${plus(Math.max(0, Math.round(counts[name] ?? 0)), sums?.[at + 1])}`;
  });
  if (earlier !== "" && !isBrief) earlier = moveToPages(tx, base, now, earlier);
  else if (earlier !== "" && !sums) earlier = withOldMinutesAsHours(now, earlier);
  tx.put(key, `${value}${earlier && "\n"}${earlier}\t${note?.(noted) ?? noted}` as Bytes);
}

/** Moves the oldest hour of a lane's earlier minutes to the pages, and returns the others. */
function moveToPages(tx: Tx, base: string, now: number, earlier: string): string {
  const lines = linesOf(earlier);
  const [oldest] = lines.at(-1) ?? [now];
  const moves = ([minute]: Line): boolean => Math.floor(minute / 60) === Math.floor(oldest / 60);
  for (const scale of Object.values(SCALES)) {
    const page = (base + pageOf(scale, oldest)) as Bytes;
    const kept = merged(scale, now, [...linesOf(tx.get(page)?.value), ...lines.filter(moves)]);
    if (kept.length === 0) tx.delete(page);
    else tx.put(page, textOf(kept));
  }
  return textOf(lines.filter((line) => !moves(line)));
}

/** Bounds a lane's size without writing pages: sums the minutes older than 6 hours by the hour. */
function withOldMinutesAsHours(now: number, earlier: string): string {
  const lines = linesOf(earlier);
  const isOld = ([minute]: Line): boolean => minute <= now - SCALES.minute.pages * 60;
  const hours = merged(SCALES.hour, now, lines.filter(isOld)).reverse();
  return textOf([...lines.filter((line) => !isOld(line)), ...hours]);
}

/** Returns the note in the value of a lane. */
export function noteOf(value: string): string {
  return cutAt("\t", value)[1];
}

/** Returns the periods in which anything has happened, oldest first. Cost: one round trip. */
export async function readStats(
  on: PrimitiveObject,
  bases: readonly string[],
  options: StatsOptions = {},
): Promise<PeriodStats[]> {
  requireCallOptions(on.object, options, { by: true });
  const { by = "minute", ...call } = options;
  if (!Object.hasOwn(SCALES, by)) throw on.invalidValue("by", by, 'Give "minute" or "hour".');
  const responses = await readRanges(on, rangesOf(on, bases, ["c", SCALES[by].part]), call);
  return periodsIn(on, SCALES[by], responses);
}

/** Returns undefined if nothing has happened for 30 minutes. Cost: one round trip. */
export async function readActivity(
  on: PrimitiveObject,
  bases: readonly string[],
  backlog: number,
  call: CallOptions,
): Promise<Activity | undefined> {
  return activityIn(on, await readRanges(on, activityRanges(on, bases), call), backlog);
}

/** The reads of `readActivity`, for a request that reads other keys too. `activityIn` takes their responses. */
export function activityRanges(on: PrimitiveObject, bases: readonly string[]): RangeRequest[] {
  const now = on.layer.clock.wallMs() / MINUTE_MS;
  const pages = new Set([now - SHOWN_MINUTES, now].map((minute) => pageOf(SCALES.minute, minute)));
  return rangesOf(on, bases, ["c", ...pages]);
}

export function activityIn(
  on: PrimitiveObject,
  responses: Responses,
  backlog: number,
): Activity | undefined {
  const now = on.layer.clock.wallMs() / MINUTE_MS;
  const ended = Array.from({ length: SHOWN_MINUTES }, () => 0);
  let [adds, ends, oldest] = [0, 0, -1];
  for (const { at, added, done, failed, cancelled } of periodsIn(on, SCALES.minute, responses)) {
    const age = Math.max(0, Math.floor(now) - Number(at) / MINUTE_MS);
    if (age >= SHOWN_MINUTES) continue;
    oldest = Math.max(oldest, age);
    ended[age] = (ended[age] ?? 0) + done + failed + cancelled;
    if (age <= RATE_MINUTES) [adds, ends] = [adds + added, ends + done + failed + cancelled];
  }
  if (oldest < 0) return undefined;
  const minutes = Math.max(1, Math.min(oldest, RATE_MINUTES) + (now % 1));
  const etaMs = Math.round((backlog * minutes * MINUTE_MS) / (ends - adds));
  const rates = { addedPerMin: adds / minutes, endedPerMin: ends / minutes };
  return { ...rates, ended: ended.toReversed(), ...(backlog > 0 && ends > adds && { etaMs }) };
}

export function rangesOf(
  on: PrimitiveObject,
  bases: readonly string[],
  parts: readonly string[],
): RangeRequest[] {
  return bases
    .flatMap((base) => parts.map((part) => on.withNamespace((base + part) as Bytes)))
    .map((key) => ({ kind: "range", key, end: prefixEnd(key), skipCount: true }));
}

type Responses = ResponseOf["txn"]["responses"];

export async function readRanges(
  on: PrimitiveObject,
  success: readonly RangeRequest[],
  call: CallOptions,
): Promise<Responses> {
  return (await on.call({ kind: "txn", compare: [], success, failure: [] }, call)).responses;
}

function periodsIn(on: PrimitiveObject, scale: Scale, responses: Responses): PeriodStats[] {
  const kvs = responses.flatMap((each) => (each.kind === "range" ? each.kvs : []));
  const lines = kvs.flatMap(({ value }) => linesOf(value));
  return merged(scale, on.layer.clock.wallMs() / MINUTE_MS, lines).map(([minute, ...counts]) => ({
    at: dateOf(minute * MINUTE_MS),
    ...(Object.fromEntries(FIELDS.map((name, at) => [name, counts[at]])) as Record<
      keyof Counts,
      number
    >),
  }));
}

function pageOf({ part, page, pages }: Scale, minute: number): string {
  return part + (Math.floor(minute / page) % (pages + 1));
}

/** Adds up the lines of each period, and leaves out those that are too old at the minute `now`. */
function merged({ period, page, pages }: Scale, now: number, lines: readonly Line[]): Line[] {
  const sums = new Map<number, Line>();
  for (const [minute, ...counts] of lines) {
    const start = minute - (minute % period);
    const sum = counts.map((count, at) => plus(count, sums.get(start)?.[at + 1]));
    if (start > now - page * pages) sums.set(start, [start, ...sum]);
  }
  return [...sums.values()].toSorted((a, b) => a[0] - b[0]);
}

/**
 * Caps the sum, because `lineOf` rejects unsafe integers. The total wait of a consumer group that
 * replays old events can grow that large.
 */
function plus(a: number, b = 0): number {
  return Math.min(a + b, Number.MAX_SAFE_INTEGER);
}

function linesOf(value = ""): Line[] {
  return cutAt("\t", value)[0]
    .split("\n", LINES_MAX)
    .map(lineOf)
    .filter((line) => line !== undefined);
}

function lineOf(text: string): Line | undefined {
  const line = parseNumbers(text, FIELDS.length + 1) as Line | undefined;
  const isWhole = line?.length === FIELDS.length + 1 && line[0] < 1e9;
  return isWhole && line.every((each) => Number.isSafeInteger(each) && each >= 0)
    ? line
    : undefined;
}

function textOf(lines: readonly Line[]): Bytes {
  return lines.map((line) => line.join(" ")).join("\n") as Bytes;
}

function cutAt(sign: string, text: string): readonly [before: string, after: string] {
  const at = text.indexOf(sign);
  return at < 0 ? [text, ""] : [text.slice(0, at), text.slice(at + 1)];
}
