/**
 * An abort signal that is up to date whenever it is read, even immediately after the process was
 * paused.
 *
 * It is a real `AbortSignal`, so it can be passed to `fetch` or `AbortSignal.any`. A signal derived
 * from it changes only when the abort event fires. `Clock.eachTurn` explains how that event fires
 * promptly after a pause.
 */

/**
 * Makes `signal` call `check` before it reports its state. `check` may abort the signal. `onSeen`
 * runs whenever a read finds it aborted. Returns the same signal.
 */
export function liveSignal(
  signal: AbortSignal,
  check: () => void,
  onSeen?: (reason: unknown) => void,
): AbortSignal {
  const prototype: unknown = Object.getPrototypeOf(signal);
  const read = (name: "aborted" | "reason"): unknown =>
    Reflect.get(prototype as object, name, signal);
  const checked = (name: "aborted" | "reason"): unknown => {
    if (read("aborted") !== true) check();
    if (read("aborted") === true) onSeen?.(read("reason"));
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
