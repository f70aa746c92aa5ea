/** The public types of `q.sagaGuard`. */
export type { GuardedCall, GuardedStep, SagaGuardHandle, SagaGuardOptions } from "./saga-guard.ts";
