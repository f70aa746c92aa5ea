/**
 * The `queue` benchmark measures how soon a dead worker's jobs run elsewhere, and how large a waiting job
 * is. `growing` uses the same clients.
 */
import { fork } from "node:child_process";
import { join } from "node:path";
import { connect } from "../src/sdk/index.ts";
import { exitWithError } from "../tools/command-line.ts";
import type { Command } from "./clients/queue.ts";
import type { BenchOptions } from "./options.ts";
import { memoryOf } from "./probe-client.ts";
import type { Report } from "./rounds.ts";
import { startQuorate } from "./servers.ts";
import { CLAIM_MS, CONCURRENCY } from "./workload.ts";

const IN_BULK = { kind: "add", callers: 1, atOnce: 1_000 } as const;

export async function queueBench(options: BenchOptions, report: Report): Promise<void> {
  const what = `from kill -9 of a worker until its ${CONCURRENCY} jobs run elsewhere`;
  report({ what, unit: "ms", ours: [await takeOverMs()], limit: CLAIM_MS + 1_000 });
  for (const [where, bytes] of Object.entries(await bytesPerJob(options.keys)))
    report({ what: `${where} for each waiting job`, unit: "bytes", ours: [bytes] });
}

export interface Pair {
  readonly producer: Client;
  readonly worker: Client;
}

/** Returns the jobs per second, from the first add until the last job starts. */
export async function measure(
  { producer, worker }: Pair,
  load: Command & { readonly kind: "add" },
): Promise<number> {
  const started = performance.now();
  await producer.request(load);
  await worker.request({ kind: "await", jobs: load.jobs });
  return (load.jobs * 1_000) / (performance.now() - started);
}

async function takeOverMs(): Promise<number> {
  const server = await startQuorate();
  const url = `quorate://127.0.0.1:${server.port}`;
  const victim = await startClient(url);
  const successor = await startClient(url);
  await successor.request({ ...IN_BULK, jobs: CONCURRENCY });
  await victim.request({ kind: "work", hangs: true });
  await victim.request({ kind: "await", jobs: CONCURRENCY });
  await successor.request({ kind: "work" });
  victim.kill();
  const killedAt = performance.now();
  await successor.request({ kind: "await", jobs: CONCURRENCY });
  const ms = performance.now() - killedAt;
  successor.kill();
  await server.remove();
  return ms;
}

/** Measures how much of the server's quota and memory one waiting job uses. */
async function bytesPerJob(jobs: number): Promise<Record<"quota" | "memory", number>> {
  const server = await startQuorate({ probed: true });
  const url = `quorate://127.0.0.1:${server.port}`;
  const producer = await startClient(url);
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
  request(command: Command): Promise<unknown>;
  kill(): void;
}

export async function startClient(url: string): Promise<Client> {
  const child = fork(join(import.meta.dirname, "clients", "queue.js"), [url]);
  child.once("exit", (code) => {
    if (!child.killed) exitWithError(`a client of ${url} exited with code ${code}`);
  });
  const reply = (): Promise<unknown> => new Promise((resolve) => child.once("message", resolve));
  await reply();
  return {
    request: (command) => {
      child.send(command);
      return reply();
    },
    kill: () => void child.kill("SIGKILL"),
  };
}
