/** The public types of `q.limit`. */
export type {
  CostOptions,
  LimitExplanation,
  LimitHandle,
  LimitUsage,
  Reservation,
} from "./limit.ts";
export type { LimitOptions } from "./policy.ts";
export type { Admitted, NotAdmitted } from "./result.ts";
