/** Describes the counter for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { counter, COUNTER } from "./counter.ts";

export const counterDescriptor: Descriptor = {
  ...COUNTER,
  mechanism: "aggregation",
  layer: "commitment",
  summary: "An exact integer shared by all processes, with optional bounds",
  answers: {
    who: "any process",
    shape: "centralised: one record in the backend",
    what: "the current count, and whether an addition stays within the bounds",
    how: "each addition is checked against the bounds and applied atomically",
    failure: "a counter has no owner, so the additions of a dead process remain",
    speed: "one round trip and flush, shared by all callers of a process",
  },
  guarantee:
    "each addition counts once; an addition never takes the value past the bounds of its call",
  failureModes: [
    "after an indefinite error, the addition may have been applied: read the value before you retry",
    "if a process adds 1 and dies, nothing subtracts the 1: use a semaphore to count resources in use",
  ],
  layout: ["counter/<name>/value", 'value: JSON {"layout":1,"value"}; no key at 0'],
  examples: ["seats add 5 --max 100", "seats get", "seats add -2 --min 0 --output json"],
  handle: counter,
  inspectOptions: {},
};
