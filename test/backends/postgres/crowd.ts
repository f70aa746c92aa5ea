/** 8 processes with 8 callers each, which all use one object. For a test and for the benchmark. */
import { fork } from "node:child_process";
import { join } from "node:path";

export const PROCESSES = 8;
export const CALLERS = 8;

export type Load = "lock" | "locks" | "limit" | "queue" | "row lock" | "row locks" | "row limit";

export interface Order {
  readonly load: Load;
  /** Each caller goes on for so long, and does at least one operation. */
  readonly ms: number;
}

export interface Tally {
  readonly operations: number;
  readonly errors: readonly string[];
}

export interface Crowd {
  /** The tally of each process. */
  run(order: Order): Promise<readonly Tally[]>;
  /** How many jobs the workers have been given so far. */
  worked(): Promise<number>;
  end(): void;
}

export async function startCrowd(url: string): Promise<Crowd> {
  const program = join(import.meta.dirname, "crowd-program.js");
  const children = Array.from({ length: PROCESSES }, (_, at) => fork(program, [url, `${at}`]));
  const ask = <T>(message?: Order | "worked"): Promise<T[]> => {
    const replies = children.map(
      (child) =>
        new Promise<T>((resolve, reject) => {
          child.removeAllListeners("exit").once("exit", () => reject(new Error("a process ended")));
          child.once("message", resolve);
          if (message !== undefined) child.send(message);
        }),
    );
    return Promise.all(replies);
  };
  await ask();
  return {
    run: (order) => ask(order),
    worked: async () => (await ask<number>("worked")).reduce((sum, each) => sum + each),
    end: () => children.forEach((child) => child.kill("SIGKILL")),
  };
}
