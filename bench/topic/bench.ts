/**
 * The `topic` benchmark publishes events of 200 bytes to one partition, while another process reads
 * them. A round ends when the reader has the last event. Quorate's server is compared with Redis
 * Streams, and Quorate on PostgreSQL with a table. The sides alternate, and the first round is an
 * uncounted warm-up.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/index.ts";
import { formatNumber } from "../../tools/figures/rows.ts";
import type { Commands, Load } from "../clients/topic.ts";
import { type BenchOptions, chosenRows } from "../options.ts";
import { startChild } from "../child.ts";
import { startServer } from "../postgres-server.ts";
import { memoryOf } from "../probe-client.ts";
import { cpuMs } from "../process-usage.ts";
import { requirePostgres, requirePrograms } from "../programs.ts";
import { alternate, beside, medians, pick, type Report } from "../rounds.ts";
import { startQuorate, startRedis } from "../servers.ts";
import { EVENT_BYTES, type ProductName } from "./products.ts";

interface Client {
  readonly pid: number;
  run<Name extends keyof Commands>(
    name: Name,
    ...args: Parameters<Commands[Name]>
  ): ReturnType<Commands[Name]>;
  stop(): void;
}

interface Side {
  readonly name: string;
  readonly producers: readonly Client[];
  readonly reader: Client;
  readonly serverCpuMs: () => Promise<number> | number;
}

type Figures = Readonly<Record<"perSecond" | "cpuUs" | "p50Ms" | "p99Ms", number>>;

const PROCESSES = 8;
const IN_BULK = { callers: 1, atOnce: 1_000 };
const AT_REST = { callers: 1, atOnce: 1, events: 100, pauseMs: 3 };

export async function topicBench(options: BenchOptions, report: Report): Promise<void> {
  const rows = chosenRows(options, ["server", "postgres", "memory"]);
  if (rows.includes("server")) requirePrograms(["redis-server"]);
  if (rows.includes("postgres")) requirePostgres();
  if (rows.includes("server")) await besideRedis(options, report);
  if (rows.includes("postgres")) await besideTable(options, report);
  if (rows.includes("memory")) await measureMemory(options, report);
}

async function besideRedis(options: BenchOptions, report: Report): Promise<void> {
  const quorate = await startQuorate();
  const redis = await startRedis();
  const ours = await startSide("quorate", `quorate://127.0.0.1:${quorate.port}`, 1);
  const peer = await startSide("redis", `redis://127.0.0.1:${redis.port}`, 1);
  const sides = [
    { ...ours, name: "quorate", serverCpuMs: () => cpuMs(quorate.pid) },
    { ...peer, name: "Redis Streams", serverCpuMs: () => cpuMs(redis.pid) },
  ] as const;
  const loads = [...options.inFlight.map((callers) => ({ callers, atOnce: 1 })), IN_BULK];
  await compare("on a server", sides, loads, options, report);
  await Promise.all([quorate.remove(), redis.remove()]);
}

async function besideTable(options: BenchOptions, report: Report): Promise<void> {
  const server = await startServer(200);
  const url = `postgres://test@127.0.0.1:${server.port}/postgres`;
  const serverCpuMs = async (): Promise<number> => (await server.usage()).cpuMs;
  try {
    const sides = [
      { ...(await startSide("quorate", url, PROCESSES)), name: "quorate", serverCpuMs },
      { ...(await startSide("table", url, PROCESSES)), name: "one INSERT each", serverCpuMs },
    ] as const;
    const loads = options.inFlight.map((callers) => ({ callers, atOnce: 1 }));
    await compare(`on PostgreSQL, ${PROCESSES} processes`, sides, loads, options, report);
  } finally {
    await server.stop();
  }
}

/** Reports the rate of each load, and the delay of a waiting reader. Then stops the clients. */
async function compare(
  where: string,
  sides: readonly [Side, Side],
  loads: readonly Load[],
  { rounds, seconds }: BenchOptions,
  report: Report,
): Promise<void> {
  const peerName = sides[1].name;
  for (const load of [...loads.map((each) => ({ ...each, ms: seconds * 1_000 })), AT_REST]) {
    const all = await alternate(sides, { rounds }, (side) => measure(side, load));
    if (load === AT_REST) {
      const what = `from publishing to a waiting reader ${where}`;
      const note = `p99 in ms: ${medians(pick(all, "p99Ms"))}`;
      report({ what, unit: "ms", ...beside(peerName, pick(all, "p50Ms")), note });
    } else {
      const how = load.atOnce === 1 ? `by ${load.callers} callers` : "1,000 at a time";
      const note = `CPU of all processes, in µs per event: ${medians(pick(all, "cpuUs"))}`;
      const figures = beside(peerName, pick(all, "perSecond"));
      report({ what: `published ${how} ${where}`, unit: "events/s", ...figures, note });
    }
  }
  for (const { producers, reader } of sides) for (const each of [...producers, reader]) each.stop();
}

