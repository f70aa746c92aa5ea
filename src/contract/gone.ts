/** The errors of a backend that answers, but no longer serves the store that the client has met. */
import { failure, type Failure, QuorateError } from "../base/errors.ts";

/** Reports whether the store has moved or lost its data. Others may already use its successor. */
export function isStoreGone(error: unknown): error is QuorateError & { code: "MOVED" | "DAMAGED" } {
  return QuorateError.is(error, "MOVED") || QuorateError.is(error, "DAMAGED");
}

/** Reports whether another store has taken the place. Waiting for the old one would never end. */
export function isStoreReplaced(error: unknown): boolean {
  return QuorateError.is(error, "DAMAGED") && error.failure.details?.["isReplaced"] === true;
}

/** `how` says what has happened to the old store. */
export function replacedFailure(object: string, how: string): Failure {
  return failure("DAMAGED", {
    object,
    what: `is not the store that this client has connected to: ${how}`,
    remedy: "Restart this program to use the new store, or restore the old one from a backup.",
    details: { isReplaced: true },
  });
}
