/** Formats values thrown by user code, for stored records and logs. */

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
    return shorten(line, LINE_LENGTH_MAX);
  } catch {
    return "an object that cannot be shown";
  }
}

/** Truncates without splitting a surrogate pair, as strict JSON parsers and `jsonb` require. */
export function shorten(text: string, lengthMax: number): string {
  return text.slice(0, (text.codePointAt(lengthMax - 1) ?? 0) > 0xffff ? lengthMax - 1 : lengthMax);
}

/** Returns the first frames of an error's stack, or undefined if it has none. Never throws. */
export function shortStack(thrown: unknown): string | undefined {
  const frames = framesOf(thrown).trim().split(/\n\s*/, FRAMES_MAX);
  return shorten(frames.join("\n"), LINE_LENGTH_MAX) || undefined;
}

export function framesOf(thrown: unknown): string {
  try {
    return /\n\s+at .*/s.exec((thrown as Partial<Error> | undefined)?.stack ?? "")?.[0] ?? "";
  } catch {
    return "";
  }
}
