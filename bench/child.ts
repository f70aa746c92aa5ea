/** Starts a program of `clients/`, which answers one request at a time. It exits when this process does. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { must } from "../src/base/assert.ts";
import { exitWithError } from "../tools/command-line.ts";

export interface Child {
  readonly pid: number;
  /** What the process sent when it was ready. */
  readonly greeting: unknown;
  request<T>(message: readonly unknown[]): Promise<T>;
  stop(): void;
}

export async function startChild(program: string, args: readonly number[]): Promise<Child> {
  const child = fork(join(import.meta.dirname, "clients", program), args.map(String));
  child.once("exit", (code, signal) => {
    if (!child.killed) exitWithError(`${program} exited with ${code ?? signal}`);
  });
  const reply = async <T>(): Promise<T> => (await once(child, "message"))[0].reply;
  return {
    pid: must(child.pid, "the process has started"),
    greeting: await reply(),
    request: (message) => {
      child.send(message);
      return reply();
    },
    stop: () => void child.kill("SIGKILL"),
  };
}
