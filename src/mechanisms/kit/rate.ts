/** Parses rates such as `100/min`. */

/** A count per second, minute, hour or day, such as `100/min`. */
export type Rate = `${number}/${"s" | "min" | "h" | "d"}`;

const PERIOD_MS = { s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 } as const;

/** Parses a rate. Returns undefined if it is malformed or its count is not a positive integer. */
export function parseRate(
  rate: unknown,
): { readonly count: number; readonly periodMs: number } | undefined {
  if (typeof rate !== "string") return undefined;
  const [, digits, unit] = /^(\d{1,15})\/(s|min|h|d)$/.exec(rate) ?? [];
  const count = Number(digits);
  return count >= 1 ? { count, periodMs: PERIOD_MS[unit as keyof typeof PERIOD_MS] } : undefined;
}
