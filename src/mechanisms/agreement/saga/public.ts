/** The public types of `q.saga`. */
export type {
  NamedSchemas,
  SagaDefinition,
  SagaOptions,
  SagaOptionsFor,
  SagaSchemas,
  SchemasOf,
} from "./definition.ts";
export type { IfMatchOptions } from "../../kit/records/if-match.ts";
export type { SagaExplanation } from "./explanation.ts";
export type { ItemState } from "./item-layout.ts";
export type { RunCause, RunState, StepAction, StepKind, StepState } from "./layout.ts";
export type {
  ItemInfo,
  ItemsInfo,
  RunInfo,
  RunLink,
  SagaRunResult,
  StepAttemptInfo,
  StepInfo,
  StepResults,
} from "./run-info.ts";
export type {
  ReasonOptions,
  RunCancelled,
  RunListOptions,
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
  ChildRunOptions,
  EachChildOptions,
  EachOptions,
  EndContext,
  ItemContext,
  JobStepOptions,
  ItemOutcome,
  RepeatOptions,
  RoundContext,
} from "./step-types.ts";
export type { StepLimitInfo } from "./step-limits.ts";
export type { WorkerVersion } from "./versions.ts";
