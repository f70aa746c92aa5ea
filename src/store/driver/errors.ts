/** Errors of a driver that cannot start or continue. */
import { AssertionFailure } from "../../base/assert.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import { OLDEST_STORE_FORMAT, STORE_FORMAT } from "../../contract/formats.ts";
import type { Disk } from "../../base/ports/disk.ts";

/** The remedy for a corrupt directory when no other member has a copy of the data. */
export const RESTORE: string =
  "Restore a valid snapshot into an empty directory; nothing here was changed.";

export function closingError(label: string): Failure {
  return failure("SHUTDOWN", {
    object: label,
    what: "is closing and takes no more requests",
    remedy: "Connect to another server, or wait for this one to restart.",
  });
}

export function diskFailed(label: string, error: unknown): Failure {
  if (error instanceof AssertionFailure) return bug(label, error);
  if (QuorateError.is(error)) return error.failure;
  return failure("DISK", {
    object: label,
    what: `a write failed (${error instanceof Error ? error.message : String(error)}), and a failed flush cannot be retried safely`,
    remedy:
      "Check that the data directory exists, and check its free space, quota and disk. Then restart.",
  });
}

export function directoryLost(label: string): Failure {
  return failure("DISK", {
    object: label,
    what: "the data directory was deleted or replaced while it was in use",
    remedy: "Restore the directory, or connect again to use its current contents.",
  });
}

export function bug(label: string, error: unknown): Failure {
  return failure("BUG", {
    object: label,
    what: `stopped on a broken invariant: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`,
    remedy: "Keep the data directory and report this bug. A restart replays the log.",
  });
}

/** Returns the error for a data directory or a snapshot whose store format this release cannot read. */
export function unsupportedFormat(object: string, format: number): Failure {
  return failure("LAYOUT", {
    object,
    what: `has format ${format}, but this version reads formats ${OLDEST_STORE_FORMAT} to ${STORE_FORMAT}`,
    remedy: `Run the version that wrote it${format > STORE_FORMAT ? ", or a newer one" : ""}; nothing here was changed.`,
    details: { found: format, oldest: OLDEST_STORE_FORMAT, newest: STORE_FORMAT },
  });
}

/**
 * Wraps an operating system error from opening a directory. The outcome is definite, because no
 * request has been accepted yet.
 */
export function directoryUnusable(disk: Disk, error: unknown): unknown {
  if (QuorateError.is(error) || error instanceof AssertionFailure) return error;
  return fail(
    "DISK",
    {
      object: `data directory ${disk.label}`,
      what: `cannot be used: ${error instanceof Error ? error.message : String(error)}`,
      remedy: "Check its permissions, free space and limits with quorate doctor.",
      outcome: "definite",
    },
    error,
  );
}

export function backupInterrupted(label: string): Failure {
  return failure("UNAVAILABLE", {
    object: label,
    what: "cannot send its state, because a newer snapshot from the leader replaces it",
    remedy: "Try again, or use another member.",
  });
}
