/** The public types of `q.sequence`. */
export type { Issued } from "./procedures.ts";
export type {
  SequenceEntry,
  SequenceExplanation,
  SequenceHandle,
  SequenceListOptions,
  SequenceOptions,
  TrimOptions,
} from "./sequence.ts";
