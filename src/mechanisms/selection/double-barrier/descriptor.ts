/** Describes the double barrier for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { doubleBarrier, DOUBLE_BARRIER } from "./double-barrier.ts";

export const doubleBarrierDescriptor: Descriptor = {
  ...DOUBLE_BARRIER,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "Parties begin together and end together",
  answers: {
    who: "a fixed number of parties, each with a session at the backend",
    shape: "centralised: the backend tracks the parties that have entered and not left",
    what: "when the parties may begin, and when all have finished",
    how: "the last party to enter completes a generation; a party that leaves waits for the oldest party still inside",
    failure:
      "it is removed when its lease expires, and the other parties stop waiting for it to leave",
    speed: "entering costs the same as a barrier; leaving costs one wake-up per party still inside",
  },
  guarantee:
    "nobody is inside before all parties have entered; leave returns when nobody is inside",
  failureModes: [
    "a party that never enters keeps the others waiting: set waitMs",
    "a party that is paused past its lease is removed, but may still resume: it then finds its signal aborted",
  ],
  layout: [
    "double-barrier/<name>/state",
    'value: JSON {"layout":1,"parties","generation","met":[…]}',
    "double-barrier/<name>/at/<generation>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since"}',
  ],
  handle: doubleBarrier,
  inspectOptions: { parties: 1 },
};
