/**
 * Node's time. Idle timers do not keep the process alive.
 *
 * Invariant: functions of time are those that were there when this module was imported, so that the fake timers of a test
 * runner neither stop Quorate nor make its time go back.
 */
import type { Clock } from "../base/ports/clock.ts";
import { idle } from "../base/ports/clock.ts";

/** The longest delay that Node's timers take. */
const DELAY_MAX_MS = 0x7fff_ffff;

const { setTimeout, clearTimeout, setImmediate } = globalThis;
const monotonicMs = performance.now.bind(performance);
const wallMs = Date.now;

export const hostClock: Clock = {
  monotonicMs,
  wallMs,
  after: (delayMs, fire, options) => {
    const timer = setTimeout(fire, Math.min(DELAY_MAX_MS, Math.max(0, delayMs)));
    if (options?.idle === true) timer.unref();
    return () => clearTimeout(timer);
  },
  soon: (fire) => {
    setImmediate(fire);
  },
  eachTurn: (fire) => {
    // Node runs immediates right after it has waited for I/O, before timers that are late.
    const turn = (): void => {
      next = setImmediate(turn).unref();
      fire();
    };
    let next = setImmediate(turn).unref();
    return () => clearImmediate(next);
  },
};

export const idleClock: Clock = idle(hostClock);
