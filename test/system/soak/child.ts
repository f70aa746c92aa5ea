/** A Node process of a soak run, with the probe loaded. If it exits, the run fails. */
import { fork, type ChildProcess } from "node:child_process";
import type { Usage } from "./probe.ts";

export class Child {
  /** How often the process has reported each event. */
  readonly events = new Map<string, number>();
  readonly #process: ChildProcess;
  #onUsage: (usage: Usage) => void = () => {};

  constructor(script: string, args: readonly string[]) {
    const execArgv = ["--expose-gc", "--import", new URL("probe.js", import.meta.url).href];
    this.#process = fork(script, args, { execArgv, stdio: ["ignore", "ignore", "inherit", "ipc"] });
    this.#process.on("message", (message: string | { readonly usage: Usage }) => {
      if (typeof message !== "string") this.#onUsage(message.usage);
      else this.events.set(message, (this.events.get(message) ?? 0) + 1);
    });
    this.#process.once("exit", (code, signal) => {
      console.log(`FAILED ${script} exited (${signal ?? `exit code ${code}`})`);
      process.exit(1);
    });
    process.once("exit", () => this.stop());
  }

  usage(): Promise<Usage> {
    return new Promise((resolve) => {
      this.#onUsage = resolve;
      this.#process.send("usage");
    });
  }

  stop(): void {
    this.#process.removeAllListeners("exit").kill("SIGKILL");
  }
}
