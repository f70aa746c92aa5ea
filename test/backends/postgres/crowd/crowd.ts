/**
 * Runs a crowd of processes on one PostgreSQL store, and attacks whichever is the executor. Each
 * fault begins at the moment when the executor sends a round that answers posts.
 */
import { fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { NEVER } from "../../../../src/backends/executor/role.ts";
import { CUTS } from "../../../support/tcp-proxy.ts";
import { until } from "../../../support/until.ts";
import { connectWith } from "../executor-mode.ts";
import { startPostgres } from "../postgres-process.ts";
import { PostgresProxy } from "../proxy.ts";
import { checkJournals, type Findings, type Strike } from "./journals.ts";
import type { Order } from "./member.ts";

export const FAULTS = ["kill", "pause", "block", ...CUTS, "swallow", "crash"] as const;
export type Fault = (typeof FAULTS)[number];

/** Longer than a term, and than the timeout of a limit. */
const STALL_MS = 1_500;
/** These faults go on by themselves. A client gives up on a silent connection after 3.5 s. */
const LASTS_MS: Partial<Record<Fault, number>> = { block: STALL_MS, swallow: 3_500 };
/** A client pauses for up to 1,500 ms before it connects. A limit checks the backend every 250 ms. */
const RECONNECT_MS = 2_000;
/** After a crash, all processes log in at once. A busy machine needs further time for that. */
const LOGIN_MS = 3_000;
const PATIENCE_MS = 120_000;
/** This much of a journal covers several seconds. */
const TAIL_BYTES = 64 << 10;

export interface CrowdOptions {
  readonly processes: number;
  /** The run goes on until this many jobs were added and each fault has struck. */
  readonly jobs: number;
  readonly betweenFaultsMs: number;
  readonly onProgress?: (line: string) => void;
}

export async function runCrowd(options: CrowdOptions): Promise<Findings> {
  const server = await startPostgres({ durable: true });
  const proxy = await PostgresProxy.start(server.url);
  const members = new Members(proxy.url);
  const observer = await connectWith(NEVER, server.url);
  const queue = observer.queue("crowd");
  const strikes: Strike[] = [];

  /** Resolves with the executor's process id once `fault` has struck its next round. */
  const strike = async (fault: Fault): Promise<number> => {
    let victim = 0;
    proxy.onSent = (text) => {
      if (victim > 0 || !text.includes('"answers":[[')) return undefined;
      victim = Number(/\(pid (\d+)\)/.exec(text)?.[1] ?? 0);
      if (victim === 0) return undefined;
      if (fault === "kill") members.kill(victim);
      else if (fault === "pause") process.kill(victim, "SIGSTOP");
      else if (fault === "block") members.send(victim, { blockMs: STALL_MS });
      else if (fault !== "crash") return fault;
      return undefined;
    };
    await until(
      () => victim > 0,
      () => "no process is the executor",
      PATIENCE_MS,
    );
    return victim;
  };

  try {
    for (let at = 0; at < options.processes; at++) members.start();
    for (let added = 0; added < options.jobs || strikes.length < FAULTS.length;) {
      const fault = FAULTS[strikes.length % FAULTS.length] as Fault;
      const pid = await strike(fault);
      const at = Date.now();
      if (fault === "crash") await server.restart();
      if (fault === "pause") await sleep(STALL_MS).then(() => process.kill(pid, "SIGCONT"));
      if (fault === "kill") members.start();
      let endsAt = Date.now() + (LASTS_MS[fault] ?? 0) + RECONNECT_MS;
      if (fault === "crash") {
        await sleep(RECONNECT_MS);
        await until(
          async () => !(await members.hasOpenLimit()),
          () => "a limit stays open after the crash",
          LOGIN_MS,
        );
        endsAt = Date.now();
      } else await sleep(options.betweenFaultsMs);
      strikes.push({ fault, member: String(pid), from: at, until: endsAt });
      added = members.countAdded();
      options.onProgress?.(`${fault} of process ${pid}; ${added} jobs added`);
    }
    await members.stop();
    const countUnfinished = async (): Promise<number> => {
      const { ready, delayed, running, failed } = await queue.explain();
      return ready + delayed + running + failed;
    };
    await until(
      async () => (await countUnfinished()) === 0,
      () => "jobs are left",
      PATIENCE_MS,
    );
    return checkJournals(members.journals(), strikes, await observer.counter("crowd").get());
  } finally {
    members.end();
    await observer.close();
    proxy.close();
    await server.stop();
  }
}

class Members {
  readonly #url: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "quorate-crowd-"));
  readonly #running = new Map<number, ChildProcess>();

  constructor(url: string) {
    this.#url = url;
  }

  start(): void {
    const child = fork(join(import.meta.dirname, "member.js"), [this.#url, this.#directory]);
    this.#running.set(child.pid ?? 0, child);
  }

  kill(pid: number): void {
    this.#running.get(pid)?.kill("SIGKILL");
    this.#running.delete(pid);
  }

  send(pid: number, order: Order): void {
    this.#running.get(pid)?.send(order);
  }

  /** Resolves when the processes have stopped calling. Their workers go on. */
  async stop(): Promise<void> {
    const stopping = [...this.#running.values()].map((child) =>
      once(child, "message", { signal: AbortSignal.timeout(PATIENCE_MS) }),
    );
    for (const pid of this.#running.keys()) this.send(pid, "stop");
    await Promise.all(stopping);
  }

  journals(): ReadonlyMap<string, string> {
    const read = (name: string): string => readFileSync(join(this.#directory, name), "latin1");
    return new Map(readdirSync(this.#directory).map((name) => [name, read(name)]));
  }

  /**
   * Reports whether the latest decision of a running process was made without the backend. It reads
   * little, because this process is also the proxy: while it is busy, the backend is silent.
   */
  async hasOpenLimit(): Promise<boolean> {
    for (const pid of this.#running.keys()) {
      await using file = await open(join(this.#directory, String(pid)), "a+");
      const position = Math.max(0, (await file.stat()).size - TAIL_BYTES);
      const { buffer } = await file.read({ buffer: Buffer.alloc(TAIL_BYTES), position });
      const latest = buffer
        .toString("latin1")
        .match(/ limit \S+ ok \w+/g)
        ?.at(-1);
      if (latest === undefined ? position > 0 : latest.endsWith("true")) return true;
    }
    return false;
  }

  countAdded(): number {
    const counts = [...this.journals().values()].map((text) => text.match(/ add \S+ ok/g)?.length);
    return counts.reduce((sum: number, count = 0) => sum + count, 0);
  }

  end(): void {
    for (const pid of this.#running.keys()) this.kill(pid);
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
