/** The entry point `quorate/agreement`. */
export { define } from "./define.ts";
export { transact } from "../mechanisms/agreement/transact/transact.ts";
export type { Transacted, TransactOptions } from "../mechanisms/agreement/transact/transact.ts";
export type {
  Transaction,
  TransactionEntry,
  TransactionPage,
} from "../mechanisms/agreement/transact/transaction.ts";
export type { TwoPhaseResult } from "../mechanisms/agreement/two-phase/coordinate.ts";
export type { InDoubt, TwoPhaseExplanation } from "../mechanisms/agreement/two-phase/in-doubt.ts";
export type {
  Participant,
  ParticipantCall,
  Participants,
  WorkOf,
} from "../mechanisms/agreement/two-phase/participant.ts";
export type { Recovered, RecoveryOptions } from "../mechanisms/agreement/two-phase/recover.ts";
export { twoPhase } from "../mechanisms/agreement/two-phase/two-phase.ts";
export type {
  TwoPhaseHandle,
  TwoPhaseOptions,
} from "../mechanisms/agreement/two-phase/two-phase.ts";
