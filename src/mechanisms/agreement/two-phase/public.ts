/** The public types of `q.twoPhase`. */
export type { TwoPhaseResult } from "./coordinate.ts";
export type { InDoubt, TwoPhaseExplanation } from "./in-doubt.ts";
export type { Participant, ParticipantCall, Participants, WorkOf } from "./participant.ts";
export type { Recovered, RecoveryOptions } from "./recover.ts";
export type { TwoPhaseHandle, TwoPhaseOptions } from "./two-phase.ts";
