/**
 * A load process of the `postgres`, `redis` and `latency` benchmarks. It executes one command from its parent at a time.
 * Any error ends the process, which fails the benchmark.
 */
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../../src/base/assert.ts";
import type { Load, LoadContext } from "../postgres/load.ts";
import { type Cell, isQueue, type ProductName } from "../postgres/plan.ts";
import { RESULT, VALUE } from "../workload.ts";

/** What a process has done since it opened its load. */
export interface Tally {
  /** Jobs added, or other calls finished. */
  operations: number;
  /** Runs of the user's code: a job's handler, the work of `once`, or the body of a lock. */
  handled: number;
  /** The checks of the added jobs minus those of the handled jobs, modulo 2^32. */
  checksum: number;
  roundTrips: number;
}

/** `atMs` is on the machine's monotonic clock, which all processes share. */
export type Hold = readonly [lock: number, token: number, atMs: number];

/** The products are imported on demand, so that a process loads only the one that it measures. */
const PRODUCTS: Record<ProductName, () => Promise<{ open(context: LoadContext): Promise<Load> }>> =
  {
    quorate: () => import("../postgres/quorate.ts"),
    "pg-boss": () => import("../postgres/pg-boss.ts"),
    "graphile-worker": () => import("../postgres/graphile-worker.ts"),
    sql: () => import("../postgres/sql.ts"),
    bullmq: () => import("../redis/bullmq.ts"),
    "rate-limiter-flexible": () => import("../redis/rate-limiter-flexible.ts"),
    redlock: () => import("../redis/redlock.ts"),
    "set-nx": () => import("../redis/set-nx.ts"),
  };

const CALL_EVERY_MS = 10;
const BLOCK = { ms: 300, everyMs: 1_500 };
/** Steady calls can overlap, so each has a caller of its own among this many. */
const STEADY_CALLERS = 10_000;

const [index = 0, callers = 0] = process.argv.slice(2).map(Number);
const emptyTally = (): Tally => ({ operations: 0, handled: 0, checksum: 0, roundTrips: 0 });
let tally = emptyTally();
let holds: Hold[] = [];
let current: { readonly cell: Cell; readonly load: Load } | undefined;

function fail(error: unknown): never {
  console.error(error);
  process.exit(1);
}

const hooks: Omit<LoadContext, "row" | "url"> = {
  callers,
  newJob: () => {
    const check = Math.floor(Math.random() * 2 ** 31);
    tally.operations++;
    tally.checksum = (tally.checksum + check) | 0;
    return { check, text: VALUE };
  },
  handle: ({ check }) => {
    tally.handled++;
    tally.checksum = (tally.checksum - check) | 0;
  },
  perform: () => {
    tally.handled++;
    return RESULT;
  },
  hold: (lock, token) => {
    tally.handled++;
    holds.push([lock, token, Number(process.hrtime.bigint()) / 1e6]);
  },
  fail,
};

/** Counts each call of a driver's `method`. Quorate and the peers load different copies of a driver. */
function countRoundTrips(driver: string, className: string, method: string): void {
  const importers = [import.meta.url, new URL("../../src/", import.meta.url)];
  for (const { prototype } of new Set(importers.map((at) => createRequire(at)(driver)[className])))
    prototype[method] = new Proxy(prototype[method], {
      apply: (send, client, args) => {
        tally.roundTrips++;
        return Reflect.apply(send, client, args);
      },
    });
}

const commands = {
  open: async (cell: Cell): Promise<void> => {
    [tally, holds] = [emptyTally(), []];
    const product = await PRODUCTS[cell.product]();
    current = { cell, load: await product.open({ ...hooks, ...cell }) };
  },
  /** Each caller makes one call after another for `ms`, and at least one. */
  call: async (ms: number): Promise<void> => {
    const { cell, load } = must(current, "a load is open");
    const end = performance.now() + ms;
    const caller = async (_: unknown, at: number): Promise<void> => {
      do {
        await load.call(1 + index * callers + at);
        if (!isQueue(cell.row)) tally.operations++;
      } while (performance.now() < end);
    };
    await Promise.all(Array.from({ length: cell.row === "bulk" ? 1 : callers }, caller));
    load.afterCalls?.();
  },
  /** Makes one call after another for `ms`, so that no two share a request. */
  callInTurn: async (ms: number): Promise<void> => {
    const { load } = must(current, "a load is open");
    for (const end = performance.now() + ms; performance.now() < end;) await load.call(1 + index);
  },
  /** Calls at planned times for `ms`, whatever the replies do. Returns the duration of each call. */
  callSteadily: async ({ ms, blocks }: { ms: number; blocks: boolean }): Promise<number[]> => {
    const { load } = must(current, "a load is open");
    const beganAt = performance.now();
    const durations: Promise<number>[] = [];
    for (let slotMs = 0; slotMs < ms; slotMs += CALL_EVERY_MS) {
      // A random time within each slot keeps the processes from calling in step.
      const waitMs = beganAt + slotMs + Math.random() * CALL_EVERY_MS - performance.now();
      if (waitMs > 0) await sleep(waitMs);
      if (blocks && slotMs % BLOCK.everyMs === CALL_EVERY_MS)
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BLOCK.ms);
      const caller = 1 + index * STEADY_CALLERS + (durations.length % STEADY_CALLERS);
      const calledAt = performance.now();
      durations.push(load.call(caller).then(() => performance.now() - calledAt, fail));
    }
    return await Promise.all(durations);
  },
  tally: async (): Promise<Tally> => tally,
  holds: async (): Promise<Hold[]> => holds,
  unfinished: async (operations: number): Promise<number> =>
    (await must(current, "a load is open").load.unfinished?.(operations)) ?? 0,
  close: (): Promise<void> => must(current, "a load is open").load.close(),
};
export type Commands = typeof commands;

countRoundTrips("pg", "Client", "query");
countRoundTrips("ioredis", "Redis", "sendCommand");
process.on("message", ([name, argument]: [keyof Commands, never]) => {
  commands[name](argument).then((reply) => process.send?.({ reply }), fail);
});
process.once("disconnect", () => process.exit());
process.send?.({});
