/** Reads the body and the query of a request. Both are untrusted, and every error is definite. */
import type * as z from "zod";
import { fail, type QuorateError } from "../base/errors.ts";

/** A stored value has at most 4 MiB. */
export const BODY_BYTES_MAX: number = 5 << 20;
/** User values may have 200 levels. Deeper input could overflow the stack of a recursive schema. */
const DEPTH_MAX = 256;
const ISSUES_SHOWN = 3;

const decoder = new TextDecoder("utf-8", { fatal: true });

export function bodyTooLarge(bytesMax: number): QuorateError {
  const size = bytesMax >> 20 > 0 ? `${bytesMax >> 20} MiB` : `${bytesMax >> 10} KiB`;
  const what = `has a body of more than ${size}`;
  const remedy = "Store large data elsewhere, and send a reference to it.";
  return fail("TOO_LARGE", { object: "request", what, remedy });
}

/** Reads a body. Throws TOO_LARGE, or INVALID if it ends early. */
export async function readBody(
  body: AsyncIterable<Uint8Array> | null,
  bytesMax: number = BODY_BYTES_MAX,
): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  try {
    for await (const part of body ?? []) {
      if ((length += part.length) > bytesMax) break;
      parts.push(part);
    }
  } catch {
    throw invalidBody("cannot be read", "Send it again. No middleware may read it first.");
  }
  if (length > bytesMax) throw bodyTooLarge(bytesMax);
  const whole = new Uint8Array(length);
  parts.reduce((at, part) => (whole.set(part, at), at + part.length), 0);
  return whole;
}

/** Parses a body. Throws INVALID if it is not JSON, or has an integer that a number cannot hold. */
export function parseJson(body: Uint8Array): unknown {
  let text: string, value: unknown;
  try {
    value = JSON.parse((text = decoder.decode(body)));
  } catch {
    throw invalidBody("is not JSON in UTF-8", 'Send one JSON object, such as {"name":"a"}.');
  }
  requireLimits(text);
  return value;
}

const TOKENS = /["[\]{}]|-?\d[\d.eE+-]*/g;

/** Throws INVALID for an integer that parsing would round, or for deep nesting. `json` must be valid. */
export function requireLimits(json: string): void {
  let depth = 0;
  TOKENS.lastIndex = 0;
  for (let found; (found = TOKENS.exec(json)) !== null;) {
    const [token] = found;
    if (token === '"') TOKENS.lastIndex = endOfString(json, TOKENS.lastIndex);
    else if (token === "]" || token === "}") depth--;
    else if (token === "[" || token === "{") depth++;
    else if (token.length > 15 && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)))
      throw invalidBody(
        `has the integer ${token.slice(0, 40)}, which is 2^53 or more`,
        "Send it as text.",
      );
    if (depth > DEPTH_MAX)
      throw invalidBody(`is nested deeper than ${DEPTH_MAX} levels`, "Flatten it.");
  }
}

/** Returns the index after the closing quote of the string whose content begins at `from`. */
function endOfString(json: string, from: number): number {
  let at = from;
  while (json[at] !== '"') at += json[at] === "\\" ? 2 : 1;
  return at + 1;
}

function invalidBody(what: string, remedy: string): QuorateError {
  return fail("INVALID", { object: "request", what: `its body ${what}`, remedy });
}

/** Returns the parameters of a query, except `namespace`. Throws INVALID for a repeated one. */
export function parametersOf(query: URLSearchParams): Record<string, string> {
  const given = [...query].filter(([name]) => name !== "namespace");
  const parameters = Object.fromEntries(given);
  if (Object.keys(parameters).length === given.length) return parameters;
  const what = "has a query parameter twice";
  throw fail("INVALID", { object: "request", what, remedy: "Only namespace may be repeated." });
}

/** Returns the output of `schema`. Throws INVALID, which names the wrong fields. */
export function validate<S extends z.ZodObject>(
  object: string,
  schema: S,
  given: unknown,
): z.output<S> {
  const parsed = schema.safeParse(given);
  if (parsed.success) return parsed.data;
  const issues = parsed.error.issues
    .slice(0, ISSUES_SHOWN)
    .map(({ path, message }) => (path.length === 0 ? message : `${path.join(".")}: ${message}`));
  const fields = Object.keys(schema.shape).join(", ");
  const remedy = fields === "" ? "It takes no fields." : `It takes the fields ${fields}.`;
  throw fail("INVALID", { object, what: issues.join("; "), remedy });
}
