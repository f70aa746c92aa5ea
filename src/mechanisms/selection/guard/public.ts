/** The public types of `q.guard`. */
export type { Guarded, Owner } from "./guard.ts";
export type { GuardExplanation, GuardHandle } from "./stored-guard.ts";