let logs = 0;

async function measure({ producers, reader, serverCpuMs }: Side, load: Load): Promise<Figures> {
  const name = `events_${++logs}`;
  const cpu = async (): Promise<number> =>
    [...producers, reader].reduce((sum, { pid }) => sum + cpuMs(pid), await serverCpuMs());
  await reader.run("create", name);
  await reader.run("startReading", name);
  const active = producers.slice(0, load.callers);
  const share = { ...load, callers: Math.ceil(load.callers / active.length) };
  const [cpuBefore, started] = [await cpu(), performance.now()];
  const counts = await Promise.all(active.map((each) => each.run("publish", name, share)));
  const events = counts.reduce((a, b) => a + b);
  const delays = await reader.run("awaitEvents", events);
  const perSecond = (events * 1_000) / (performance.now() - started);
  const cpuUs = (((await cpu()) - cpuBefore) * 1_000) / events;
  await reader.run("stopReading");
  await reader.run("delete", name);
  return { perSecond, cpuUs, ...delays };
}

/**
 * Measures the server's memory for each byte of payload. The history of the last ten minutes also
 * has every replaced head and merged segment, so it measures before and after the history is gone.
 */
async function measureMemory({ keys: events }: BenchOptions, report: Report): Promise<void> {
  for (const [how, load] of [
    ["1,000 at a time", { ...IN_BULK, events }],
    ["by 64 callers", { callers: 64, atOnce: 1, events }],
    ["one by one", { callers: 1, atOnce: 1, events: Math.ceil(events / 10) }],
  ] as const) {
    const server = await startQuorate({ probed: true });
    const url = `quorate://127.0.0.1:${server.port}`;
    const [producer, q] = [await startClient("quorate", url), await connect(url)];
    const { keyspace } = q.commitment;
    const used = async (): Promise<number> => {
      // A collection frees buffers in the background, so only the next one sees them gone.
      await memoryOf(server);
      await sleep(200);
      const { heapBytes, externalBytes } = await memoryOf(server);
      return heapBytes + externalBytes;
    };
    const usedWithoutHistory = async (): Promise<number> => {
      const { revision } = await keyspace.call({ kind: "status" });
      await keyspace.call({ kind: "compact", revision, physical: true });
      return await used();
    };
    // The first events make the server compile its code.
    await producer.run("publish", "first", { ...load, events: load.events / 5 });
    const before = await usedWithoutHistory();
    const bytes = EVENT_BYTES * (await producer.run("publish", "second", load));
    const withHistory = ((await used()) - before) / bytes;
    const ours = ((await usedWithoutHistory()) - before) / bytes;
    const what = `memory for each byte of payload, published ${how}`;
    const note = `while the history is kept: ${formatNumber(withHistory)}`;
    report({ what, unit: "bytes", ours: [ours], limit: 1.3, note });
    producer.stop();
    await q.close();
    await server.remove();
  }
}

async function startSide(
  product: ProductName,
  url: string,
  length: number,
): Promise<Pick<Side, "producers" | "reader">> {
  const reader = await startClient(product, url);
  return {
    reader,
    producers: await Promise.all(Array.from({ length }, () => startClient(product, url))),
  };
}

async function startClient(product: ProductName, url: string): Promise<Client> {
  const child = await startChild("topic.js", []);
  await child.request(["connect", product, url]);
  const run = (...message: readonly unknown[]): Promise<unknown> => child.request(message);
  return { pid: child.pid, run: run as Client["run"], stop: () => child.stop() };
}
