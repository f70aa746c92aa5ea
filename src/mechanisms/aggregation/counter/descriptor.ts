/** Describes the counter for the docs, the CLI and `explain`. */
import { type Descriptor, readMethod, writeMethod, streamMethod } from "../../kit/descriptor.ts";
import { flag, integer, withHelp, oneOf, optional, shape, text } from "../../kit/schema.ts";
import { counter, COUNTER } from "./counter.ts";

const byFirst = { positional: ["by"] };
const counted = shape({
  ...{ ok: flag, value: integer },
  ...{ reason: optional(oneOf("max", "min")), why: optional(text) },
});

export const counterDescriptor: Descriptor = {
  ...COUNTER,
  mechanism: "aggregation",
  createdBy: ["add"],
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
  options: shape({
    min: withHelp("lower bound of the value", optional(integer)),
    max: withHelp("upper bound of the value", optional(integer)),
  }),
  methods: {
    add: writeMethod(
      "add to the value; a negative number subtracts",
      counted,
      { by: integer },
      byFirst,
    ),
    get: readMethod("show the value", integer),
    reset: writeMethod(
      "set the counter to 0 and return the previous value",
      integer,
      {},
      { deletes: true },
    ),
    watch: streamMethod("show the value, then each change"),
  },
  examples: ["seats add 5 --max 100", "seats get", "seats add -2 --min 0 --output json"],
  handle: counter,
  inspectOptions: {},
};
