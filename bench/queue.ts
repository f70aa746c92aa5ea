/**
 * The `queue` benchmark compares Quorate with BullMQ on Redis. One
 * process adds jobs and another completes them. The sides alternate, and the first round is an
 * uncounted warm-up.
 */
import { fork } from "node:child_process";
import { join } from "node:path";
import { connect } from "../src/sdk/index.ts";
import { exitWithError } from "../tools/command-line.ts";
import type { Command } from "./clients/queue.ts";
import type { BenchOptions } from "./options.ts";
import { memoryOf } from "./probe-client.ts";
import { requirePrograms } from "./programs.ts";
import { CLAIM_MS, CONCURRENCY, type ProductName } from "./queue-products.ts";
import { alternate, beside, pick, type Report } from "./rounds.ts";
import { startQuorate, startRedis } from "./servers.ts";

/** A queue product to measure, connected to its server. */
interface QueueSide {
  readonly name: string;
  readonly product: ProductName;
  readonly url: string;
}

/** The number of jobs in a round is this value times `--seconds`. */
const JOBS_PER_SECOND = 5_000;
const SINGLY = { kind: "add", callers: 64, atOnce: 1 } as const;
const IN_BULK = { kind: "add", callers: 1, atOnce: 1_000 } as const;

export async function queueBench(options: BenchOptions, report: Report): Promise<void> {
  requirePrograms(["redis-server"]);
  const server = await startQuorate();
  const always = await startRedis("always");
  const everysec = await startRedis("everysec");
  const url = `quorate://127.0.0.1:${server.port}`;
  const ours: QueueSide = { name: "quorate", product: "quorate", url };
  const peers: readonly QueueSide[] = [
    { name: "BullMQ, `always`", product: "bullmq", url: `redis://127.0.0.1:${always.port}` },
    { name: "BullMQ, `everysec`", product: "bullmq", url: `redis://127.0.0.1:${everysec.port}` },
  ];
  try {
    await compareQueues(ours, peers, options, report);
    const what = `from kill -9 of a worker until its ${CONCURRENCY} jobs run elsewhere`;
    report({ what, unit: "ms", ours: [await takeOverMs(ours)], limit: CLAIM_MS + 1_000 });
    for (const [where, bytes] of Object.entries(await bytesPerJob(options.keys)))
      report({ what: `${where} for each waiting job`, unit: "bytes", ours: [bytes] });
  } finally {
    await Promise.all([server.remove(), always.remove(), everysec.remove()]);
  }
}

/** Reports the throughput, and the delay until an idle worker starts a job, beside each peer. */
async function compareQueues(
  ours: QueueSide,
  peers: readonly QueueSide[],
  options: BenchOptions,
  report: Report,
): Promise<void> {
  const pairs: Pair[] = [];
  for (const side of [ours, ...peers])
    pairs.push({ producer: await startClient(side), worker: await startClient(side) });
  for (const { worker } of pairs) await worker.request({ kind: "work" });
  const jobs = Math.ceil(options.seconds * JOBS_PER_SECOND);
  const loads = [
    ["added by 64 callers", "jobs/s", { ...SINGLY, jobs }],
    ["added 1,000 at a time", "jobs/s", { ...IN_BULK, jobs }],
    ["from `add` to the start", "ms", { ...SINGLY, callers: 1, jobs: 30, pauseMs: 10 }],
  ] as const;
  for (const [what, unit, load] of loads) {
    const [own, ...others] = pick(await alternate(pairs, options, (p) => measure(p, load)), unit);
    for (const [at, { name }] of peers.entries())
      report({ what, unit, ...beside(name, [own, others[at]]) });
  }
  for (const { producer, worker } of pairs) for (const each of [producer, worker]) each.kill();
}

export interface Pair {
  readonly producer: Client;
  readonly worker: Client;
}

export async function measure(
  { producer, worker }: Pair,
  load: Command & { readonly kind: "add" },
): Promise<{ readonly "jobs/s": number; readonly ms: number }> {
  const started = performance.now();
  await producer.request(load);
  const ms = await worker.request({ kind: "await", jobs: load.jobs });
  return { "jobs/s": (load.jobs * 1_000) / (performance.now() - started), ms };
}

async function takeOverMs(side: QueueSide): Promise<number> {
  const [victim, successor] = [await startClient(side), await startClient(side)];
  await successor.request({ ...IN_BULK, jobs: CONCURRENCY });
  await victim.request({ kind: "work", hangs: true });
  await victim.request({ kind: "await", jobs: CONCURRENCY });
  await successor.request({ kind: "work" });
  victim.kill();
  const killedAt = performance.now();
  await successor.request({ kind: "await", jobs: CONCURRENCY });
  successor.kill();
  return performance.now() - killedAt;
}

/** Measures how much of the server's quota and memory one waiting job uses. */
async function bytesPerJob(jobs: number): Promise<Record<"quota" | "memory", number>> {
  const server = await startQuorate({ probed: true });
  const url = `quorate://127.0.0.1:${server.port}`;
  const producer = await startClient({ name: "quorate", product: "quorate", url });
  const before = await memoryOf(server);
  await producer.request({ ...IN_BULK, jobs });
  const after = await memoryOf(server);
  const q = await connect(url);
  const { bytes } = await q.commitment.keyspace.call({ kind: "status" });
  await q.close();
  producer.kill();
  await server.remove();
  const memory = after.heapBytes + after.externalBytes - before.heapBytes - before.externalBytes;
  return { quota: bytes / jobs, memory: memory / jobs };
}

interface Client {
  request(command: Command): Promise<number>;
  kill(): void;
}

export async function startClient({ name, product, url }: QueueSide): Promise<Client> {
  const child = fork(join(import.meta.dirname, "clients", "queue.js"), [product, url]);
  child.once("exit", (code) => {
    if (!child.killed) exitWithError(`a client of ${name} exited with code ${code}`);
  });
  const reply = (): Promise<number> => new Promise((resolve) => child.once("message", resolve));
  await reply();
  return {
    request: (command) => {
      child.send(command);
      return reply();
    },
    kill: () => void child.kill("SIGKILL"),
  };
}
