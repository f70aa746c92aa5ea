/** Converts timestamps to the `Date` values used in results. */

/** The end of the year 9999. A later time has no form in RFC 3339, or is no valid `Date` at all. */
const LATEST_MS = 253_402_300_799_999;

/** Returns the `Date` for a time in ms since 1970. A time after the year 9999 becomes its end. */
export function dateOf(ms: number): Date {
  // oxlint-disable-next-line no-restricted-globals -- this converts a known instant and reads no clock
  return new Date(Math.min(ms, LATEST_MS));
}

export function optionalDate(ms: number | undefined): Date | undefined {
  return ms === undefined ? undefined : dateOf(ms);
}
