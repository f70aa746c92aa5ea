/**
 * Closes a connection when the process receives a signal.
 *
 * Node does not exit on a signal that has a listener. This module therefore raises the signal again
 * after closing, unless the application has its own listener.
 *
 * Invariants:
 * - I1 The process exits only after every connection that listens for the signal has closed.
 * - I2 A second signal takes effect immediately, without waiting for connections to close.
 * - I3 No connection closes before the workers of all have stopped. A handler may use any of them.
 */
import { constants } from "node:os";
import type { Quorate } from "./quorate.ts";
import { CLOSE_MS } from "./running.ts";

/**
 * Distinguishes Quorate's listeners from the application's, even across several copies of this
 * module.
 */
const LISTENER_TAG = Symbol.for("quorate.closeOn");
let draining: Promise<unknown> | undefined;

/** Drains the workers of `q` and closes it when any of `signals` arrives. Calls `warn` with the error if closing fails. */
export function closeOn(
  q: Quorate,
  signals: readonly NodeJS.Signals[],
  warn: (reason: unknown) => void,
): void {
  let isClosing = false;
  const stop = (): void => {
    for (const each of signals) process.removeListener(each, onSignal);
  };
  const close = async (signal: NodeJS.Signals): Promise<void> => {
    if (isClosing) {
      stop();
      return endProcess(signal);
    }
    isClosing = true;
    const { clock } = q.commitment;
    const drainsUntil = clock.monotonicMs() + CLOSE_MS;
    const handled = process.listeners(signal).some((each) => !(LISTENER_TAG in each));
    // A handler may use another connection, or have a longer `drainMs` than `close` allows.
    draining = Promise.allSettled([
      draining,
      ...Array.from(q.commitment.workers, (stop) => stop()),
    ]);
    await draining;
    // The listeners of the other connections have added their workers by now.
    await draining;
    const drainMs = Math.max(0, Math.ceil(drainsUntil - clock.monotonicMs()));
    await q.close({ because: `at ${signal}`, drainMs }).catch(warn);
    stop();
    if (!handled) endProcess(signal);
  };
  const onSignal = Object.assign((signal: NodeJS.Signals) => void close(signal), {
    [LISTENER_TAG]: true,
  });
  // Node would take the listeners of more than ten stores for a leak.
  const listenersMax = process.getMaxListeners();
  process.setMaxListeners(0);
  // Run first, so that the application's `once` listeners are still registered when `close` looks
  // for them.
  for (const each of signals) process.prependListener(each, onSignal);
  process.setMaxListeners(listenersMax);
  q.commitment.stopping.addEventListener("abort", () => {
    // Deferred, because the `close()` call that fired this event has not returned yet.
    queueMicrotask(() => void q.close().then(stop, stop));
  });
}

/** Triggers the default action of `signal`, unless a listener remains. */
function endProcess(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) > 0) return;
  // The kernel does not apply the default action to PID 1, the first process of a container.
  if (process.pid === 1) process.exit(128 + constants.signals[signal]);
  process.kill(process.pid, signal);
}
