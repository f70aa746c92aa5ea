/**
 * The `growing` benchmark measures the jobs per second of one store on each backend.
 * Each store has one producer and one worker. Every
 * backend flushes before it replies, and runs alone.
 */
import { rmSync } from "node:fs";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { startCluster } from "./cluster-servers.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { requirePostgres, requirePrograms } from "./programs.ts";
import { measure, type Pair, startClient } from "./queue.ts";
import type { Report } from "./rounds.ts";
import {
  type BenchServer,
  scratchDirectory,
  startEtcd,
  startQuorate,
  startRedis,
} from "./servers.ts";

const CALLERS = 256;
const WARM_UP_JOBS = 2_000;

interface Store {
  readonly url: string;
  readonly remove: () => Promise<void> | void;
}

const on = (scheme: string, start: () => Promise<BenchServer>) => async (): Promise<Store> => {
  const server = await start();
  return { url: `${scheme}://127.0.0.1:${server.port}`, remove: () => server.remove() };
};

function directory(): Promise<Store> {
  const path = scratchDirectory("file");
  const remove = (): void => rmSync(path, { recursive: true, maxRetries: 5 });
  return Promise.resolve({ url: `file:${path}`, remove });
}

async function postgres(): Promise<Store> {
  const server = await startPostgres({ durable: true });
  return { url: server.url, remove: () => server.stop() };
}

/** The rows of the table, each with the stores that run at once. */
const STEPS: Readonly<Record<string, readonly (() => Promise<Store>)[]>> = {
  "`file:`": [directory],
  "a server": [on("quorate", startQuorate)],
  "a cluster of three": [on("quorate", () => startCluster("quorate"))],
  PostgreSQL: [postgres],
  "Redis, `appendfsync always`": [on("redis", startRedis)],
  etcd: [on("etcd", startEtcd)],
  "two servers, on the same cores": [on("quorate", startQuorate), on("quorate", startQuorate)],
};

export async function growingBench(options: BenchOptions, report: Report): Promise<void> {
  requirePrograms(["redis-server", "etcd"]);
  requirePostgres();
  for (const what of chosenRows(options, Object.keys(STEPS))) {
    const stores: Store[] = [];
    for (const start of STEPS[what] ?? []) stores.push(await start());
    const ours = await jobsPerSecond(stores, options);
    for (const store of stores) await store.remove();
    report({ what, unit: "jobs/s", ours });
  }
}

/** Returns the rates of all stores together. Each round takes its size from the one before. */
async function jobsPerSecond(stores: readonly Store[], options: BenchOptions): Promise<number[]> {
  const pairs: Pair[] = [];
  for (const { url } of stores)
    pairs.push({ worker: await startClient(url), producer: await startClient(url) });
  for (const { worker } of pairs) await worker.request({ kind: "work" });
  const rates: number[] = [];
  // The first two rounds warm up.
  for (let jobs = WARM_UP_JOBS; rates.length < options.rounds + 2;) {
    const load = { kind: "add", callers: CALLERS, atOnce: 1, jobs } as const;
    const each = await Promise.all(pairs.map((pair) => measure(pair, load)));
    const slowest = Math.min(...each);
    rates.push(slowest * pairs.length);
    jobs = Math.ceil(slowest * options.seconds);
  }
  for (const { producer, worker } of pairs) for (const each of [producer, worker]) each.kill();
  return rates.slice(2);
}
