/** Runs `etcdctl` in tests, either to completion or in the background. */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";

const RUN_MS = 80_000;

/** An `etcdctl` process that runs in the background, with its output captured. */
export class Ctl {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves to the exit code, or to null if a signal killed the process. */
  readonly ended: Promise<number | null>;
  #stdout = "";
  #stderr = "";
  #wake: () => void = () => {};
  constructor(endpoint: string, ...args: readonly string[]) {
    this.child = spawn("etcdctl", ["--endpoints", endpoint, ...args], {
      env: { ...process.env, ETCDCTL_COMMAND_TIMEOUT: "60s", ETCDCTL_API: "3" },
      timeout: RUN_MS,
    });
    this.child.stdout.on("data", (chunk: Buffer) => {
      this.#stdout += chunk.toString();
      this.#wake();
    });
    // Ignore EPIPE if the process exits before it reads its input.
    this.child.stdin.on("error", () => {});
    this.child.stderr.on("data", (chunk: Buffer) => (this.#stderr += chunk.toString()));
    this.ended = new Promise((resolve) => this.child.once("close", (code) => resolve(code)));
    void this.ended.then(() => this.#wake());
  }
  async until(pattern: RegExp): Promise<void> {
    while (!pattern.test(this.#stdout)) {
      if (this.child.exitCode !== null || this.child.signalCode !== null)
        throw new Error(
          `etcdctl exited before printing the expected output: ${this.#stdout}${this.#stderr}`,
        );
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
  get stdout(): string {
    return this.#stdout;
  }
  get stderr(): string {
    return this.#stderr;
  }
}

/** The exit code and output of a finished `etcdctl` process. */
export interface EtcdctlResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export async function etcdctl(
  endpoint: string,
  args: readonly string[],
  stdin = "",
): Promise<EtcdctlResult> {
  const run = new Ctl(endpoint, ...args);
  run.child.stdin.end(stdin);
  const code = await run.ended;
  return { code, stdout: run.stdout, stderr: run.stderr };
}
