/** Describes the block sequence for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import { BLOCK_SEQUENCE, blockSequence, type BlockSequenceExplanation } from "./block-sequence.ts";

const RESERVED: Metric<BlockSequenceExplanation> = {
  name: "quorate_block_sequence_reserved",
  help: "The highest number that a block sequence has reserved.",
  combine: "max",
  read: ({ reserved }) => reserved,
};

export const blockSequenceDescriptor: Descriptor = {
  ...BLOCK_SEQUENCE,
  mechanism: "ordering",
  layer: "commitment",
  summary: "Unique numbers with gaps, which processes reserve in blocks",
  answers: {
    who: "any process",
    shape: "centralised: one record, and a block in each process",
    what: "which process may use which numbers",
    how: "a process atomically reserves the next block, and counts through it in memory",
    failure: "the rest of its block is never used",
    speed: "one round trip and flush for each block",
  },
  guarantee: "no number is returned twice",
  failureModes: [
    "numbers have gaps, and a later call in another process can get a lower number",
    "after delete or the restore of a backup, numbers repeat unless you raise min",
  ],
  layout: ['block-sequence/<name>/reserved: JSON {"layout":1,"last"}'],
  examples: ["users reserve 100", "users explain"],
  handle: blockSequence,
  inspectOptions: {},
  metrics: [RESERVED],
};
