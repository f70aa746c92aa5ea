/**
 * Calls a module's functions in a worker thread. A simulation would cost twice as much on the main
 * thread, where Node's test runner tracks every promise.
 *
 * Invariants:
 * - I1 At most one call is in progress.
 * - I2 Arguments, results and errors are cloned. An error keeps its cause.
 */
import { once } from "node:events";
import {
  isMainThread,
  parentPort,
  type ResourceLimits,
  Worker,
  workerData,
} from "node:worker_threads";

interface WorkerData {
  /** The path or URL of the module that the worker loads. */
  readonly offThread: string;
}
interface Call {
  readonly name: string;
  readonly args: readonly unknown[];
}
type Result = { readonly value: unknown } | { readonly error: unknown };

type Functions = Readonly<Record<string, (...args: never[]) => unknown>>;

/**
 * Runs a module's functions in a worker thread. `M` is the module's type. The thread lives until
 * `end` is called.
 */
export class OffThread<M extends Functions> {
  readonly #worker: Worker;
  /** Rejects when the thread ends. */
  readonly #exited: Promise<never>;

  /** `module` is the module's URL, as returned by `import.meta.resolve`. */
  constructor(module: string, resourceLimits: ResourceLimits = {}) {
    const served: WorkerData = { offThread: module };
    this.#worker = new Worker(new URL(import.meta.url), { workerData: served, resourceLimits });
    this.#exited = once(this.#worker, "exit").then(() => {
      throw new Error(`the thread of ${module} has ended`);
    });
    this.#exited.catch(() => {});
  }

  /**
   * Calls the function `name` in the worker and returns its result. Rejects if the function throws
   * or the worker exits.
   */
  async call<K extends keyof M & string>(
    name: K,
    ...args: Parameters<M[K]>
  ): Promise<Awaited<ReturnType<M[K]>>> {
    const finished = new AbortController();
    const { signal } = finished;
    this.#worker.postMessage({ name, args } satisfies Call);
    try {
      const message = once(this.#worker, "message", { signal });
      const [answer] = (await Promise.race([message, this.#exited])) as [Result];
      if ("error" in answer) throw answer.error;
      return answer.value as Awaited<ReturnType<M[K]>>;
    } finally {
      finished.abort();
    }
  }

  async end(): Promise<void> {
    await this.#worker.terminate();
  }
}

async function serve({ offThread }: WorkerData): Promise<void> {
  const functions = (await import(offThread)) as Functions;
  const answer = async ({ name, args }: Call): Promise<Result> => {
    try {
      return {
        value: await (functions[name] as (...all: never[]) => unknown)(...(args as never[])),
      };
    } catch (error) {
      return { error };
    }
  };
  parentPort?.on("message", (call: Call) => {
    void answer(call).then((found) => parentPort?.postMessage(found));
  });
}

if (!isMainThread && typeof (workerData as Partial<WorkerData> | null)?.offThread === "string")
  await serve(workerData as WorkerData);
