/** The public types of `q.saga`. */
export type { SagaDefinition, SagaOptions, SignalSchemas } from "./definition.ts";
export type { SagaExplanation } from "./explanation.ts";
export type { RunState, StepAction, StepKind, StepState } from "./layout.ts";
export type { RunInfo, SagaRunResult, StepAttemptInfo, StepInfo } from "./run-info.ts";
export type {
  InputOf,
  ReasonOptions,
  RunCancelled,
  RunResolved,
  SagaHandle,
  Signalled,
  StartOptions,
  StartedRun,
} from "./saga.ts";
export type {
  PivotOptions,
  SagaLockOptions,
  SignalOptions,
  SleepOptions,
  Stage,
  StepContext,
  StepOptions,
  Steps,
} from "./steps.ts";
export type { WorkerVersion } from "./versions.ts";
