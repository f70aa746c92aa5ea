/** Reads the body and the query of a request. Both are untrusted, and every error is definite. */
import type * as z from "zod";
import { ByteWriter } from "../base/codec.ts";
import { fail, QuorateError } from "../base/errors.ts";

/** A stored value has at most 4 MiB. */
export const BODY_BYTES_MAX: number = 5 << 20;
/** User values may have 200 levels. Deeper input could overflow the stack of a recursive schema. */
const DEPTH_MAX = 256;
/** Parsing takes time and memory for each value, however short it is. */
const VALUES_MAX = 65_536;
/** About the memory that a parsed value takes. */
export const VALUE_BYTES = 32;
const ISSUES_SHOWN = 3;

const decoder = new TextDecoder("utf-8", { fatal: true });

export function bodyTooLarge(bytesMax: number): QuorateError {
  const size = bytesMax >> 20 > 0 ? `${bytesMax >> 20} MiB` : `${bytesMax >> 10} KiB`;
  const what = `has a body of more than ${size}`;
  const remedy = "Store large data elsewhere, and send a reference to it.";
  return fail("TOO_LARGE", { object: "request", what, remedy });
}

/** Counts the bytes of a body as they arrive. It throws to refuse them. */
export type Hold = (bytes: number) => void;

/** Returns a `Hold` that throws TOO_LARGE after `bytesMax`. */
export function holdAtMost(bytesMax: number): Hold {
  let length = 0;
  return (bytes) => {
    if ((length += bytes) > bytesMax) throw bodyTooLarge(bytesMax);
  };
}

/** Reads a body. Throws TOO_LARGE, INVALID if it ends early, and the error of `hold`. */
export async function readBody(
  body: AsyncIterable<Uint8Array> | null,
  hold: Hold,
): Promise<Uint8Array> {
  // Copy into one buffer, because a list of tiny chunks would take far more memory than its data.
  const whole = new ByteWriter();
  try {
    for await (const part of body ?? []) {
      if (whole.length + part.length > BODY_BYTES_MAX) throw bodyTooLarge(BODY_BYTES_MAX);
      hold(part.length);
      whole.array(part);
    }
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    throw invalidBody("cannot be read", "Send it again. No middleware may read it first.");
  }
  return whole.view();
}

/** Parses a body. Throws INVALID if it is not JSON, and the errors of `requireLimits` and `hold`. */
export function parseJson(body: Uint8Array, hold: Hold): unknown {
  try {
    const text = decoder.decode(body);
    hold(VALUE_BYTES * requireLimits(text));
    return JSON.parse(text);
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    throw invalidBody("is not JSON in UTF-8", 'Send one JSON object, such as {"name":"a"}.');
  }
}

/** Returns the size of JSON text, plus the memory that its values take when they are parsed. */
export function weigh(json: string): number {
  let bytes = json.length;
  for (let at = 0; at < json.length;) {
    const mark = json[at++];
    if (mark === '"') at = endOfString(json, at);
    else if (mark === "," || mark === "[" || mark === "{") bytes += VALUE_BYTES;
  }
  return bytes;
}

const TOKENS = /[",[\]{}]|-?\d[\d.eE+-]*/g;

/**
 * Returns the approximate number of values. Throws INVALID for too many values, deep nesting, or an
 * integer that parsing would round. It only scans the text, so it is safe to run before the parser.
 */
export function requireLimits(json: string): number {
  let [depth, values] = [0, 0];
  TOKENS.lastIndex = 0;
  for (let found; (found = TOKENS.exec(json)) !== null;) {
    const [token] = found;
    if (token === '"') TOKENS.lastIndex = endOfString(json, TOKENS.lastIndex);
    else if (token === "]" || token === "}") depth--;
    else if (token === "[" || token === "{") [depth, values] = [depth + 1, values + 1];
    else if (token === ",") values++;
    else if (token.length > 15 && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)))
      throw invalidBody(
        `has the integer ${token.slice(0, 40)}, which is 2^53 or more`,
        "Send it as text.",
      );
    if (depth > DEPTH_MAX)
      throw invalidBody(`is nested deeper than ${DEPTH_MAX} levels`, "Flatten it.");
    if (depth < 0) break;
    if (values > VALUES_MAX)
      throw invalidBody(
        `has more than ${VALUES_MAX} values`,
        "Send less at once, or send it as text.",
      );
  }
  return values;
}

/** Returns the index after the closing quote of the string whose content begins at `from`. */
function endOfString(json: string, from: number): number {
  const quote = json.indexOf('"', from);
  if (quote >= 0 && json[quote - 1] !== "\\") return quote + 1;
  let at = from;
  while (at < json.length && json[at] !== '"') at += json[at] === "\\" ? 2 : 1;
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
