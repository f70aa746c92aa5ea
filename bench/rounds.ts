/** Runs the sides of a comparison in turns, and reports rows. */
import { formatNumber, isTie, median, noiseOf, ratioOf, type Row } from "../tools/figures/rows.ts";

export type Report = (row: Row) => void;

/**
 * Measures one side after the other, again and again, so that all see the same conditions. Every
 * other round has the reverse order, so that a drift favours no side. Returns the rounds of each
 * side, without the first `warmUps`.
 */
export async function alternate<Side, Figures>(
  sides: readonly Side[],
  { rounds, warmUps = 1 }: { readonly rounds: number; readonly warmUps?: number },
  measure: (side: Side, round: number) => Promise<Figures> | Figures,
): Promise<Figures[][]> {
  const all = sides.map((): Figures[] => []);
  for (let round = 0; round < warmUps + rounds; round++) {
    const order = [...sides.entries()];
    if (round % 2 === 1) order.reverse();
    for (const [at, side] of order) all[at]?.push(await measure(side, round));
  }
  return all.map((each) => each.slice(warmUps));
}

/** Returns one figure of each round of each side. */
export function pick<Name extends string>(
  sides: readonly (readonly Readonly<Record<Name, number>>[])[],
  name: Name,
): number[][] {
  return sides.map((rounds) => rounds.map((figures) => figures[name]));
}

/** Returns the figures of a row, from the rounds of Quorate and of one peer. */
export function beside(
  peerName: string,
  [ours = [], peer]: readonly (readonly number[] | undefined)[],
): Pick<Row, "ours" | "peerName" | "peer"> {
  return peer === undefined ? { ours } : { ours, peerName, peer };
}

/** Returns the median of each side, for a note. */
export function medians(sides: readonly (readonly number[])[]): string {
  return sides.map((rounds) => formatNumber(median(rounds))).join(" and ");
}

export function printRow(row: Row): void {
  const { ours, peer, peerName, details = [], note } = row;
  console.log(describe(row));
  const rounds = [ours, peer ?? []].map((each) => each.map(formatNumber).join(" "));
  if (ours.length > 1) console.log(`    rounds: ${rounds.filter(Boolean).join("; ")}`);
  for (const detail of details) console.log(`    ${describe({ ...detail, peerName })}`);
  if (note !== undefined) console.log(`    ${note}`);
}

/** Prints one line for each row, without its details. */
export function printSummary(rows: readonly Row[]): void {
  console.log("\nIn short. Above 1×, this checkout did better:");
  for (const row of rows) console.log(`  ${row.what}: ${verdictOf(row)}`);
}

function describe(row: Row): string {
  const { what, unit, ours, peer, peerName, limit } = row;
  const own = `${what}: ${medians([ours])} ${unit}`.trimEnd();
  if (peer !== undefined) return `${own}, ${peerName} ${medians([peer])}: ${verdictOf(row)}`;
  return limit === undefined ? own : `${own} (limit ${formatNumber(limit)})`;
}

function verdictOf(row: Row): string {
  const ratio = `${formatNumber(ratioOf(row))}×`;
  if (row.ours.length < 2) return ratio;
  const standing = isTie(row) ? "a tie" : ratioOf(row) > 1 ? "ahead" : "behind";
  return `${ratio}, ${standing} (noise ${Math.round(100 * noiseOf(row))} %)`;
}

/** Prints the current step to stderr, because some steps take half a minute. */
export function progress(what: string): void {
  process.stderr.write(`  … ${what}\n`);
}
