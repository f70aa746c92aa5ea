/** Calls a user's logger or listener from background work, which must go on if that code fails. */
import type { CommitmentLayer } from "../contract/layer.ts";

/** Calls `callback`. If it throws, or returns a promise that rejects, calls `onError`. */
export function callSafely(callback: () => unknown, onError: (error: unknown) => void): void {
  try {
    Promise.resolve(callback()).catch(onError);
  } catch (error) {
    onError(error);
  }
}

/** Returns a logger that never throws. The errors of a logger are dropped: nothing can log them. */
export function safeLogger(logger: CommitmentLayer["logger"]): CommitmentLayer["logger"] {
  return (
    logger && {
      warn: (message) =>
        callSafely(
          () => logger.warn(message),
          () => {},
        ),
    }
  );
}
