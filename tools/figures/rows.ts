/** A row of benchmark results, and what follows from it: medians, ratio and noise. */

export interface Row {
  readonly what: string;
  /** More is better if the unit ends with `/s`. Otherwise less is better. */
  readonly unit: string;
  /** The figure of each round. */
  readonly ours: readonly number[];
  readonly peerName?: string | undefined;
  readonly peer?: readonly number[] | undefined;
  /** The most that a row without a peer should show. */
  readonly limit?: number | undefined;
  /** Further figures of the same rounds, such as costs. They have the row's peer. */
  readonly details?: readonly Row[] | undefined;
  /** A remark for the terminal. It is not stored. */
  readonly note?: string | undefined;
}

export function median(values: readonly number[]): number {
  const ascending = values.toSorted((a, b) => a - b);
  const middle = ascending.length >> 1;
  if (ascending.length % 2 === 1) return ascending[middle] ?? Number.NaN;
  return ((ascending[middle - 1] ?? Number.NaN) + (ascending[middle] ?? Number.NaN)) / 2;
}

/** Returns three significant digits. */
export function formatNumber(value: number): string {
  if (Number.isNaN(value)) return "–";
  return value.toLocaleString("en", { maximumSignificantDigits: 3 });
}

/** Returns how many times better than the peer Quorate did, or NaN without a peer. */
export function ratioOf({ unit, ours, peer = [] }: Row): number {
  const own = median(ours);
  const other = median(peer);
  if (own === other) return 1;
  return unit.endsWith("/s") ? own / other : other / own;
}

/** Returns the range of the rounds as a share of their median, on the side where that is larger. */
export function noiseOf({ ours, peer = ours }: Row): number {
  if (ours.length < 2) return Number.NaN;
  const rangeOf = (rounds: readonly number[]): number =>
    (Math.max(...rounds) - Math.min(...rounds)) / Math.abs(median(rounds)) || 0;
  return Math.max(rangeOf(ours), rangeOf(peer));
}

/** Whether the rounds of the two sides overlap, or their medians differ by no more than the noise. */
export function isTie(row: Row): boolean {
  const { ours, peer = [] } = row;
  if (Math.min(...ours) <= Math.max(...peer) && Math.min(...peer) <= Math.max(...ours)) return true;
  const ratio = ratioOf(row);
  return Math.max(ratio, 1 / ratio) - 1 <= noiseOf(row);
}
