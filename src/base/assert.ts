/**
 * Assertions. They stay on in production, because a coordination service must stop when an
 * invariant is broken.
 *
 * A failed assertion is a bug in Quorate and is never returned as a result. The owner of the
 * process decides whether to stop the node. For invalid input, throw a `QuorateError` with code
 * INVALID instead.
 */

/**
 * Thrown when an internal invariant is broken. It is not a `QuorateError`, because callers cannot
 * handle it.
 */
export class AssertionFailure extends Error {
  override readonly name = "AssertionFailure";
}

/** Throws `AssertionFailure` unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionFailure(message);
}

/**
 * Returns `value`, and throws if it is null or undefined. `why` explains why the value must be
 * present.
 */
export function must<T>(value: T | undefined | null, why: string): T {
  if (value === undefined || value === null) throw new AssertionFailure(`expected a value: ${why}`);
  return value;
}

/** Marks a switch as exhaustive, so that an unhandled case fails to compile. */
export function unreachable(value: never): never {
  throw new AssertionFailure(`unreachable: ${JSON.stringify(value)}`);
}
