/**
 * An injected bug: a monotonic clock that stops during a pause, as in some suspended virtual
 * machines.
 */
import type { Incarnation } from "../../support/cluster/scheduler.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";

export function stopsWhenPaused(incarnation: Incarnation): Clock {
  return {
    monotonicMs: () => incarnation.ranMs(),
    wallMs: () => incarnation.wallMs(),
    after: (delayMs, fire) => incarnation.after(delayMs, fire),
    soon: (fire) => incarnation.soon(fire),
  };
}
