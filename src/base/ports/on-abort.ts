/**
 * Waiting for an `AbortSignal`: one listener for each signal, however many calls wait for it. A program may give one signal
 * to all its calls, and Node 20 reports the eleventh listener of a signal as a leak.
 */

interface Waiting {
  readonly calls: Set<() => void>;
  readonly tell: () => void;
}
const waiting = new WeakMap<AbortSignal, Waiting>();

/** Calls `listener` once when `signal`, which has not aborted yet, does. Returns how to stop waiting. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal === undefined) return () => {};
  const { calls, tell } = waiting.get(signal) ?? begin(signal);
  // Each call has an entry of its own, also if two give the same function.
  const call = (): void => listener();
  calls.add(call);
  return () => {
    if (!calls.delete(call) || calls.size > 0) return;
    waiting.delete(signal);
    signal.removeEventListener("abort", tell);
  };
}

function begin(signal: AbortSignal): Waiting {
  const calls = new Set<() => void>();
  const tell = (): void => {
    waiting.delete(signal);
    for (const call of calls) {
      calls.delete(call);
      call();
    }
  };
  const begun = { calls, tell };
  waiting.set(signal, begun);
  signal.addEventListener("abort", tell, { once: true });
  return begun;
}
