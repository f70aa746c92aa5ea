/**
 * Stores what an object has done: by the minute for 6 hours, and by the hour for 7 days.
 *
 * Keys, after the `base` that the primitive chooses. Each value has one line for each period.
 * - `c<lane>`: the latest minute of one lane. Writers that must not conflict use different lanes.
 * - `m<slot>`: the earlier minutes of one hour. `h<slot>`: the hours of one day. Slots are reused.
 *
 * Invariants:
 * - I1 A count commits with the change that it counts. Nothing here sets a deadline.
 * - I2 A minute is in its lane or in the pages, never in both.
 * - I3 The size is bounded. An unreadable line counts as absent.
 */
import type { Bytes } from "../../base/bytes.ts";
import { requireCallOptions } from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { Tx } from "../../contract/procedure.ts";
import { dateOf } from "./date-of.ts";
import { prefixEnd } from "./name.ts";
import type { PrimitiveObject } from "./object.ts";

/** What has happened to the jobs, runs or events of an object. */
export interface Counts {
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

/** The minute at which a period starts, and then its `FIELDS`. */
type Line = readonly [minute: number, ...counts: number[]];

/** Adds to the counts of this minute. Cost: one key, and two more for the first call in a minute. */
export function addCounts(tx: Tx, base: string, lane: string, counts: Partial<Counts>): void {
  const [key, minute] = [`${base}c${lane}` as Bytes, Math.floor(tx.now / MINUTE_MS)];
  const [before] = linesOf(tx.get(key)?.value);
  const sums = before?.[0] === minute ? before : undefined;
  const after = FIELDS.map((name, at) => (sums?.[at + 1] ?? 0) + Math.round(counts[name] ?? 0));
  tx.put(key, `${minute} ${after.join(" ")}` as Bytes);
  if (before === undefined || before === sums) return;
  for (const scale of Object.values(SCALES)) {
    const page = (base + pageOf(scale, before[0])) as Bytes;
    const lines = merged(scale, minute, [...linesOf(tx.get(page)?.value), before]);
    if (lines.length === 0) tx.delete(page);
    else tx.put(page, lines.map((line) => line.join(" ")).join("\n") as Bytes);
  }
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
  return await read(on, bases, SCALES[by], [SCALES[by].part], call);
}

/** Returns undefined if nothing has happened for 30 minutes. Cost: one round trip. */
export async function readActivity(
  on: PrimitiveObject,
  bases: readonly string[],
  backlog: number,
  call: CallOptions,
): Promise<Activity | undefined> {
  const [scale, now] = [SCALES.minute, on.layer.clock.wallMs() / MINUTE_MS];
  const pages = new Set([now - SHOWN_MINUTES, now].map((minute) => pageOf(scale, minute)));
  const ended = Array.from({ length: SHOWN_MINUTES }, () => 0);
  let [adds, ends, oldest] = [0, 0, -1];
  for (const { at, added, done, failed, cancelled } of await read(
    on,
    bases,
    scale,
    [...pages],
    call,
  )) {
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

async function read(
  on: PrimitiveObject,
  bases: readonly string[],
  scale: Scale,
  pages: readonly string[],
  call: CallOptions,
): Promise<PeriodStats[]> {
  const success = bases
    .flatMap((base) => ["c", ...pages].map((part) => on.withNamespace((base + part) as Bytes)))
    .map((key) => ({ kind: "range", key, end: prefixEnd(key), skipCount: true }) as const);
  const { responses } = await on.call({ kind: "txn", compare: [], success, failure: [] }, call);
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
    const sum = counts.map((count, at) => count + (sums.get(start)?.[at + 1] ?? 0));
    if (start > now - page * pages) sums.set(start, [start, ...sum]);
  }
  return [...sums.values()].toSorted((a, b) => a[0] - b[0]);
}

function linesOf(value = ""): Line[] {
  return value.split("\n", SCALES.minute.page + 1).flatMap((text): Line[] => {
    const [minute = 0, ...counts] = text.split(" ", FIELDS.length + 1).map(Number);
    const isValid = [minute, ...counts].every((each) => Number.isSafeInteger(each) && each >= 0);
    return isValid && counts.length === FIELDS.length && minute < 1e11 ? [[minute, ...counts]] : [];
  });
}
