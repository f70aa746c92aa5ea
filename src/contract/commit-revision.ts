/**
 * A placeholder for the revision at which a transaction will commit. That revision is unknown
 * before the commit, so a procedure may use the placeholder only in its result. The placeholder
 * throws if it is compared, stored or used in arithmetic.
 */
import { utf8, type Bytes } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { DATA_DEPTH_MAX } from "./json-data.ts";
import { READ_BYTES_MAX, type CommitRevision } from "./procedure.ts";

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
  bytesMax: number = 4 * READ_BYTES_MAX,
): Bytes {
  try {
    const data = toData(result, { revision, charactersLeft: bytesMax }, 0);
    const encoded = utf8(JSON.stringify(data) ?? "");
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

/**
 * Checks that JSON can represent `value`, and replaces its placeholders. Copies only the arrays and
 * objects that change, because a result may contain a procedure's constants.
 */
function toData(value: unknown, encoding: Encoding, depth: number): unknown {
  encoding.charactersLeft -= typeof value === "string" ? value.length : 1;
  if (encoding.charactersLeft < 0) throw new TooLarge();
  if (depth > DEPTH_MAX) throw new NotJson("data nested too deeply or in a cycle");
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return value;
    throw new NotJson(String(value));
  }
  if (value === undefined || value === null) return value;
  if (typeof value !== "object") throw new NotJson(`a ${typeof value}`);
  if (value === (COMMIT_REVISION as unknown)) return encoding.revision;
  return Array.isArray(value)
    ? listToData(value, encoding, depth)
    : objectToData(value as Fields, encoding, depth);
}

function listToData(list: unknown[], encoding: Encoding, depth: number): unknown[] {
  let data = list;
  for (let at = 0; at < list.length; at++) {
    const item = toData(list[at], encoding, depth + 1);
    if (item === list[at]) continue;
    if (data === list) data = [...list];
    data[at] = item;
  }
  return data;
}

type Fields = Readonly<Record<string, unknown>>;

function objectToData(object: Fields, encoding: Encoding, depth: number): Fields {
  // Only own fields count. An inherited `toJSON` could return data that was not checked.
  const own = Object.getPrototypeOf(object) === Object.prototype ? object : { ...object };
  let data: Record<string, unknown> = own;
  for (const name of Object.keys(own)) {
    const given = own[name];
    if (given === undefined) continue;
    encoding.charactersLeft -= name.length;
    const field = toData(given, encoding, depth + 1);
    if (field === given) continue;
    if (data === object) data = { ...object };
    data[name] = field;
  }
  return data;
}
