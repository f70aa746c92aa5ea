/** Describes the latch for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { latch, LATCH } from "./latch.ts";

export const latchDescriptor: Descriptor = {
  ...LATCH,
  mechanism: "selection",
  layer: "commitment",
  summary: "Opens for everybody after a number of countdowns",
  answers: {
    who: "any process; the processes that count down need not know the waiters",
    shape: "centralised: one record in the backend",
    what: "whether enough events have happened for the waiters to continue",
    how: "a number that is counted down to 0 and stays there",
    failure: "nothing changes, because countdowns are not tied to a session",
    speed: "one round trip and flush to count down; one event wakes all waiters",
  },
  guarantee: "nobody passes before the last countdown is committed; once open it stays open",
  failureModes: [
    "after an indefinite error the countdown may have been applied: read the count before you retry",
    "a process that dies before it counts keeps the latch closed: set waitMs, or use a barrier",
    "an open latch stays in the store until you delete it",
  ],
  layout: ["latch/<name>/state", 'value: JSON {"layout":1,"count","of"}'],
  examples: ["warm count-down --count 2", "warm count-down --count 2 --by 1", "warm wait"],
  handle: latch,
  inspectOptions: { count: 1 },
};
