/** Fixed windows that are calendar days or months in a time zone. */
import { parseRate, type Rate } from "../../kit/values/rate.ts";

/** The library of ES2026 does not declare it yet. */
declare const Temporal: {
  Instant: { fromEpochMilliseconds(ms: number): { toZonedDateTimeISO(zone: string): Zoned } };
};

interface Zoned {
  readonly epochMilliseconds: number;
  toPlainDate(): PlainDate;
}

interface PlainDate {
  with(fields: { day: number }): PlainDate;
  add(duration: { days: number } | { months: number }): PlainDate;
  toZonedDateTime(zone: string): Zoned;
}

/** A rate, or a count per calendar month, such as `1000/month`. */
export type LimitedRate = Rate | `${number}/month`;

export const DAY_MS = 86_400_000;
/** The mean length of a month. As the period of a fixed window, it stands for the calendar month. */
export const MONTH_MS = 2_629_746_000;
/** The windows that a call describes, relative to the current one. The earlier one covers a slow backend clock. */
const WINDOWS = [-1, 0, 1, 2, 3, 4];

export function parseLimitedRate(rate: unknown): ReturnType<typeof parseRate> {
  const [, digits] = (typeof rate === "string" && /^(\d{1,15})\/month$/.exec(rate)) || [];
  return digits === undefined ? parseRate(rate) : { count: Number(digits), periodMs: MONTH_MS };
}

/** Returns `Policy.edges`. Throws a RangeError for an unknown time zone. */
export function edgesAround(nowMs: number, periodMs: number, timeZone: string): readonly number[] {
  const now = Temporal.Instant.fromEpochMilliseconds(Math.floor(nowMs));
  const today = now.toZonedDateTimeISO(timeZone).toPlainDate();
  return WINDOWS.map((by) => {
    const day =
      periodMs === MONTH_MS ? today.with({ day: 1 }).add({ months: by }) : today.add({ days: by });
    return day.toZonedDateTime(timeZone).epochMilliseconds;
  });
}

/** Reports whether `edges` are still those that `edgesAround` would return. */
export function areCurrent(edges: readonly number[], nowMs: number): boolean {
  const at = WINDOWS.indexOf(0);
  return nowMs >= (edges[at] ?? Infinity) && nowMs < (edges[at + 1] ?? 0);
}

/** Estimates the edges from the ends that an entry has stored, for a reader that lacks the time zone. */
export function edgesOfEnds(
  ends: readonly number[],
  nowMs: number,
  periodMs: number,
): readonly number[] {
  const later = ends.filter((end) => end > nowMs);
  const longestMs = periodMs === MONTH_MS ? 31 * DAY_MS + 3_600_000 : DAY_MS + 3_600_000;
  const [first = nowMs] = later;
  return [
    first - nowMs > longestMs ? first - periodMs : Math.min(nowMs, first - periodMs),
    ...later,
  ];
}
