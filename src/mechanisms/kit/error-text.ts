/** Formats values thrown by user code, for stored records and logs. */
import { text } from "../../base/bytes.ts";
import type { QuorateError } from "../../base/errors.ts";
import { isStoreGone } from "../../contract/gone.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { subjectOf } from "./diagnostics.ts";
import { decodeKeyPart } from "./name.ts";
import type { PrimitiveObject } from "./object.ts";
import { withoutUndefined } from "./results.ts";

const LINE_LENGTH_MAX = 1_000;
const CAUSES_MAX = 4;
const FRAMES_MAX = 5;

/**
 * Formats any value in at most 1,000 characters. Errors include their causes, and plain objects
 * become JSON. Never throws.
 */
export function errorText(value: unknown, causesLeft: number = CAUSES_MAX): string {
  try {
    // A refused connection to a host with several addresses is an AggregateError without a message.
    const { errors, cause = errors?.[0] as unknown } = (value ?? {}) as Partial<AggregateError>;
    let line = String(value);
    if (line === "[object Object]") line = JSON.stringify(value);
    else if (cause !== undefined && causesLeft > 0)
      line += `; caused by ${errorText(cause, causesLeft - 1)}`;
    return line.slice(0, LINE_LENGTH_MAX);
  } catch {
    return "an object that cannot be shown";
  }
}

/** Returns the first frames of an error's stack, or undefined if it has none. Never throws. */
export function shortStack(thrown: unknown): string | undefined {
  const frames = framesOf(thrown).trim().split(/\n\s*/, FRAMES_MAX);
  return frames.join("\n").slice(0, LINE_LENGTH_MAX) || undefined;
}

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
    const path = text(on.layer.prefix)
      .split("/")
      .filter((_, at) => at % 2 === 1);
    const namespace = path.map(decodeKeyPart).join("/") || undefined;
    const err = typeof thrown === "string" ? undefined : thrown;
    const fields = withoutUndefined({ [kind]: name, namespace, ...details, err });
    const summary = `${on.object}: ${what}: ${errorText(thrown)}`;
    logger.warn(summary + framesOf(thrown), { summary, fields });
  } catch {
    // A broken logger must not stop a worker.
  }
}

/**
 * Returns a function that warns why a loop waits for the backend, once for each reason in a row.
 * Without a logger, a store that is gone is reported on standard error, because only the user can end
 * that wait.
 */
export function waitWarner(on: PrimitiveObject, who: string): (error?: QuorateError) => void {
  let last: string | undefined;
  return (error) => {
    const isGone = isStoreGone(error);
    const reason = isGone ? error.failure.what : error?.code;
    const logger = on.layer.logger ?? (isGone ? on.layer.standardError : undefined);
    if (error !== undefined && reason !== last)
      warn(on, `${who} is waiting for the backend`, error.message, logger);
    last = reason;
  };
}

function framesOf(thrown: unknown): string {
  try {
    return /\n\s+at .*/s.exec((thrown as Partial<Error> | undefined)?.stack ?? "")?.[0] ?? "";
  } catch {
    return "";
  }
}
