/**
 * Tells a call which of the user's callbacks it was made from, such as a job or the work of a lock.
 * This cannot show whether that callback awaits the call.
 */
import type { CommitmentLayer, Frame } from "../../../contract/layer.ts";

/**
 * How long a call waits for a callback that encloses it, before it reports a deadlock. A callback that
 * does not await the call usually ends sooner. PostgreSQL's `deadlock_timeout` has the same default.
 */
export const SELF_WAIT_MS = 1_000;

/** Calls `work` inside `frame`. The caller must set `frame.hasEnded` when the work has ended. */
export function runInside<R>(layer: CommitmentLayer, frame: Frame, work: () => R): R {
  return layer.frames === undefined ? work() : layer.frames.run([...enclosing(layer), frame], work);
}

/** Like `runInside`, for a worker's handler. The code that has started the worker does not wait for it. */
export function runAlone<R>(layer: CommitmentLayer, frame: Frame, work: () => R): R {
  return layer.frames === undefined ? work() : layer.frames.run([frame], work);
}

/** Returns the frames around the calling code that still run, outermost first. */
export function enclosing(layer: CommitmentLayer): readonly Frame[] {
  return layer.frames?.getStore()?.filter(({ hasEnded }) => !hasEnded) ?? [];
}

/** Tells the enclosing handlers that their code has seen an abort. It may then leave their work unfinished. */
export function reportAbortSeen(layer: CommitmentLayer, reason: unknown): void {
  for (const frame of enclosing(layer)) frame.onAbortSeen?.(reason);
}

/**
 * Returns the signal at which `close` stops a hold of the calling code. A handler may finish first. If
 * its lock told it to stop, it would return with half of its work done.
 */
export function closingOfHolds(layer: CommitmentLayer): AbortSignal {
  return enclosing(layer).some(({ isHandler }) => isHandler) ? layer.closing : layer.stopping;
}
