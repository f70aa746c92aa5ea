/** The options of every worker, and the function that checks them and starts its loop. */
import {
  invalidValue,
  requireCallback,
  requireKnownOptions,
  type OptionNames,
} from "../../../contract/call-options.ts";
import type { ErrorListener } from "./attempt.ts";
import type { Batching } from "./attempt-batches.ts";
import type { PrimitiveObject } from "../object/object.ts";
import type { Task, WorkerEvents, WorkSource } from "./work-source.ts";
import { WorkerLoop } from "./worker-loop.ts";

/** The options of every worker. `J` is the handler's argument. */
export interface WorkOptions<J = unknown> {
  /**
   * The maximum number of handlers that run at once in this worker. Default: 1, unless the method
   * says otherwise.
   */
  readonly concurrency?: number | undefined;
  /** Stops the worker. It takes no more work, and lets running handlers finish. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long running handlers may finish after a stop, in ms. Then their signals abort with
   * SHUTDOWN, and the logger gets their names. Default: 25,000.
   */
  readonly drainMs?: number | undefined;
  /**
   * Receives the error of each failed attempt, instead of the logger. Each final failure reaches
   * one worker at least once, even if no handler threw. With neither `onError` nor a logger, a
   * final failure is printed to standard error. If the payload is gone or the worker's schema
   * refuses it, the logger gets the failure instead.
   */
  readonly onError?: ErrorListener<J> | undefined;
}

export interface Work {
  /**
   * Resolves when the worker has stopped and its outcomes are stored, or 2 s after `drainMs` at the
   * latest. Rejects if the backend refuses the worker from the start, for example with
   * PERMISSION_DENIED, or with DAMAGED if another store replaces its own. It waits out every other fault.
   */
  readonly done: Promise<void>;
}

export const WORK_OPTIONS: OptionNames<WorkOptions> = {
  concurrency: true,
  signal: true,
  drainMs: true,
  onError: true,
};

const DRAIN_MS = 25_000;
const TIMER_MS_MAX = 0x7fff_ffff;

/**
 * Checks the arguments and starts a worker. With `batching`, its handler runs in place of `handler`.
 * Throws INVALID, or CLOSED.
 */
export function startWorker<T extends Task, J, D>(
  on: PrimitiveObject,
  createSource: (events: WorkerEvents<T>) => WorkSource<T, J, D>,
  handler: (work: J) => unknown,
  options: WorkOptions<J>,
  batching?: Batching<J>,
): Work {
  requireKnownOptions(on.object, options, WORK_OPTIONS);
  const { concurrency = 1, onError } = options;
  on.requireCount("concurrency", concurrency);
  const drainMs = readDrainMs(on, handler, options);
  const loop = new WorkerLoop(on, { createSource, handler, batching, concurrency, onError });
  return { done: loop.run(options.signal, drainMs) };
}

/** Checks the handler and the options that all workers share, and returns `drainMs`. */
export function readDrainMs<J>(
  on: PrimitiveObject,
  handler: (work: J) => unknown,
  { drainMs = DRAIN_MS, onError }: WorkOptions<J>,
): number {
  requireDrainMs(on.object, drainMs);
  requireCallback(on.object, handler);
  if (onError !== undefined && typeof onError !== "function")
    throw on.invalidValue("onError", onError, "Give a function.");
  return drainMs;
}

/** Throws INVALID unless a timer can wait for `drainMs`. */
export function requireDrainMs(object: string, drainMs: unknown): void {
  if (typeof drainMs === "number" && drainMs >= 0 && drainMs <= TIMER_MS_MAX) return;
  throw invalidValue(object, "drainMs", drainMs, "Give milliseconds, up to 24 days.");
}
