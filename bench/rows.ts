/** The types of benchmark results, and functions that print them. */
import type { LoadResult } from "./drivers.ts";

/** One side of a comparison. The figures are medians over the rounds. */
export interface Side {
  /** Every round's operations per second, in order. */
  readonly rounds: readonly number[];
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly flushesPerOperation: number;
  readonly serverCpuUsPerOperation: number;
  readonly driverCpuUsPerOperation: number;
}

/**
 * A row of the result file. `ours` is Quorate's figure and `peer` is the competitor's, both in
 * `unit`. A `ratio` above 1 means that Quorate did better.
 */
export interface Row {
  readonly bench: string;
  readonly inFlight: number;
  readonly driver: string;
  readonly unit: string;
  readonly ours: number;
  readonly peer: number | null;
  readonly peerName: string;
  readonly ratio: number | null;
  readonly limit?: number | undefined;
  readonly setting: Setting;
  readonly oursDetail?: Side | undefined;
  readonly peerDetail?: Side | undefined;
  readonly note?: string | undefined;
  readonly flood?: FloodFigures | undefined;
}

/**
 * The client's latency (ms) and the server's resident memory (bytes), with and without a flood.
 * `rssAfter` is the maximum over all rounds.
 */
export interface FloodFigures {
  readonly quietP50: number;
  readonly quietP99: number;
  readonly floodedP50: number;
  readonly floodedP99: number;
  /** The p99 latency during the flood, divided by the p99 without it. */
  readonly ratio: number;
  readonly rssBefore: number;
  readonly rssAfter: number;
  /** The server's longest event-loop task, excluding garbage collection and waiting for a core. */
  readonly longestTaskMs: number;
}

/** The conditions of a measurement. */
export interface Setting {
  readonly valueBytes: number;
  readonly keys: number;
  readonly fileSystem: string;
  readonly node: string;
  readonly cores: number;
  readonly rounds: number;
  readonly secondsPerRound: number;
  /** The source of the flush counts. */
  readonly flushesFrom: string;
}

export interface Measured {
  readonly load: LoadResult;
  readonly flushes: number;
  readonly serverCpuMs: number;
  readonly driverCpuMs: number;
  /**
   * The number of operations, including the warm-up. Flushes and CPU time are divided by this
   * number.
   */
  readonly operations: number;
}

export const formatNumber = (value: number): string =>
  Number.isNaN(value)
    ? "–"
    : value >= 1_000
      ? Math.round(value).toLocaleString("en")
      : String(Number(value.toPrecision(3)));

export function printRow(row: Row): void {
  const against =
    row.peer === null
      ? ""
      : `, ${row.peerName} ${formatNumber(row.peer)}: ${formatNumber(row.ratio ?? Number.NaN)}×`;
  const limit = row.limit === undefined ? "" : ` (limit ${formatNumber(row.limit)})`;
  console.log(
    `${row.bench} @${row.inFlight} ${row.driver}: ${formatNumber(row.ours)} ${row.unit}${limit}${against}`,
  );
  printSide("quorate", row.oursDetail);
  printSide(row.peerName, row.peerDetail);
  if (row.flood !== undefined) printFlood(row.flood);
  if (row.note !== undefined) console.log(`    ${row.note}`);
}

function printFlood(flood: FloodFigures): void {
  const { quietP50, quietP99, floodedP50, floodedP99, rssBefore, rssAfter } = flood;
  const mib = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`;
  console.log(
    `    quiet p50 ${formatNumber(quietP50)} ms, p99 ${formatNumber(quietP99)} ms; flooded p50 ${formatNumber(floodedP50)} ms, p99 ${formatNumber(floodedP99)} ms; resident ${mib(rssBefore)}, ${mib(rssAfter)}; longest task ${formatNumber(flood.longestTaskMs)} ms`,
  );
}

function printSide(name: string, side: Side | undefined): void {
  if (side === undefined) return;
  const cpu = `${formatNumber(side.serverCpuUsPerOperation)} µs server, ${formatNumber(side.driverCpuUsPerOperation)} µs driver`;
  const latency = `p50 ${formatNumber(side.p50Ms)} ms, p99 ${formatNumber(side.p99Ms)} ms`;
  console.log(
    `    ${name}: ${formatNumber(side.flushesPerOperation)} flushes, CPU ${cpu} per operation; ${latency}`,
  );
  console.log(`    ${name}: rounds ${side.rounds.map(formatNumber).join(" ")}`);
}
