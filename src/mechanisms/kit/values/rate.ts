/** Parses rates such as `100/min` and `5/15min`. */

/** A count per period, such as `100/min` or `5/15min`. The longest period is `365d`. */
export type Rate = `${number}/${number | ""}${"s" | "min" | "h" | "d"}`;

/** The remedy for a rate that `parseRate` refuses. */
export const RATE_REMEDY =
  'Give a rate such as "100/min" or "5/15min". The units are s, min, h and d, up to 365d.';

const UNIT_MS = { s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 } as const;
const PERIOD_MS_MAX = 365 * UNIT_MS.d;

/** Parses a rate, whose count may be 0. Returns undefined if it is malformed or a number in it is out of range. */
export function parseRate(
  rate: unknown,
): { readonly count: number; readonly periodMs: number } | undefined {
  if (typeof rate !== "string") return undefined;
  const [, digits, units = "1", unit] = /^(\d{1,15})\/([1-9]\d*)?(s|min|h|d)$/.exec(rate) ?? [];
  const count = Number(digits);
  const periodMs = Number(units) * UNIT_MS[unit as keyof typeof UNIT_MS];
  return count >= 0 && periodMs <= PERIOD_MS_MAX ? { count, periodMs } : undefined;
}

/** The inverse of `parseRate`, with the largest unit that fits. */
export function formatRate(count: number, periodMs: number): Rate {
  const [unit, ms] = Object.entries(UNIT_MS).findLast(([, each]) => periodMs % each === 0) ?? [
    "s",
    1_000,
  ];
  return `${count}/${periodMs === ms ? "" : periodMs / ms}${unit}` as Rate;
}
