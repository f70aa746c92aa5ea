/** Formats values thrown by user code, for stored records and logs. */
import type { PrimitiveObject } from "./object.ts";

const LINE_LENGTH_MAX = 1_000;
const CAUSES_MAX = 4;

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

/** Logs a warning with the stack of `thrown`, if the connection has a logger. Never throws. */
export function warn(on: PrimitiveObject, what: string, thrown: unknown): void {
  try {
    on.layer.logger?.warn(`${on.object}: ${what}: ${errorText(thrown)}${framesOf(thrown)}`);
  } catch {
    // A broken logger must not stop a worker.
  }
}

function framesOf(thrown: unknown): string {
  const { stack } = (thrown ?? {}) as Partial<Error>;
  return /\n\s+at .*/s.exec(stack ?? "")?.[0] ?? "";
}
