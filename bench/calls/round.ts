/**
 * Measures one round of one side, and verifies its work.
 *
 * - Only this side is connected, so no other product polls meanwhile.
 * - The round follows a shorter run on the same connections, which is not measured.
 * - A run begins with an empty queue, and ends when the store shows every job as completed.
 */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Hold, Tally } from "../clients/calls.ts";
import { quantile } from "../drivers.ts";
import type { Link, OpenLink } from "./links.ts";
import { hasJobs, type LoadName, LOADS, type Pace, type ProductName } from "./plan.ts";
import type { Processes } from "./processes.ts";
import type { Store, Stores } from "./stores.ts";

/** A product, or a build of Quorate, with what it runs on. */
export interface Side {
  readonly title: string;
  readonly product: ProductName;
  /** The main module, if the side is a build of Quorate. */
  readonly entry?: string;
  readonly processes: Processes;
  readonly stores: Stores;
}

export interface Round {
  readonly load: LoadName;
  readonly pace: Pace;
  /** The callers of all processes at full load. */
  readonly callers: number;
  readonly settleMs: number;
  readonly ms: number;
  readonly openLink: OpenLink;
}

/** The costs are for each call. For a queue they are for each job, and include the worker's. */
export interface Figures {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The median time from the call to the start of its job. */
  readonly startMs: number;
  readonly clientCpuUs: number;
  readonly serverCpuUs: number;
  readonly walBytes: number;
  readonly roundTrips: number;
}

/** Callers pause above this many waiting jobs. It leaves a full batch for each of four workers. */
const BACKLOG_MAX = 5_000;
const BACKLOG_POLL_MS = 50;
const DRAIN_POLL_MS = 10;
const DRAIN_MS_MAX = 120_000;

export function measureRound(side: Side, round: Round): Promise<Figures> {
  const processes = round.pace === "single" ? side.processes.slice(0, 1) : side.processes;
  return side.stores.withStore(async (store) => {
    using link = await round.openLink(store.url);
    await open(processes, side, round, link.url);
    if (round.settleMs > 0) await run(processes, round, round.settleMs);
    const figures = await measure(processes, round, store, link);
    await verify(processes, round.load, side.title);
    await processes.request("close");
    return figures;
  });
}

async function open(processes: Processes, side: Side, round: Round, url: string): Promise<void> {
  const { load, pace } = round;
  const isCrowded = pace === "full" && load !== "bulk";
  const cell = {
    product: side.product,
    entry: side.entry,
    url,
    name: `bench_${randomUUID().slice(0, 8)}`,
    load,
    pace,
    callers: isCrowded ? Math.ceil(round.callers / processes.length) : 1,
  };
  // The first process creates the schema.
  await processes.slice(0, 1).request("open", cell);
  await processes.slice(1).request("open", cell);
  if (LOADS[load].keys === "users") await processes.slice(0, 1).request("callForEachUser");
}

/** Returns the processes that block. Their calls are not timed. */
function neighboursOf(processes: Processes, { pace }: Round): Processes {
  return processes.slice(0, pace === "blocked" ? processes.length >> 1 : 0);
}

/** Calls for `ms`, and waits for the last calls and jobs. */
async function run(processes: Processes, round: Round, ms: number): Promise<void> {
  await processes.request("start");
  await neighboursOf(processes, round).request("blockRepeatedly");
  if (hasJobs(round.load) && round.pace === "full") await limitBacklog(processes, ms);
  else await sleep(ms);
  await processes.request("stop");
  if (hasJobs(round.load)) await drain(processes);
}

async function limitBacklog(processes: Processes, ms: number): Promise<void> {
  const end = performance.now() + ms;
  let isPaused = false;
  while (performance.now() < end) {
    await sleep(BACKLOG_POLL_MS);
    const { operations, handled } = await tallyOf(processes);
    const isTooLong = operations - handled > BACKLOG_MAX;
    if (isTooLong !== isPaused) await processes.request("setPaused", isTooLong);
    isPaused = isTooLong;
  }
}

async function drain(processes: Processes): Promise<void> {
  const end = performance.now() + DRAIN_MS_MAX;
  for (;;) {
    const { operations, handled } = await tallyOf(processes);
    if (handled >= operations && (await countUnfinished(processes, operations)) <= 0) return;
    const problem = `jobs are not completed: ${operations} added, ${handled} handled`;
    assert.ok(performance.now() < end, problem);
    await sleep(DRAIN_POLL_MS);
  }
}

async function measure(
  processes: Processes,
  round: Round,
  store: Store,
  link: Link,
): Promise<Figures> {
  const readCounters = async () => ({
    ...(await tallyOf(processes)),
    ...(await store.usage()),
    roundTrips: link.roundTrips(),
  });
  const before = await readCounters();
  const began = performance.now();
  await run(processes, round, round.ms);
  const tookMs = performance.now() - began;
  const after = await readCounters();

  const operations = after.operations - before.operations;
  const perCall = (name: keyof typeof after): number => (after[name] - before[name]) / operations;
  const times = await processes.slice(neighboursOf(processes, round).length).request("times");
  const callsMs = times.flatMap((each) => each.callsMs).sort((a, b) => a - b);
  const startsMs = times.flatMap((each) => each.startsMs).sort((a, b) => a - b);
  return {
    perSecond: (1_000 * operations) / tookMs,
    p50Ms: quantile(callsMs, 0.5),
    p99Ms: quantile(callsMs, 0.99),
    startMs: quantile(startsMs, 0.5),
    clientCpuUs: perCall("clientCpuUs"),
    serverCpuUs: 1_000 * perCall("cpuMs"),
    walBytes: perCall("walBytes"),
    roundTrips: perCall("roundTrips"),
  };
}

async function tallyOf(processes: Processes): Promise<Tally> {
  return (await processes.request("tally")).reduce((a, b) => ({
    operations: a.operations + b.operations,
    handled: a.handled + b.handled,
    checksum: (a.checksum + b.checksum) | 0,
    clientCpuUs: a.clientCpuUs + b.clientCpuUs,
  }));
}

async function countUnfinished(processes: Processes, operations: number): Promise<number> {
  const [count = 0] = await processes.slice(0, 1).request("unfinished", operations);
  return count;
}

async function verify(processes: Processes, load: LoadName, title: string): Promise<void> {
  const check = (isRight: boolean, problem: string): void =>
    assert.ok(isRight, `${load} of ${title}: ${problem}`);
  const { operations, handled, checksum } = await tallyOf(processes);
  if (LOADS[load].kind !== "limit")
    check(handled === operations, `${handled} runs for ${operations} operations`);
  check(checksum === 0, "the handled jobs are not the added jobs");
  const missing = await countUnfinished(processes, operations);
  check(missing === 0, `the store shows ${operations - missing} of ${operations} operations`);
  const holds = (await processes.request("holds")).flat();
  check(tokensRise(holds), "a holder's token is not above that of the holder before it");
}

function tokensRise(holds: readonly Hold[]): boolean {
  const inOrder = holds.toSorted((a, b) => a.atMs - b.atMs);
  return inOrder.every(({ token }, at) => token > (inOrder[at - 1]?.token ?? 0));
}
