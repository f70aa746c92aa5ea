/** Describes the election for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { LOCK_ANSWERS, HOLDER_FAILURES } from "../contention/descriptor.ts";
import { election, ELECTION } from "./election.ts";

export const electionDescriptor: Descriptor = {
  ...ELECTION,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "One leader at a time",
  answers: {
    ...LOCK_ANSWERS,
    what: "which process leads",
    how: "the candidate with the lowest create revision leads",
    speed: "a dead leader is replaced when its lease ends",
  },
  guarantee: "at most one leader by the backend's order; the token is its epoch",
  failureModes: HOLDER_FAILURES,
  layout: [
    "election/<name>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since","value"}',
  ],
  handle: election,
  inspectOptions: {},
};
