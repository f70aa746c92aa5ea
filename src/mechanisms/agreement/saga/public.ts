/** The public types of `q.saga`. */
export type {
  NamedSchemas,
  SagaDefinition,
  SagaOptions,
  SagaOptionsFor,
  SagaSchemas,
  SchemasOf,
} from "./definition.ts";
export type { SagaExplanation } from "./explanation.ts";
export type { RunState, StepAction, StepKind, StepState } from "./layout.ts";
export type { RunInfo, SagaRunResult, StepAttemptInfo, StepInfo, StepResults } from "./run-info.ts";
export type {
  ReasonOptions,
  RunCancelled,
  RunResolved,
  SagaHandle,
  Signalled,
  SkipStepOptions,
  StartOptions,
  StartedRun,
} from "./saga.ts";
export type {
  PivotOptions,
  SagaLockOptions,
  SignalOptions,
  SleepOptions,
  StepContext,
  StepOptions,
  Steps,
} from "./steps.ts";
export type { WorkerVersion } from "./versions.ts";
