/** A load generator for tests: 8 processes with 8 concurrent callers each. */
import { fork } from "node:child_process";
import { join } from "node:path";

const PROCESSES = 8;
export const CALLERS = 8;

export type Load = "lock" | "limit" | "queue";

export interface LoadRequest {
  readonly load: Load;
  /** The duration of the run. Each caller performs at least one operation. */
  readonly ms: number;
}

export interface Tally {
  readonly operations: number;
  readonly errors: readonly string[];
}

export interface LoadGenerator {
  /** Runs a load and returns the tally of each process. */
  run(request: LoadRequest): Promise<readonly Tally[]>;
  /** Returns the number of jobs that the workers have received so far. */
  worked(): Promise<number>;
  end(): void;
}

export async function startLoadGenerator(url: string): Promise<LoadGenerator> {
  const program = join(import.meta.dirname, "load-process.js");
  const children = Array.from({ length: PROCESSES }, (_, at) => fork(program, [url, `${at}`]));
  const broadcast = <T>(message?: LoadRequest | "worked"): Promise<T[]> => {
    const replies = children.map(
      (child) =>
        new Promise<T>((resolve, reject) => {
          child
            .removeAllListeners("exit")
            .once("exit", () => reject(new Error("a load process exited")));
          child.once("message", resolve);
          if (message !== undefined) child.send(message);
        }),
    );
    return Promise.all(replies);
  };
  await broadcast();
  return {
    run: (request) => broadcast(request),
    worked: async () => (await broadcast<number>("worked")).reduce((sum, each) => sum + each),
    end: () => children.forEach((child) => child.kill("SIGKILL")),
  };
}
