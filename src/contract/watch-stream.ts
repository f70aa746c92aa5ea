/**
 * Adapts a callback-based watch to an async iterable.
 *
 * At most 64 batches are buffered. When the buffer is full, the source pauses and remembers only
 * its position, so no event is dropped. If that position is compacted meanwhile, the source ends
 * the watch with an error.
 */
import { fail, QuorateError, type Failure } from "../base/errors.ts";
import { requireCallOptions } from "./call-options.ts";
import type { Watch, WatchBatch } from "./keyspace.ts";
import { onAbort } from "../base/ports/on-abort.ts";

/** Receives the events of a watch. Its methods are never called from inside `open()`. */
export interface WatchSink {
  /** Called once, before any batch, when the watch has been registered at `revision`. */
  started(revision: number): void;
  /**
   * Called before a batch is built. Return false to pause the watch until `resume()`. Without this
   * method, only the result of `batch` pauses the watch.
   */
  hasCapacity?(): boolean;
  /** Receives a batch. Return false to pause the watch until `resume()`. */
  batch(batch: WatchBatch): boolean;
  /** See `WatchOptions.onHint`. */
  hint?(): void;
  /**
   * Called once when the watch ends with COMPACTED, SLOW_CONSUMER, SHUTDOWN or an argument error.
   * No calls follow.
   */
  ended(failure: Failure): void;
}

/** A registered watch. */
export interface WatchHandle {
  resume(): void;
  cancel(): void;
}

const BUFFERED_MAX = 64;

/**
 * Calls `open` immediately and returns the watch as a stream. Aborting `signal` ends the stream
 * without an error.
 */
export function watchStream(
  open: (sink: WatchSink) => WatchHandle,
  signal: AbortSignal | undefined,
): Watch {
  requireCallOptions("watch", { signal }, {});
  const buffered: WatchBatch[] = [];
  let isPaused = false;
  let hasEnded = false;
  let hasStarted = false;
  let failed: Failure | undefined;
  let wake: () => void = () => {};
  let stopWaiting: () => void = () => {};
  let resolveReady: (revision: number) => void = () => {};
  let rejectReady: (error: Error) => void = () => {};
  const ready = new Promise<number>((resolve, reject) => {
    resolveReady = resolve;
    rejectReady = reject;
  });
  // If nobody awaits `ready`, the `for await` loop throws the error.
  ready.catch(() => {});
  const finish = (reason: Failure | undefined): void => {
    if (hasEnded) return;
    hasEnded = true;
    failed = reason;
    stopWaiting();
    // Creating an error is expensive, so skip it if `ready` has already resolved.
    if (!hasStarted)
      rejectReady(reason === undefined ? cancelledError() : new QuorateError(reason));
    wake();
  };
  const handle = open({
    started: (revision) => {
      hasStarted = true;
      resolveReady(revision);
    },
    batch: (batch) => {
      buffered.push(batch);
      wake();
      isPaused = buffered.length >= BUFFERED_MAX;
      return !isPaused;
    },
    ended: finish,
  });
  const cancel = (): void => {
    handle.cancel();
    finish(undefined);
  };
  if (signal?.aborted === true) cancel();
  else if (!hasEnded) stopWaiting = onAbort(signal, cancel);

  async function next(): Promise<IteratorResult<WatchBatch>> {
    for (;;) {
      const batch = buffered.shift();
      if (batch !== undefined) {
        if (isPaused && buffered.length === 0) {
          isPaused = false;
          handle.resume();
        }
        return { done: false, value: batch };
      }
      if (hasEnded) {
        if (failed === undefined) return { done: true, value: undefined };
        throw new QuorateError(failed);
      }
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  }
  return {
    ready,
    [Symbol.asyncIterator]: () => ({
      next,
      return: () => {
        cancel();
        return Promise.resolve({ done: true, value: undefined });
      },
    }),
  };
}

/**
 * Returns the error for a watch that was cancelled before the backend registered it. `ready`
 * rejects with this error.
 */
function cancelledError(): QuorateError {
  return fail("ABORTED", {
    object: "watch",
    what: "was cancelled before it started",
    remedy: "Open a new watch.",
    outcome: "definite",
  });
}
