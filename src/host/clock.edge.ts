/** Replaces `clock.ts` in the edge bundle. These runtimes have no process for a timer to keep alive. */
import { type Clock, idle } from "../base/ports/clock.ts";

/** The maximum delay that timers accept. */
const DELAY_MAX_MS = 0x7fff_ffff;

export const hostClock: Clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, fire) => {
    // In workerd, a request cannot clear the timer of another request.
    let isCancelled = false;
    const fireUnlessCancelled = (): void => (isCancelled ? undefined : fire());
    const timer = setTimeout(fireUnlessCancelled, Math.min(DELAY_MAX_MS, Math.max(0, delayMs)));
    return () => {
      isCancelled = true;
      clearTimeout(timer);
    };
  },
  soon: (fire) => void setTimeout(fire, 0),
};

export const idleClock: Clock = idle(hostClock);
