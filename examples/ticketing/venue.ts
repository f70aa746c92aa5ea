/** The seating plan, shared by the shop and its customers. */
const ROWS = "ABCDEFGHJKLMNOPQRSTUVWXYZ".split("");
const SEATS_PER_ROW = 80;
export const BOX_OFFICE_HOLD_MS = 60_000;

/** All 2,000 seats, row by row. */
export const SEATS = ROWS.flatMap((row) =>
  Array.from({ length: SEATS_PER_ROW }, (_, at) => `${row}${at + 1}`),
);

/** Returns the distance from a seat to the middle of the stage. */
export function distanceOf(seat: string): number {
  return Math.hypot(2 * ROWS.indexOf(seat.charAt(0)), Number(seat.slice(1)) - SEATS_PER_ROW / 2);
}
