/**
 * The `postgres` benchmark compares the PostgreSQL backend with plain SQL and pg-boss, on one
 * durable server. The first round is not counted.
 */
import pg from "pg";
import type { LoadGenerator, Load } from "../test/backends/postgres/load-generator.ts";
import {
  CALLERS,
  PROCESSES,
  startLoadGenerator,
} from "../test/backends/postgres/load-generator.ts";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { until } from "../test/support/until.ts";
import { median } from "./drivers.ts";
import type { BenchOptions } from "./options.ts";
import { compareQueues, requirePgBoss } from "./queue.ts";
import type { Row } from "./rows.ts";
import { settingOf } from "./conditions.ts";
import { transactionsBench } from "./transactions.ts";

const ROWS: readonly (readonly [what: string, unit: string, ours: Load, peer?: Load])[] = [
  ["one lock", "cycles/s", "lock", "row lock"],
  ["a lock for each caller", "cycles/s", "locks", "row locks"],
  ["one limit", "calls/s", "limit", "row limit"],
  ["one queue, added and completed", "jobs/s", "queue"],
];

export async function postgresBench(
  given: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  const runs = (driver: string): boolean => (given.driver ?? driver) === driver;
  if (runs("pg-boss")) requirePgBoss("postgres");
  // This benchmark has many workloads, so each gets a quarter of the time.
  const options = { ...given, seconds: given.seconds / 4 };
  const server = await startPostgres({ durable: true });
  const { url } = server;
  try {
    if (runs("sql")) await compareWithSql(url, options, report);
    const ours = { name: "quorate", product: "quorate", url } as const;
    const peer = { name: "pg-boss", product: "pg-boss", url } as const;
    if (runs("pg-boss")) await compareQueues("postgres", ours, [peer], options, report);
  } finally {
    await server.stop();
  }
  if (runs("tx")) await transactionsBench(options, report);
}

async function compareWithSql(
  url: string,
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  const inFlight = PROCESSES * CALLERS;
  const pool = new pg.Pool({ connectionString: url });
  await pool.query(`create table plain (id integer primary key, n bigint not null default 0);
    insert into plain select generate_series(0, ${inFlight})`);
  await pool.end();
  const generator = await startLoadGenerator(url);
  const setting = settingOf(options, { flushesFrom: "not counted" });
  for (const [what, unit, load, peerName] of ROWS) {
    const [own, other]: [number[], number[]] = [[], []];
    for (let round = 0; round <= options.rounds; round++) {
      own.push(await measureRate(generator, load, options));
      if (peerName !== undefined) other.push(await measureRate(generator, peerName, options));
    }
    const ours = median(own.slice(1));
    const peer = peerName === undefined ? null : median(other.slice(1));
    const ratio = peer === null ? null : ours / peer;
    const driver = `${PROCESSES} processes, ${what}`;
    report({
      bench: "postgres",
      inFlight,
      driver,
      unit,
      ours,
      peer,
      peerName: peerName ?? "",
      ratio,
      setting,
    });
  }
  generator.end();
}

async function measureRate(
  generator: LoadGenerator,
  load: Load,
  { seconds }: BenchOptions,
): Promise<number> {
  const before = await generator.worked();
  const started = performance.now();
  const tallies = await generator.run({ load, ms: seconds * 1_000 });
  const [error] = tallies.flatMap(({ errors }) => errors);
  if (error !== undefined) throw new Error(`${load}: ${error}`);
  const total = tallies.reduce((sum, { operations }) => sum + operations, 0);
  if (load === "queue")
    await until(
      async () => (await generator.worked()) >= before + total,
      () => "some jobs are not completed",
    );
  return (total * 1_000) / (performance.now() - started);
}
