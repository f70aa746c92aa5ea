/**
 * A signal that is right whenever it is read, also by the first line that runs after the process was paused.
 *
 * The signal is a real one, so it can be passed to `fetch` or `AbortSignal.any`. What was combined with it earlier reads
 * the state inside the runtime and learns of the loss by the event: see `Clock.eachTurn`.
 */

/** Makes `signal` call `check`, which may abort it, before it says whether it is aborted. Returns the same signal. */
export function liveSignal(signal: AbortSignal, check: () => void): AbortSignal {
  const kept: unknown = Object.getPrototypeOf(signal);
  const read = (name: "aborted" | "reason"): unknown => Reflect.get(kept as object, name, signal);
  const checked = (name: "aborted" | "reason"): unknown => {
    if (read("aborted") !== true) check();
    return read(name);
  };
  return Object.defineProperties(signal, {
    aborted: { get: () => checked("aborted") },
    reason: { get: () => checked("reason") },
    throwIfAborted: {
      value: () => {
        if (checked("aborted") === true) throw read("reason");
      },
    },
  });
}
