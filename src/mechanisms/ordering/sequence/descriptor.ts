/** Describes the gap-free sequence for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import { sequence, SEQUENCE, type SequenceExplanation } from "./sequence.ts";

const ENTRIES: Metric<SequenceExplanation> = {
  name: "quorate_sequence_entries",
  help: "Entries of a gap-free sequence that have not been trimmed.",
  read: ({ kept }) => kept,
};

export const sequenceDescriptor: Descriptor = {
  ...SEQUENCE,
  mechanism: "ordering",
  layer: "commitment",
  summary: "Consecutive numbers without gaps, each issued to one key",
  answers: {
    who: "any process",
    shape: "centralised: a counter, and two records for each number",
    what: "which key has which number",
    how: "one atomic step raises the counter and stores the number with its key",
    failure: "its numbers stay with their keys, and a repeated call returns the same number",
    speed: "one round trip and flush, shared by all callers of a process",
  },
  guarantee: "every number up to the last belongs to exactly one key, and no key has two",
  failureModes: [
    "a number is never taken back: ask for it only when its document is certain to exist",
    "a caller that retries with a new key gets a second number",
    "entries stay until you trim them; a trimmed key would get a new number",
    "restoring a backup issues the numbers after it again",
  ],
  layout: [
    'sequence/<name>/head: JSON {"layout":1,"start","first","last"}',
    'sequence/<name>/n/<number in 16 digits>: JSON {"layout":1,"key","atMs","data"}',
    'sequence/<name>/k/<key>: JSON {"layout":1,"number"}',
  ],
  examples: ["invoices next order-17", "invoices get order-17", "invoices list"],
  handle: sequence,
  inspectOptions: {},
  metrics: [ENTRIES],
};
