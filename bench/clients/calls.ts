/**
 * A client process of the `calls-…` benchmarks. It executes one command from its parent at a time. Any
 * error ends the process, which fails the benchmark.
 */
import { randomUUID } from "node:crypto";
import { must } from "../../src/base/assert.ts";
import { Callers } from "../calls/callers.ts";
import { hasJobs, LOADS, type ProductName } from "../calls/plan.ts";
import {
  type Cell,
  type Client,
  HOT_KEY,
  type Job,
  type Product,
} from "../calls/products/product.ts";
import { RESULT, VALUE } from "../workload.ts";

/** What a process has done since it opened its client. */
export interface Tally {
  /** Jobs added, or other calls finished. */
  readonly operations: number;
  /** Runs of the user's code: a job's handler, the work of `once`, or the body of a lock. */
  readonly handled: number;
  /** The checks of the added jobs minus those of the handled jobs, modulo 2^32. */
  readonly checksum: number;
  /** The CPU time of all threads, since the process started. */
  readonly clientCpuUs: number;
}

/** One hold of the hot lock. */
export interface Hold {
  readonly token: number;
  readonly atMs: number;
}

/** The products are imported on demand, so that a process loads only the one that it measures. */
const PRODUCTS: Readonly<Record<ProductName, () => Promise<Product>>> = {
  quorate: () => import("../calls/products/quorate.ts"),
  sql: () => import("../calls/products/sql.ts"),
  "pg-boss": () => import("../calls/products/pg-boss.ts"),
  "pg-boss-notify": () => import("../calls/products/pg-boss.ts"),
  "graphile-worker": () => import("../calls/products/graphile-worker.ts"),
  bullmq: () => import("../calls/products/bullmq.ts"),
  "rate-limiter-flexible": () => import("../calls/products/rate-limiter-flexible.ts"),
  redlock: () => import("../calls/products/redlock.ts"),
  "set-nx": () => import("../calls/products/set-nx.ts"),
};

const USERS = 1_000;
const TENANTS = 100;
const BULK_JOBS = 500;

const randomBelow = (limit: number): number => Math.floor(Math.random() * limit);
/** Reads the machine's monotonic clock, which all processes share. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

const NEXT_KEY = {
  users: () => `user-${randomBelow(USERS)}`,
  hot: () => HOT_KEY,
  new: () => randomUUID(),
  none: () => "",
};

let opened: { readonly cell: Cell; readonly client: Client } | undefined;
let counts = { operations: 0, handled: 0, checksum: 0 };
let holds: Hold[] = [];
let startsMs: number[] = [];
let callers = new Callers(callWithNextKey);

const current = () => must(opened, "a client is open");

function fail(error: unknown): never {
  console.error(error);
  process.exit(1);
}

function newJob(): Job {
  const check = randomBelow(2 ** 31);
  counts.operations++;
  counts.checksum = (counts.checksum + check) | 0;
  return { atMs: nowMs(), check, tenant: `tenant-${randomBelow(TENANTS)}`, text: VALUE };
}

function newJobs(): Job[] {
  return Array.from({ length: BULK_JOBS }, newJob);
}

function handle({ atMs, check }: Job): void {
  counts.handled++;
  counts.checksum = (counts.checksum - check) | 0;
  startsMs.push(nowMs() - atMs);
}

function perform(): unknown {
  counts.handled++;
  return RESULT;
}

function hold(token?: number): void {
  counts.handled++;
  if (token !== undefined && current().cell.load === "hot-lock")
    holds.push({ token, atMs: nowMs() });
}

async function call(key: string): Promise<void> {
  const { cell, client } = current();
  await client.call(key).catch(fail);
  if (!hasJobs(cell.load)) counts.operations++;
}

function callWithNextKey(): Promise<void> {
  return call(NEXT_KEY[LOADS[current().cell.load].keys]());
}

const commands = {
  async open(cell: Cell): Promise<void> {
    counts = { operations: 0, handled: 0, checksum: 0 };
    holds = [];
    const product = await PRODUCTS[cell.product]();
    const client = await product.open({ ...cell, newJob, newJobs, handle, perform, hold, fail });
    opened = { cell, client };
  },

  /** Stores the key of each user, so that a round at a low rate does not measure only new keys. */
  async callForEachUser(): Promise<void> {
    await Promise.all(Array.from({ length: USERS }, (_, user) => call(`user-${user}`)));
  },

  start(): void {
    const { cell } = current();
    startsMs = [];
    callers = new Callers(callWithNextKey);
    if (cell.pace === "steady" || cell.pace === "blocked") callers.startSteadily();
    else callers.startLoops(cell.callers);
  },

  blockRepeatedly: (): void => callers.blockRepeatedly(),

  setPaused(isPaused: boolean): void {
    callers.isPaused = isPaused;
  },

  async stop(): Promise<void> {
    await callers.stop();
    current().client.afterCalls?.();
  },

  tally(): Tally {
    const { user, system } = process.cpuUsage();
    return { ...counts, clientCpuUs: user + system };
  },

  /** Returns the times of the last run. */
  times: () => ({ callsMs: callers.callsMs, startsMs }),

  holds: (): Hold[] => holds,

  async unfinished(operations: number): Promise<number> {
    return (await current().client.unfinished?.(operations)) ?? 0;
  },

  async close(): Promise<void> {
    await current().client.close();
  },
};
export type Commands = typeof commands;

process.on("message", ([name, argument]: [keyof Commands, never]) => {
  const execute: (argument: never) => unknown = commands[name];
  Promise.try(execute, argument).then((reply) => process.send?.({ reply }), fail);
});
process.once("disconnect", () => process.exit());
process.send?.({});
