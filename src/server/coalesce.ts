/** Bounds the cost of a public page, however often it is requested. */
import { setTimeout } from "node:timers/promises";

const PAUSE_MS = 50;
const WAITING_MAX = 256;

/**
 * Wraps `render` so that it runs once at a time, with a pause in between. The callers that arrive
 * meanwhile share the next run, so no caller gets a result that is older than its call.
 */
export function coalesce<T>(render: () => Promise<T>): () => Promise<T> {
  const pause = (): Promise<void> => setTimeout(PAUSE_MS, undefined, { ref: false });
  let rested = Promise.resolve();
  let next: Promise<T> | undefined;
  return () => {
    if (next !== undefined) return next;
    next = rested.then(() => ((next = undefined), render()));
    rested = next.then(pause, pause);
    return next;
  };
}

/** Wraps `check` so that few calls wait at a time. Further callers get the last outcome at once. */
export function limitWaiting(check: () => Promise<void>): () => Promise<void> {
  let waiting = 0;
  let last: Promise<void> | undefined;
  return () => {
    if (waiting >= WAITING_MAX)
      return last ?? Promise.reject(new Error("too many checks are waiting"));
    waiting++;
    const outcome = check();
    return outcome.finally(() => {
      waiting--;
      last = outcome;
    });
  };
}
