/** An in-memory store with a given quota, under virtual time. Clients use the real protocol. */
import assert from "node:assert/strict";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { registry } from "../../../src/host/meter.ts";
import { loadCron } from "../../../src/mechanisms/assignment/schedule/times.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import { Acceptor } from "../../../src/store/service/acceptor.ts";
import { connectTo } from "../../../src/testing/client.ts";
import { virtualScheduler } from "../../../src/testing/scheduler.ts";
import { EventQueue } from "../../../src/testing/simulator/event-queue.ts";
import { Machine } from "../../../src/testing/simulator/machine.ts";
import { SimNetwork } from "../../../src/testing/simulator/network.ts";
import { Runner } from "../../../src/testing/simulator/runner.ts";
import { Trace } from "../../../src/testing/simulator/trace.ts";
import { VirtualClock } from "../../../src/testing/virtual-time.ts";

export interface SmallStore {
  readonly clock: VirtualClock;
  readonly driver: Driver;
  readonly warnings: readonly string[];
  /** Starts a process. `kill` ends it without releasing anything. */
  readonly connect: () => Promise<{ readonly q: Quorate; kill(): void }>;
  readonly metrics: () => Promise<string>;
  /** The bytes that count against the quota, as of the next maintenance. */
  readonly usedBytes: () => Promise<number>;
}

/** Runs `body` on a new store while virtual time passes. */
export async function withSmallStore(
  quotaBytes: number,
  body: (store: SmallStore) => Promise<void>,
): Promise<void> {
  await loadCron();
  const [queue, trace, meter] = [new EventQueue(), new Trace(), registry()];
  const server = new Machine("server", 0, queue, prng(1));
  const thrown = (_machine: Machine, error: unknown): void => {
    throw error;
  };
  const runner = new Runner({ queue, trace, scheduler: virtualScheduler, thrown });
  const clock = new VirtualClock(queue, runner, server);
  const warnings: string[] = [];
  const driver = await openDriver({
    clock: server.clock,
    entropy: server.random,
    procedures: procedureSet(allProcedures),
    label: "server",
    quotaBytes,
    meter,
    onNearlyFull: (warning) => warnings.push(warning),
  });
  const network = new SimNetwork(queue, trace, prng(1), { minMs: 0, maxMs: 0 });
  const acceptor = new Acceptor({ driver, clock: server.clock, meter }, "server");
  network.listen(server, (stream) => acceptor.accept(stream));
  let pid = 0;
  const connect: SmallStore["connect"] = async () => {
    const machine = new Machine(`client ${++pid}`, pid, queue, prng(pid + 1));
    const identity = { service: "test", host: "virtual", pid };
    const servers = ["server"];
    const q = await connectTo({ machine, network, servers, identity, sessionTtlMs: 10_000 });
    const kill = (): void => {
      machine.turnOff();
      network.machineDown(machine, false);
    };
    return { q, kill };
  };
  const usedBytes = async (): Promise<number> => {
    await clock.sleep(101);
    return Number(/^quorate_used_bytes (\d+)$/m.exec(await meter.render())?.[1]);
  };
  const store = { clock, driver, warnings, connect, usedBytes, metrics: () => meter.render() };
  await clock.runUntil(body(store), { withinMs: 86_400_000 });
}

const WAVE = 32;

/** Calls `add` with 0, 1, 2, … until a call is refused. Returns the numbers that were accepted. */
export async function fill(
  add: (item: number) => Promise<unknown>,
  waveSize: number = WAVE,
): Promise<readonly number[]> {
  const accepted: number[] = [];
  for (let next = 0; accepted.length === next;) {
    assert.ok(next < 200_000, "the store never refused");
    const wave = Array.from({ length: waveSize }, () => next++);
    const outcomes = await Promise.allSettled(wave.map(add));
    for (const [at, outcome] of outcomes.entries())
      if (outcome.status === "fulfilled") accepted.push(wave[at] ?? 0);
      else if (!isQuota(outcome.reason)) throw outcome.reason;
  }
  return accepted;
}

export function isQuota(error: unknown): boolean {
  return QuorateError.is(error, "QUOTA") && error.outcome === "definite";
}

/** Calls `act` for all items, a few at a time. */
export async function forEach(
  items: readonly number[],
  act: (item: number) => Promise<unknown>,
): Promise<void> {
  for (let at = 0; at < items.length; at += WAVE)
    await Promise.all(items.slice(at, at + WAVE).map(act));
}
