/** Replaces `clock.ts` in the edge bundle. These runtimes have no process for a timer to keep alive. */
import { type Clock, idle, neverEarly } from "../base/ports/clock.ts";

const monotonicMs = (): number => performance.now();

export const hostClock: Clock = {
  monotonicMs,
  wallMs: () => Date.now(),
  after: neverEarly(monotonicMs, (delayMs, fire) => {
    // In workerd, a request cannot clear the timer of another request.
    let isCancelled = false;
    const fireUnlessCancelled = (): void => (isCancelled ? undefined : fire());
    const timer = setTimeout(fireUnlessCancelled, delayMs);
    return () => {
      isCancelled = true;
      clearTimeout(timer);
    };
  }),
  soon: (fire) => void setTimeout(fire, 0),
};

export const idleClock: Clock = idle(hostClock);
