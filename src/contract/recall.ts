/**
 * Lets the sender of a batch take it back while it is unsent. An abort cannot do that: it also ends
 * a request that was sent, and the other calls of the batch would lose their results.
 *
 * Invariants:
 * - I1 `recall` returns true only if the request has had no effect, and will never be sent.
 * - I2 Code that does not support this leaves `recall` unset. The request then counts as sent.
 */

/** The key of a `Recallable` in the options of a request. */
export const RECALL: unique symbol = Symbol("recall");

export interface Recallable {
  /** If the request is unsent, fails it and returns true. Otherwise it changes nothing. */
  recall?: (() => boolean) | undefined;
  /** Set by a backend that keeps no order among concurrent requests. */
  isUnordered?: boolean;
}

export const tooLate = (): boolean => false;

/** Sets `recall`, unless an earlier request with the same options may have had an effect. */
export function offerRecall(to: Recallable | undefined, recall: Recallable["recall"]): void {
  if (to !== undefined && to.recall !== tooLate) to.recall = recall;
}
