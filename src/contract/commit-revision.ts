/**
 * A placeholder for the revision at which a transaction will commit. That revision is unknown
 * before the commit, so a procedure may use the placeholder only in its result. The placeholder
 * throws if it is compared, stored or used in arithmetic.
 */
import type { Bytes } from "../base/bytes.ts";
import { utf8 } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { DATA_DEPTH_MAX } from "./json-data.ts";
import type { CommitRevision } from "./procedure.ts";

class Placeholder {
  [Symbol.toPrimitive](): never {
    throw misuseError("compared or used in arithmetic");
  }
  toJSON(): never {
    throw misuseError("stored");
  }
}

function misuseError(how: string): Error {
  return fail("INVALID", {
    object: "tx.commitRevision",
    what: `was ${how} inside the transaction, where it is not known yet`,
    remedy: "Put it into the result only; a record can use its key's create or mod revision.",
  });
}

/** The value of `tx.commitRevision`. It stands in for the real revision until the commit. */
export const COMMIT_REVISION: CommitRevision = new Placeholder() as unknown as CommitRevision;

/**
 * Encodes `result` as JSON and replaces each placeholder with `revision`. Throws INVALID for values
 * that JSON cannot represent (functions, bigints, cycles), so that an embedded backend behaves like
 * a remote backend. Throws TOO_LARGE as soon as the encoding exceeds `bytesMax`.
 */
export function encodeResult(
  result: unknown,
  revision: number,
  name: string,
  bytesMax: number = Infinity,
): Bytes {
  try {
    const encoded = utf8(write(result, { revision, charactersLeft: bytesMax }, 0) ?? "");
    if (encoded.length > bytesMax) throw new TooLarge();
    return encoded;
  } catch (error) {
    if (error instanceof TooLarge) {
      throw fail("TOO_LARGE", {
        object: `procedure ${name}`,
        what: `would return more than ${bytesMax} bytes; it wrote nothing`,
        remedy: "Split the work into several transactions.",
      });
    }
    if (!(error instanceof NotJson)) throw error;
    throw fail("INVALID", {
      object: `procedure ${name}`,
      what: `returned ${error.message}, which JSON cannot represent`,
      remedy: "Return plain objects, arrays, strings, finite numbers, booleans and null.",
    });
  }
}

interface Encoding {
  readonly revision: number;
  /** Stops the encoding early, because a small result can refer to one large value many times. */
  charactersLeft: number;
}

class NotJson extends Error {}
class TooLarge extends Error {}
const DEPTH_MAX = DATA_DEPTH_MAX + 56;

/** Encodes `value` as JSON. Returns undefined if `value` is undefined. */
function write(value: unknown, encoding: Encoding, depth: number): string | undefined {
  encoding.charactersLeft -= typeof value === "string" ? value.length : 1;
  if (encoding.charactersLeft < 0) throw new TooLarge();
  if ((value as unknown) === COMMIT_REVISION) return String(encoding.revision);
  if (depth > DEPTH_MAX) throw new NotJson("data nested too deeply or in a cycle");
  switch (typeof value) {
    case "string":
      return JSON.stringify(value);
    case "boolean":
      return value ? "true" : "false";
    case "undefined":
      return undefined;
    case "number":
      if (!Number.isFinite(value)) throw new NotJson(String(value));
      return String(value);
    case "object":
      if (value === null) return "null";
      if (!Array.isArray(value)) return writeObject(value, encoding, depth);
      return `[${value.map((each) => write(each, encoding, depth + 1) ?? "null").join(",")}]`;
    default:
      throw new NotJson(`a ${typeof value}`);
  }
}

function writeObject(value: object, encoding: Encoding, depth: number): string {
  let fields = "";
  for (const [key, each] of Object.entries(value)) {
    const text = write(each, encoding, depth + 1);
    if (text === undefined) continue;
    encoding.charactersLeft -= key.length;
    fields += `${fields === "" ? "" : ","}${JSON.stringify(key)}:${text}`;
  }
  return `{${fields}}`;
}
