/**
 * What a rate-limiting algorithm provides, as pure functions.
 *
 * Invariants:
 * - I1 A call counts from the time at which it runs.
 * - I2 A caller that retries at the returned time is admitted, unless other callers came first.
 * - I3 A refund never frees capacity twice. It can free less than its call took.
 */

/** How a limit counts calls. See the option `algorithm`. */
export type Algorithm = "token-bucket" | "sliding-log" | "sliding-counter" | "fixed-window";

/** The state of one key: `[expiry time, write time, ...algorithm data]`. Empty if it is unused. */
export type State = readonly number[];

export const UNUSED: State = [];

export interface Policy {
  readonly algorithm: Algorithm;
  /** The number of calls allowed per period. */
  readonly count: number;
  readonly periodMs: number;
  /** The number of calls allowed at once. */
  readonly burst: number;
}

export interface Rules {
  /** Returns the earliest time from `from` at which a call of `cost` fits. */
  availableAt(state: State, from: number, policy: Policy, cost: number): number;
  /** Returns the state after charging `cost` for a call that runs at time `at`. */
  take(state: State, now: number, policy: Policy, cost: number, at: number): State;
  /** Returns the capacity available at `now`. */
  free(state: State, now: number, policy: Policy): number;
  /** Returns the data that `refund` needs to undo a `take` with the same arguments. */
  mark(state: State, now: number, policy: Policy, cost: number, at: number): State;
  /** Returns the state after giving back `cost` of the call that has this mark. */
  refund(state: State, now: number, policy: Policy, cost: number, mark: State): State;
}
