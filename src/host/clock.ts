/**
 * Implements the `Clock` interface on Node. Idle timers do not keep the process alive.
 *
 * The time and timer functions are captured at import. A test runner's fake timers therefore cannot
 * stall Quorate or move its clock backwards.
 */
import { idle, neverEarly, type Clock } from "../base/ports/clock.ts";

const { setTimeout, clearTimeout, setImmediate } = globalThis;
const monotonicMs = performance.now.bind(performance);
const wallMs = Date.now;

export const hostClock: Clock = {
  monotonicMs,
  wallMs,
  after: neverEarly(monotonicMs, (delayMs, fire, options) => {
    const timer = setTimeout(fire, delayMs);
    if (options?.idle === true) timer.unref();
    return () => clearTimeout(timer);
  }),
  soon: (fire) => {
    setImmediate(fire);
  },
  eachTurn: (fire) => {
    // Node runs immediates right after polling for I/O, before any overdue timers.
    const turn = (): void => {
      next = setImmediate(turn).unref();
      fire();
    };
    let next = setImmediate(turn).unref();
    return () => clearImmediate(next);
  },
};

export const idleClock: Clock = idle(hostClock);
