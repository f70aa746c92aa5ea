/**
 * Manages the member processes of a local cluster.
 *
 * No member outlives this process, even after a crash. A member drains when its standard input
 * closes, which happens when this process exits. A paused member could not notice that, so a
 * watchdog process resumes it.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { fileURLToPath } from "node:url";
import { startWatchdog } from "../watchdog.ts";
import { argumentsOf, type MemberPlan } from "./plan.ts";

/** How long a member may take to shut down gracefully before it is killed. */
const DRAIN_MS = 8_000;
/** How much of a member's stderr is kept to explain why it exited. */
const STDERR_BYTES_MAX = 4_096;

export type ProcessState = "starting" | "running" | "stopped" | "ended";

export class MemberProcess {
  readonly plan: MemberPlan;
  readonly #all: readonly MemberPlan[];
  #child: ChildProcess | undefined;
  /** Present while the member is paused. */
  #watchdog: ChildProcess | undefined;
  #hasServed = false;
  #stderr = "";
  /** Resolves when the most recently started process has exited. */
  #exited: Promise<void> = Promise.resolve();

  constructor(plan: MemberPlan, all: readonly MemberPlan[]) {
    this.plan = plan;
    this.#all = all;
  }

  get condition(): ProcessState {
    if (this.#child === undefined) return "ended";
    if (this.#watchdog !== undefined) return "stopped";
    return this.#hasServed ? "running" : "starting";
  }
  get pid(): number | undefined {
    return this.#child?.pid;
  }
  /** The most recent output on the member's stderr. */
  get stderr(): string {
    return this.#stderr.trim();
  }

  start(): void {
    if (this.#child !== undefined) return;
    const main = process.argv[1] ?? fileURLToPath(new URL("../main.js", import.meta.url));
    const child = spawn(
      process.execPath,
      [...process.execArgv, main, ...argumentsOf(this.plan, this.#all)],
      {
        stdio: ["pipe", "pipe", "pipe"],
        env: { ...process.env, QUORATE_UNTIL_STDIN_ENDS: "1", QUORATE_LISTEN: "", QUORATE_URL: "" },
      },
    );
    this.#child = child;
    this.#hasServed = false;
    this.#stderr = "";
    // Ignore pipe errors. The `close` event reports the exit.
    child.stdin.on("error", () => {});
    child.stdout.on("data", () => (this.#hasServed = true));
    child.stderr.on("data", (text: Buffer) => {
      this.#stderr = (this.#stderr + text.toString()).slice(-STDERR_BYTES_MAX);
    });
    this.#exited = new Promise((resolve) => {
      const gone = (): void => {
        if (this.#child === child) {
          this.#child = undefined;
          this.resume();
        }
        resolve();
      };
      child.once("error", (error) => {
        this.#stderr = error.message;
        gone();
      });
      child.once("close", gone);
    });
  }

  /** Resolves when the process has exited. */
  kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    return this.#exited;
  }

  pause(): void {
    if (this.pid === undefined || this.#watchdog !== undefined) return;
    this.#watchdog = startWatchdog("CONT", this.pid);
    this.#child?.kill("SIGSTOP");
  }

  resume(): void {
    if (this.#watchdog === undefined) return;
    this.#child?.kill("SIGCONT");
    this.#watchdog.kill("SIGKILL");
    this.#watchdog = undefined;
  }

  /** Asks the member to drain and exit. Kills it after `DRAIN_MS`. */
  async end(): Promise<void> {
    const child = this.#child;
    if (child === undefined) return;
    this.resume();
    child.stdin?.end();
    const killTimer = setTimeout(() => child.kill("SIGKILL"), DRAIN_MS);
    await this.#exited;
    clearTimeout(killTimer);
  }
}
