/** Converts timestamps to the `Date` values used in results. */

/** Returns the `Date` for a time in ms since 1970. */
export function dateOf(ms: number): Date {
  // oxlint-disable-next-line no-restricted-globals -- this converts a known instant and reads no clock
  return new Date(ms);
}
