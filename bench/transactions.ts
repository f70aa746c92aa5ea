/**
 * Benchmarks application transactions on PostgreSQL. It measures the cost of adding a job in a
 * transaction, and the effect of an open transaction on other callers.
 */
import pg from "pg";
import { connect, type Quorate } from "../src/sdk/index.ts";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { until } from "../test/support/until.ts";
import { measureLoop } from "./clients/closed-loop.ts";
import { median } from "./drivers.ts";
import type { BenchOptions } from "./options.ts";
import type { Row } from "./rows.ts";
import { settingOf } from "./conditions.ts";
import { VALUE } from "./workload.ts";

const TRANSACTIONS = 32;
const CALLERS = 8;
const OPEN_S = 8;

type Figure = Omit<Row, "bench" | "setting">;

export async function transactionsBench(
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  const server = await startPostgres({ durable: true });
  const pool = new pg.Pool({
    connectionString: server.url,
    max: TRANSACTIONS,
    idleTimeoutMillis: 0,
  });
  // The server may stop before the last connection has closed.
  pool.on("error", () => {});
  const labels = { bench: "tx", setting: settingOf(options, { flushesFrom: "not counted" }) };
  try {
    await using q = await connect(server.url);
    for (const figure of await measureWithOpenTransaction(q, pool))
      report({ ...labels, ...figure });
    for (const figure of await measureAddingJobs(q, pool, options))
      report({ ...labels, ...figure });
  } finally {
    await pool.end();
    await server.stop();
  }
}

async function inTransaction<T>(
  pool: pg.Pool,
  work: (tx: pg.PoolClient) => Promise<T>,
): Promise<T> {
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const result = await work(tx);
    await tx.query("commit");
    return result;
  } finally {
    tx.release();
  }
}

/**
 * Measures transactions that insert an order and add a job, either with `{ tx }` or as a row in a
 * plain table.
 */
async function measureAddingJobs(
  q: Quorate,
  pool: pg.Pool,
  { rounds, seconds }: BenchOptions,
): Promise<Figure[]> {
  for (const table of ["orders", "jobs"])
    await pool.query(`create table ${table} (id bigserial primary key, body text)`);
  const load = { inFlight: TRANSACTIONS, warmUpS: 0, seconds: seconds / 2 };
  const measure = (add: (tx: pg.PoolClient) => Promise<unknown>): ReturnType<typeof measureLoop> =>
    measureLoop(load, () =>
      inTransaction(pool, async (tx) => {
        await tx.query("insert into orders (body) values ($1)", [VALUE]);
        await add(tx);
      }),
    );
  const isMoved = async (): Promise<boolean> =>
    (await pool.query("select from quorate.staged limit 1")).rowCount === 0;
  const queue = q.queue("jobs");
  const rates: Record<"plain" | "committed" | "moved", number[]> = {
    plain: [],
    committed: [],
    moved: [],
  };
  for (let round = 0; round <= rounds; round++) {
    const plain = await measure((tx) => tx.query("insert into jobs (body) values ($1)", [VALUE]));
    const startedAt = performance.now();
    const ours = await measure((tx) => queue.add(VALUE, { tx }));
    await until(isMoved, () => "staged rows are left");
    // The first round warms up.
    if (round === 0) continue;
    rates.plain.push(plain.perSecond);
    rates.committed.push(ours.perSecond);
    rates.moved.push((1_000 * ours.operations) / (performance.now() - startedAt));
  }
  const peer = median(rates.plain);
  const figure = (driver: string, ours: number): Figure => ({
    driver,
    inFlight: TRANSACTIONS,
    unit: "per second",
    ours,
    peer,
    peerName: "a plain insert",
    ratio: ours / peer,
  });
  return [
    figure("transactions that add a job", median(rates.committed)),
    figure("the same, until all jobs are in the queue", median(rates.moved)),
  ];
}

/**
 * Measures uncontended locks twice: with and without a PostgreSQL transaction left open. That
 * transaction has used a queue, an inbox and a guard.
 */
async function measureWithOpenTransaction(q: Quorate, pool: pg.Pool): Promise<Figure[]> {
  const measure = (warmUpS: number): ReturnType<typeof measureLoop> =>
    measureLoop({ inFlight: CALLERS, warmUpS, seconds: OPEN_S }, (caller) =>
      q.lock(["own", caller]).run(() => {}),
    );
  const without = await measure(2);
  const beside = await inTransaction(pool, async (tx) => {
    await q.queue("open").add(VALUE, { tx });
    await q.inbox("open").receive("1", () => {}, { tx });
    await q.guard("open").admit({ token: 1, holder: "bench" }, { tx });
    return await measure(0);
  });
  const driver = `locks while a transaction is open for ${OPEN_S} s`;
  const labels = { driver, inFlight: CALLERS, peerName: "without it" };
  return [
    {
      ...labels,
      unit: "per second",
      ours: beside.perSecond,
      peer: without.perSecond,
      ratio: beside.perSecond / without.perSecond,
    },
    {
      ...labels,
      unit: "ms (p99)",
      ours: beside.p99Ms,
      peer: without.p99Ms,
      ratio: without.p99Ms / beside.p99Ms,
      limit: without.p99Ms + 50,
    },
  ];
}
