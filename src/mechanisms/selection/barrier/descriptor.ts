/** Describes the barrier for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { barrier, BARRIER } from "./barrier.ts";

export const barrierDescriptor: Descriptor = {
  ...BARRIER,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "Nobody continues until all parties have arrived",
  answers: {
    who: "a fixed number of parties, each with a session at the backend",
    shape: "centralised: the backend counts the arrivals",
    what: "when the parties may continue",
    how: "the last party to arrive completes a generation, and the next one begins",
    failure: "its arrival is deleted when its lease expires, and the other parties keep waiting",
    speed: "one round trip and one shared flush to arrive; one event wakes all parties",
  },
  guarantee: "no party continues before all parties of its generation have arrived",
  failureModes: [
    "a party that never arrives keeps the others waiting: set waitMs",
    "after an indefinite error the arrival is withdrawn, but it may already have completed the generation",
  ],
  layout: [
    "barrier/<name>/state",
    'value: JSON {"layout":1,"parties","generation","met":[…]}',
    "barrier/<name>/at/<generation>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since"}',
  ],
  examples: ["release arrive --parties 1", "release arrive --parties 1 --wait-ms 1000"],
  handle: barrier,
  inspectOptions: { parties: 1 },
};
