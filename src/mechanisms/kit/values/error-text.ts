/** Formats values thrown by user code, for stored records and logs. */

const LINE_LENGTH_MAX = 1_000;
/** Of a longer chain, the text keeps the outer errors and the root. */
const LINKS_MAX = 5;
const DEPTH_MAX = 100;
const FRAMES_MAX = 5;
const CAUSED_BY = "; caused by ";

/**
 * Formats any value in at most 1,000 characters. Errors include their causes, and plain objects
 * become JSON. Never throws.
 */
export function errorText(value: unknown): string {
  const links = chainOf(value, new Set());
  const extra = links.length - LINKS_MAX;
  if (extra > 0) links.splice(LINKS_MAX - 2, extra + 1, `${extra + 1} more errors`);
  // A library may put a whole query into its message, and the database's reason into the cause. So
  // the links share the room, and the short ones leave theirs to the long ones.
  let room = LINE_LENGTH_MAX - CAUSED_BY.length * (links.length - 1);
  const shortestFirst = [...links.entries()].sort(([, a], [, b]) => a.length - b.length);
  for (const [done, [at, link]] of shortestFirst.entries()) {
    const kept = abridge(link, Math.floor(room / (links.length - done)));
    links[at] = kept;
    room -= kept.length;
  }
  return links.join(CAUSED_BY);
}

/** Returns the text of `value`, and then that of each cause. */
function chainOf(value: unknown, seen: Set<unknown>): string[] {
  if (seen.has(value) || seen.size >= DEPTH_MAX) return [];
  seen.add(value);
  try {
    const line = String(value);
    if (line === "[object Object]") return [JSON.stringify(value) ?? line];
    return [line, ...causesOf(value).flatMap((cause) => chainOf(cause, seen))];
  } catch {
    return ["an object that cannot be shown"];
  }
}

function causesOf(value: unknown): unknown[] {
  const { name, cause, errors, error, suppressed } = (value ?? {}) as Record<string, unknown>;
  // `using` throws this if a disposal fails after the work has failed.
  if (name === "SuppressedError") return [error, suppressed];
  // A refused connection to a host with several addresses is an AggregateError without a message.
  const first = cause === undefined && Array.isArray(errors) ? (errors[0] as unknown) : cause;
  return first === undefined ? [] : [first];
}

/** Shortens the text of an error by leaving out its middle, because the reason often comes last. */
export function abridge(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text;
  const start = shorten(text, Math.ceil(lengthMax / 2));
  const end = text.slice(text.length - (lengthMax - start.length - 1));
  return `${start}…${end.replace(/^[\udc00-\udfff]/, "")}`;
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
