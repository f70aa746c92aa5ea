/** Writes the log lines of background work. */
import type { QuorateError } from "../../../base/errors.ts";
import { isStoreGone } from "../../../contract/gone.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { subjectOf } from "./diagnostics.ts";
import { lru } from "./lru.ts";
import { namespaceOf } from "../values/name.ts";
import type { PrimitiveObject } from "./object.ts";
import { withoutUndefined } from "./results.ts";
import { errorText, framesOf } from "../values/error-text.ts";

/** Logs `thrown` with its stack: as an error if `details.isFinal`, or else as a warning. Never throws. */
export function warn(
  on: PrimitiveObject,
  what: string,
  thrown: unknown,
  logger: CommitmentLayer["logger"] = on.layer.logger,
  details?: object,
): void {
  if (logger === undefined) return;
  try {
    const { kind, name } = subjectOf(on);
    const namespace = namespaceOf(on.layer.prefix);
    const err = typeof thrown === "string" ? undefined : thrown;
    const fields = withoutUndefined({ [kind]: name, namespace, ...details, err });
    const summary = `${on.object}: ${what}: ${errorText(thrown)}`;
    logger.warn(summary + framesOf(thrown), { summary, fields });
  } catch {
    // A broken logger must not stop a worker.
  }
}

const FULL_REPEAT_MS = 600_000;

/**
 * Warns that the store has no room for the work of `who`, at most every 10 minutes. Without a logger
 * it uses standard error, because the wait may last until the user makes room.
 */
export function warnOfFullStore(on: PrimitiveObject, who: string, error: QuorateError): void {
  const { clock, logger = on.layer.standardError } = on.layer;
  const now = clock.monotonicMs();
  const warned = lru(on.layer, `full store ${on.withNamespace(on.prefix)} ${who}`, {
    at: -Infinity,
  });
  if (now < warned.at + FULL_REPEAT_MS) return;
  warned.at = now;
  warn(on, `${who} is waiting for room in the store`, error.message, logger);
}

/**
 * Returns a function that warns why a loop waits for the backend, each time the reason changes.
 * Without a logger, a store that is gone is reported on standard error, because only the user can
 * end that wait.
 */
export function waitWarner(on: PrimitiveObject, who: string): (error?: QuorateError) => void {
  let last: string | undefined;
  return (error) => {
    if (error?.code === "QUOTA") return warnOfFullStore(on, who, error);
    const isGone = isStoreGone(error);
    const reason = isGone ? error.failure.what : error?.code;
    const logger = on.layer.logger ?? (isGone ? on.layer.standardError : undefined);
    if (error !== undefined && reason !== last)
      warn(on, `${who} is waiting for the backend`, error.message, logger);
    last = reason;
  };
}
