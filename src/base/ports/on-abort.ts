/**
 * Shares one listener among all calls that wait for the same `AbortSignal`. A program may pass one
 * signal to all its calls, and adding a listener to a signal takes longer the more it has.
 */

interface Waiting {
  readonly calls: Set<() => void>;
  readonly notify: () => void;
}
const waiting = new WeakMap<AbortSignal, Waiting>();

/**
 * Calls `listener` once when `signal` aborts. The signal must not be aborted yet. Returns a
 * function that unsubscribes.
 */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal === undefined) return () => {};
  const { calls, notify } = waiting.get(signal) ?? addListener(signal);
  // The wrapper gives each subscription its own entry, even if two pass the same function.
  const call = (): void => listener();
  calls.add(call);
  return () => {
    if (!calls.delete(call) || calls.size > 0) return;
    waiting.delete(signal);
    signal.removeEventListener("abort", notify);
  };
}

function addListener(signal: AbortSignal): Waiting {
  const calls = new Set<() => void>();
  const notify = (): void => {
    waiting.delete(signal);
    for (const call of calls) {
      calls.delete(call);
      call();
    }
  };
  const entry = { calls, notify };
  waiting.set(signal, entry);
  signal.addEventListener("abort", notify, { once: true });
  return entry;
}
