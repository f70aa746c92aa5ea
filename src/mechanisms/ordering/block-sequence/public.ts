/** The public types of `q.blockSequence`. */
export type {
  BlockSequenceExplanation,
  BlockSequenceHandle,
  BlockSequenceOptions,
  NumberBlock,
} from "./block-sequence.ts";
