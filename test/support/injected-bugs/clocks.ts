/** a clock that stops with its machine, as one that does not count a virtual machine's suspension. */
import type { Incarnation } from "../cluster/scheduler.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";

export function stopsWhenPaused(life: Incarnation): Clock {
  return {
    monotonicMs: () => life.ranMs(),
    wallMs: () => life.wallMs(),
    after: (delayMs, fire) => life.after(delayMs, fire),
    soon: (fire) => life.soon(fire),
  };
}
