/**
 * What a rate-limiting algorithm provides, as pure functions.
 *
 * Invariants:
 * - I1 A call counts from the time at which it runs. Before that time, another call is delayed only
 *   if it would use the capacity that this call needs.
 * - I2 A caller that retries at the returned time is admitted, unless other callers came first.
 * - I3 A refund never frees capacity twice. Capacity that has already refilled is not refunded.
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
  /**
   * For a calendar window: the starts of some consecutive windows around now. The client supplies
   * them, because a backend need not know time zones. Later windows are taken to last `periodMs`.
   */
  readonly edges?: readonly number[] | undefined;
}

/** The cost to give back, and the mark of the call that took it. */
export type Refund = readonly [cost: number, mark: State];

export interface Rules {
  /** Returns the earliest time from `from` at which a call of `cost` fits. */
  availableAt(state: State, from: number, policy: Policy, cost: number): number;
  /** Returns the state after charging `cost` for a call that runs at time `at`. */
  take(state: State, now: number, policy: Policy, cost: number, at: number): State;
  /** Returns the capacity available at `now`. */
  free(state: State, now: number, policy: Policy): number;
  /** Returns how much of `STATE_MAX` the state uses. */
  size(state: State): number;
  /**
   * Returns the data that `refund` needs to undo a `take`. `state` is the result of that `take`.
   */
  mark(state: State, policy: Policy, at: number): State;
  refund(state: State, now: number, policy: Policy, refunds: readonly Refund[]): State;
}
