/**
 * An abort signal that is up to date whenever it is read, even immediately after the process was
 * paused.
 *
 * It is a real `AbortSignal`, so it can be passed to `fetch` or `AbortSignal.any`. Derived signals
 * bypass its getters and only change on the abort event. See `Clock.eachTurn` for how that event
 * fires in time.
 */

/**
 * Makes `signal` call `check` before it reports its state. `check` may abort the signal. Returns
 * the same signal.
 */
export function liveSignal(signal: AbortSignal, check: () => void): AbortSignal {
  const prototype: unknown = Object.getPrototypeOf(signal);
  const read = (name: "aborted" | "reason"): unknown =>
    Reflect.get(prototype as object, name, signal);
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
