/** Calls a user's logger from background work, which must go on if the logger fails. */
import type { CommitmentLayer, LogEntry } from "../contract/layer.ts";
import type { Logger } from "./connect.ts";

/** Returns a logger that never throws. The errors of a logger are dropped: nothing can log them. */
export function safeLogger(logger: Logger | undefined): CommitmentLayer["logger"] {
  return logger && { warn: (message, entry) => void write(logger, message, entry).catch(() => {}) };
}

async function write(root: Logger, message: string, entry?: LogEntry): Promise<void> {
  if (entry === undefined) return root.warn(asOneEntry(message));
  // Loggers disagree on the place of fields among the arguments, but they agree on `child`.
  const logger = root.child?.(entry.fields) ?? root;
  // pino writes the stack of `err`. Other loggers may drop it, so their line keeps it.
  const line = asOneEntry("bindings" in logger ? entry.summary : message);
  if (entry.isInfo === true && logger.info) return logger.info(line);
  return entry.fields["isFinal"] === true && logger.error ? logger.error(line) : logger.warn(line);
}

/**
 * Indents each further line, and replaces other control characters. Otherwise an outsider who chooses
 * an id or an error message could forge a log entry.
 */
function asOneEntry(message: string): string {
  return message
    .replaceAll(/(?![\n\t])[\p{Cc}\u2028\u2029]/gu, " ")
    .replaceAll(/\n(?! {2})/g, "\n  ");
}
