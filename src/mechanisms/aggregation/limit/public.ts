/** The public types of `q.limit`. */
export type { CostOptions, LimitHandle, LimitUsage } from "./limit.ts";
export type { LimitedRate } from "./calendar.ts";
export type { Reservation } from "./reservation.ts";
export type { LimitExplanation, LimitKey, LimitRate } from "./explanation.ts";
export type { LimitOptions } from "./policy.ts";
export type { Admitted, NotAdmitted } from "./result.ts";
