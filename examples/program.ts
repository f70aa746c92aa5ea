/** A child process that can be killed, restarted and paused. Any other exit ends the run. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { exitWithError } from "../tools/command-line.ts";

interface ProgramOptions {
  readonly environment?: Readonly<Record<string, string>>;
  /** Kills make servers log errors, so a server's log is shown only if it exits unexpectedly. */
  readonly isServer?: boolean;
  /** Runs in `restart`, after the process has ended. */
  readonly whileDown?: () => void;
}

export class Program {
  /** True once the process has printed something, which it does after it has started up. */
  isReady = false;
  #child: ChildProcess;
  #told = "";
  readonly #start: () => ChildProcess;
  readonly #whileDown: ProgramOptions["whileDown"];

  constructor(command: readonly string[], { environment, isServer, whileDown }: ProgramOptions) {
    this.#whileDown = whileDown;
    const env = { ...process.env, ...environment };
    this.#start = () => {
      const errors = isServer ? "pipe" : "inherit";
      const child = spawn(process.execPath, command, { env, stdio: ["pipe", "pipe", errors] });
      // A write fails if the process has just been killed.
      child.stdin?.on("error", () => {}).write(this.#told);
      let log = "";
      this.isReady = false;
      child.stdout?.on("data", () => (this.isReady ||= child === this.#child));
      child.stderr?.on("data", (part: Buffer) => (log = `${log}${part.toString()}`.slice(-2_000)));
      child.once("exit", (code, signal) => {
        if (signal === "SIGKILL") return;
        exitWithError(`${log}${command[0]} exited unexpectedly (${signal ?? `exit code ${code}`})`);
      });
      return child;
    };
    this.#child = this.#start();
    process.once("exit", () => this.#child.kill("SIGKILL"));
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Writes a line to the standard input. After a restart, the process gets the last line again. */
  tell(line: string): void {
    this.#told = `${line}\n`;
    this.#child.stdin?.write(this.#told);
  }

  async restart(): Promise<void> {
    await this.end();
    this.#whileDown?.();
    this.#child = this.#start();
  }

  async pause(ms: number): Promise<void> {
    const child = this.#child;
    child.kill("SIGSTOP");
    await sleep(ms);
    child.kill("SIGCONT");
  }

  async end(): Promise<void> {
    const { exitCode, signalCode } = this.#child;
    if (exitCode !== null || signalCode !== null) return;
    const gone = once(this.#child, "exit");
    this.#child.kill("SIGKILL");
    await gone;
  }
}
