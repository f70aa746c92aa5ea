/** The entry point `quorate/agreement`. */
export { define } from "./define.ts";
export { saga } from "../mechanisms/agreement/saga/saga.ts";
export type {
  RunCancelled,
  RunResolved,
  SagaHandle,
  SagaSummary,
  Signalled,
  StartedRun,
  StartOptions,
} from "../mechanisms/agreement/saga/saga.ts";
export type {
  SagaDefinition,
  SagaOptions,
  SignalSchemas,
} from "../mechanisms/agreement/saga/definition.ts";
export type {
  RunState,
  StepAction,
  StepKind,
  StepState,
} from "../mechanisms/agreement/saga/layout.ts";
export type {
  RunInfo,
  RunResult,
  StepAttemptInfo,
  StepInfo,
} from "../mechanisms/agreement/saga/run-info.ts";
export { steps } from "../mechanisms/agreement/saga/steps.ts";
export type {
  LockOptions,
  PivotOptions,
  SignalOptions,
  SleepOptions,
  StepContext,
  StepOptions,
  Steps,
} from "../mechanisms/agreement/saga/steps.ts";
export type { WorkerVersion } from "../mechanisms/agreement/saga/versions.ts";
export { sagaGuard } from "../mechanisms/agreement/saga-guard/saga-guard.ts";
export type {
  GuardedCall,
  GuardedStep,
  SagaGuardHandle,
  SagaGuardOptions,
} from "../mechanisms/agreement/saga-guard/saga-guard.ts";
export { JobError } from "../mechanisms/kit/outcome.ts";
