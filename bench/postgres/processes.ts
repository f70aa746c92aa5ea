/** Starts the load processes and the proxy. They exit when this process does. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { must } from "../../src/base/assert.ts";
import { exitWithError } from "../../tools/command-line.ts";
import type { Delays } from "../clients/delay-proxy.ts";
import type { Commands } from "../clients/postgres.ts";
import { callersPerProcess } from "./plan.ts";

interface Child {
  readonly pid: number;
  /** What the process sent when it was ready. */
  readonly greeting: unknown;
  request<T>(message: readonly unknown[]): Promise<T>;
  stop(): void;
}

export async function startChild(program: string, args: readonly number[]): Promise<Child> {
  const child = fork(join(import.meta.dirname, "..", "clients", program), args.map(String));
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

type Command<Name extends keyof Commands> = [Name, ...Parameters<Commands[Name]>];
type Reply<Name extends keyof Commands> = Awaited<ReturnType<Commands[Name]>>;

export interface LoadProcess {
  readonly pid: number;
  request<Name extends keyof Commands>(command: Command<Name>): Promise<Reply<Name>>;
  stop(): void;
}

export function startLoadProcesses(length: number): Promise<LoadProcess[]> {
  const callers = callersPerProcess(length);
  return Promise.all(Array.from({ length }, (_, at) => startChild("postgres.js", [at, callers])));
}

export interface DelayProxy {
  readonly port: number;
  delays(): Promise<Delays>;
  stop(): void;
}

export async function startDelayProxy(serverPort: number): Promise<DelayProxy> {
  const child = await startChild("delay-proxy.js", [serverPort]);
  return {
    port: Number(child.greeting),
    delays: () => child.request([]),
    stop: () => child.stop(),
  };
}
