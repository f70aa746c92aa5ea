/**
 * The `stores` benchmark spreads a queue and a limit by key over the stores of a Redis Cluster, as the
 * guide to growing does. This process makes all calls and runs all workers. Redis keeps nothing on disk.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { must } from "../src/base/assert.ts";
import { connect, type Quorate } from "../src/sdk/index.ts";
import { jumpHash } from "../src/sdk/structures/index.ts";
import type { RedisProcess } from "../test/backends/redis/redis-process.ts";
import { socketsOf, startCluster, urlOf } from "../test/backends/redis/topologies.ts";
import { measureLoop } from "./clients/closed-loop.ts";
import type { BenchOptions } from "./options.ts";
import { requirePrograms } from "./programs.ts";
import { alternate, type Report } from "./rounds.ts";

/** The same load on one store and spread thinly, and then that load on each store. */
const STEPS = [
  { size: 1, callers: 64 },
  { size: 64, callers: 64 },
  { size: 64, callers: 4_096 },
];
const CUSTOMERS = 10_000;
const SETTLE_MS = 3_000;
const IDLE_S = 4;
/** No key expires during the run, so that no sweep disturbs a later row. */
const LIMIT = { rate: "1000/d", onOutage: "closed" } as const;

type Call = (customer: string, caller: number) => Promise<unknown>;

export async function storesBench(options: BenchOptions, report: Report): Promise<void> {
  requirePrograms(["redis-server"]);
  const nodes = await startCluster(3);
  const stores: Quorate[] = [];
  /** Each caller waits for its job to run, so that no backlog grows. */
  const waiting: (() => void)[] = [];
  const storeOf = (key: string): Quorate => must(stores[jumpHash(key, stores.length)], "a store");
  const job: Call = (customer, caller) =>
    Promise.all([
      new Promise<void>((resolve) => (waiting[caller] = resolve)),
      storeOf(customer).queue("emails").add(caller),
    ]);
  const allow: Call = async (customer) => {
    const limit = storeOf(customer).limit("api", LIMIT);
    const result = await limit.allow(customer, { timeoutMs: 10_000 });
    if (!result.ok) throw new Error(result.why);
  };
  for (const { size, callers } of STEPS) {
    while (stores.length < size) {
      const q = await connect(`${urlOf(nodes)}?store=shop-${stores.length}&accept=best-effort`);
      q.queue<number>("emails").work(({ payload }) => waiting[payload]?.(), { concurrency: 256 });
      stores.push(q);
      // Jobs leave deadlines behind, so the idle cost is measured before them.
      if (stores.length === size && size > 1)
        await reportIdle(nodes, `${size} idle workers`, report);
    }
    for (const [name, unit, call] of [
      ["a queue", "job", job],
      ["a limit", "call", allow],
    ] as const) {
      const [rounds = []] = await alternate([call], options, () =>
        measure(nodes, call, callers, options.seconds),
      );
      const what = `${name} on ${size === 1 ? "one store" : `${size} stores`}, ${callers.toLocaleString("en")} callers`;
      report({ what, unit: `${unit}s/s`, ours: rounds.map(({ perSecond }) => perSecond) });
      const ours = rounds.map(({ busiestUs }) => busiestUs);
      report({ what: `${what}: CPU of the busiest primary`, unit: `µs a ${unit}`, ours });
    }
  }
  await Promise.all(stores.map((q) => q.close()));
  for (const node of nodes) await node.stop();
}

async function measure(
  nodes: readonly RedisProcess[],
  call: Call,
  inFlight: number,
  seconds: number,
) {
  const usedUs = await meterCpu(nodes);
  const job = { inFlight, warmUpS: 0, seconds };
  let calls = 0;
  const beganAt = performance.now();
  await measureLoop(job, (caller) => call(`customer-${calls++ % CUSTOMERS}`, caller));
  // The calls end in large batches, so the rate includes the last one.
  const perSecond = (1_000 * calls) / (performance.now() - beganAt);
  return { perSecond, busiestUs: Math.max(...(await usedUs())) / calls };
}

async function reportIdle(
  nodes: readonly RedisProcess[],
  who: string,
  report: Report,
): Promise<void> {
  await sleep(SETTLE_MS);
  const sockets = (await Promise.all(nodes.map(socketsOf))).flat();
  report({ what: `${who}: to all primaries`, unit: "connections", ours: [sockets.length] });
  const [usedUs, before] = [await meterCpu(nodes), process.cpuUsage()];
  await sleep(IDLE_S * 1_000);
  const { user, system } = process.cpuUsage(before);
  const all = (await usedUs()).reduce((sum, each) => sum + each);
  for (const [whose, us] of [
    ["their process", user + system],
    ["all primaries", all],
  ] as const)
    report({ what: `${who}: CPU of ${whose}`, unit: "% of a core", ours: [us / IDLE_S / 1e4] });
}

/** Returns a function that gives the CPU time of each node since this call, in µs. */
async function meterCpu(nodes: readonly RedisProcess[]): Promise<() => Promise<number[]>> {
  const read = async (node: RedisProcess): Promise<number> => {
    const times = String(await node.command("INFO", "cpu")).match(/(?<=used_cpu_(sys|user):)\S+/g);
    return 1e6 * (Number(times?.[0]) + Number(times?.[1]));
  };
  const before = await Promise.all(nodes.map(read));
  return async () => (await Promise.all(nodes.map(read))).map((us, at) => us - (before[at] ?? 0));
}
