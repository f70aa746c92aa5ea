/**
 * The `overload` probe raises the load until a store falls behind. Then it offers twice the highest
 * load that the store carried, for longer than a call's timeout.
 *
 * A call is one step of work, but a job is two: it is added, and it runs. The load processes share the
 * machine with the store, so their failed calls take CPU from it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { withPooler } from "../test/backends/postgres/pooler.ts";
import { startPostgres } from "../test/backends/postgres/postgres-process.ts";
import type { Call, Counts } from "./clients/open-loop.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { startChild } from "./child.ts";
import { progress, type Report } from "./rounds.ts";
import { type BenchServer, startEtcd, startQuorate, startRedis } from "./servers.ts";

const RAMP = { firstRate: 300, factor: 1.4, seconds: 2 };
const CALLS: readonly Call[] = ["put", "count", "job"];
const POOLED_CONNECTIONS = 40;

type Use = (url: string) => Promise<void>;

const on = (scheme: string, start: () => Promise<BenchServer>) => async (use: Use) => {
  const server = await start();
  await use(`${scheme}://127.0.0.1:${server.port}`).finally(() => server.remove());
};

async function postgres(use: Use): Promise<void> {
  const server = await startPostgres({ durable: true });
  await use(server.url).finally(() => server.stop());
}

const STORES = {
  server: on("quorate", startQuorate),
  redis: on("redis", startRedis),
  etcd: on("etcd", startEtcd),
  postgres,
  pooled: (use: Use) => postgres((url) => withPooler(url, use, POOLED_CONNECTIONS)),
};

export async function overloadBench(options: BenchOptions, report: Report): Promise<void> {
  const rows = Object.keys(STORES).flatMap((store) => CALLS.map((call) => `${store}-${call}`));
  for (const what of chosenRows(options, rows)) {
    const [store, call] = what.split("-") as [keyof typeof STORES, Call];
    await STORES[store](async (url) => {
      const figures = await measure(url, call, options);
      report({ what, unit: "steps/s", peerName: "best of the ramp", ...figures });
    });
  }
}

async function measure(url: string, call: Call, options: BenchOptions) {
  const { processes: length, rounds, seconds } = options;
  const all = await Promise.all(Array.from({ length }, () => startChild("open-loop.js", [])));
  for (const each of all) await each.request([url, call]);
  const stepsPerCall = call === "job" ? 2 : 1;

  /** Offers `rate` calls a second, and returns the steps a second. */
  const offer = async (rate: number, forSeconds: number): Promise<number> => {
    const count = () => Promise.all(all.map((each) => each.request<Counts>([rate / length])));
    await count();
    const beganMs = performance.now();
    await sleep(forSeconds * 1_000);
    const steps = (await count()).reduce((sum, each) => sum + each.succeeded + each.handled, 0);
    const perSecond = (steps * 1_000) / (performance.now() - beganMs);
    progress(`${Math.round(rate)} calls/s: ${Math.round(perSecond)} steps/s`);
    return perSecond;
  };
  let best = 0;
  const keepsUp = async (rate: number): Promise<boolean> => {
    const steps = await offer(rate, RAMP.seconds);
    best = Math.max(best, steps);
    return steps > 0.9 * rate * stepsPerCall;
  };

  await offer(RAMP.firstRate, 2 * RAMP.seconds); // warms up
  let capacity = RAMP.firstRate / RAMP.factor;
  // A second try keeps one stall from ending the ramp.
  for (
    let rate = RAMP.firstRate;
    (await keepsUp(rate)) || (await keepsUp(rate));
    rate *= RAMP.factor
  )
    capacity = rate;
  const ours: number[] = [];
  while (ours.length < rounds) ours.push(await offer(2 * capacity, seconds));
  for (const each of all) each.stop();
  return { ours, peer: ours.map(() => best) };
}
