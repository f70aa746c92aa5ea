/** The application's processes. Each must run until it gets a signal, and exit with 0 at SIGTERM. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import type { Recipe, RunningProgram } from "../../docs/guide/recipe.ts";
import { startInstance } from "./application.ts";
import { closeGate, openGate, waitersAtGates } from "./gates.ts";

/** The time from SIGTERM to SIGKILL, as in Kubernetes. */
const GRACE_MS = 30_000;
/** How long a kill waits for a transaction to reach its gate. */
const AIM_MS = 6_000;

export class Fleet {
  readonly violations: string[] = [];
  readonly counts = { SIGTERM: 0, SIGKILL: 0, killsInCommit: 0 };
  readonly #running = new Map<number, RunningProgram>();
  readonly #all: RunningProgram[] = [];
  readonly #recipe: Recipe;
  readonly #env: Readonly<Record<string, string>>;

  constructor(recipe: Recipe, env: Readonly<Record<string, string>>) {
    [this.#recipe, this.#env] = [recipe, env];
  }

  async start(port: number): Promise<void> {
    const instance = await startInstance(this.#recipe, port, this.#env);
    this.#running.set(port, instance);
    this.#all.push(instance);
  }

  async stop(port: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const instance = this.#running.get(port) ?? assert.fail(`no instance has port ${port}`);
    const wasRunning = instance.child.kill(signal);
    const timer = setTimeout(() => instance.child.kill("SIGKILL"), GRACE_MS);
    const output = await instance.waitForExit(signal === "SIGTERM" ? 0 : null).catch(() => {});
    clearTimeout(timer);
    if (wasRunning && output !== undefined) return;
    const what = wasRunning ? `did not end cleanly at ${signal}` : "ended by itself";
    this.violations.push(`a process ${what}:\n${instance.output().slice(-2_000)}`);
  }

  async replace(port: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    this.counts[signal]++;
    await this.stop(port, signal);
    await this.start(port);
  }

  /** Replaces the first process that reaches `gate`, and lets its commit succeed. */
  async killInCommit(db: pg.Client, gate: string): Promise<void> {
    await closeGate(db, gate);
    let port: number | undefined;
    for (const endMs = Date.now() + AIM_MS; port === undefined && Date.now() < endMs;) {
      await sleep(100);
      port = (await waitersAtGates(db))[0]?.port;
    }
    if (port !== undefined) await this.stop(port, "SIGKILL");
    await openGate(db, gate);
    if (port === undefined) return;
    this.counts.killsInCommit++;
    await this.start(port);
  }

  logs(): string {
    return this.#all.map((instance) => instance.output()).join("\n");
  }

  /** Counts the handlers that ran again after their commit, by the first part of their key. */
  repeats(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const [kind] of this.logs().matchAll(/(?<=^repeated )\w+/gm))
      counts[kind] = (counts[kind] ?? 0) + 1;
    return counts;
  }
}
