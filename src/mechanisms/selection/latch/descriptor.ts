/** The latch as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, reads, writes } from "../../kit/descriptor.ts";
import { integer, means, optional, shape } from "../../kit/schema.ts";
import { latch, LATCH } from "./latch.ts";

export const latchDescriptor: Descriptor = {
  ...LATCH,
  mechanism: "selection",
  layer: "commitment",
  summary: "Opens for everybody after a number of countdowns",
  answers: {
    who: "any process; those that count and those that wait need not know each other",
    shape: "centralised: one record in the backend",
    what: "whether enough has happened for everybody to continue",
    how: "a number that is counted down to 0 and stays there",
    failure: "nobody owns it: what was counted stays counted",
    speed: "one round trip and flush to count; one event lets everybody pass",
  },
  guarantee: "nobody passes before the last countdown is committed; once open it stays open",
  failureModes: [
    "a countdown with an indefinite error may have counted: read the count before you repeat it",
    "a process that dies before it counts keeps the latch closed: set waitMs, or use a barrier",
    "an open latch stays in the store until you delete it",
  ],
  layout: ["latch/<name>/state", 'value: JSON {"layout":1,"count","of"}'],
  options: shape({ count: means("how many countdowns open it", integer) }),
  methods: {
    countDown: writes("count down", integer, { by: optional(integer) }, { needs: ["count"] }),
    wait: reads("wait until it is open", shape({}), {}, { waits: true }),
    count: reads("show how many countdowns are missing", integer),
    delete: writes("delete it", changed, {}, { deletes: true }),
  },
  examples: ["warm count-down --count 2", "warm count-down --count 2 --by 1", "warm wait"],
  handle: latch,
  looking: { count: 1 },
};
