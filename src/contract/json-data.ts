/**
 * Encodes procedure arguments and results as UTF-8 JSON. A value is encoded once, and then sent and
 * stored as text. Each reader parses its own copy. The empty string represents undefined.
 */
import { EMPTY, text, utf8, type Bytes } from "../base/bytes.ts";
import { fail, type QuorateError } from "../base/errors.ts";

/** Encodes the arguments of the procedure `name`. Throws INVALID if JSON cannot represent them. */
export function encodeArgs(args: unknown, name: string): Bytes {
  try {
    return args === undefined ? EMPTY : utf8(JSON.stringify(args) ?? "");
  } catch (error) {
    throw fail(
      "INVALID",
      {
        object: `procedure ${name}`,
        what: "was given arguments that JSON cannot represent",
        remedy: JSON_REMEDY,
      },
      error,
    );
  }
}

/** The JSON escapes of the code units that have occurred. */
const ESCAPES: string[] = [];

/** Serializes `value` as ASCII-only JSON, which a database with any encoding can store. */
export function asciiJson(value: unknown): string {
  return JSON.stringify(value).replaceAll(/[\u0080-\uffff]+/g, (units) => {
    const escapes: string[] = [];
    for (let at = 0; at < units.length; at++) {
      const code = units.charCodeAt(at);
      escapes.push((ESCAPES[code] ??= `\\u${code.toString(16).padStart(4, "0")}`));
    }
    return escapes.join("");
  });
}

/** Parses encoded arguments or an encoded result. Throws SyntaxError if the text is not JSON. */
export function decodeData(json: Bytes): unknown {
  return json === EMPTY ? undefined : JSON.parse(text(json));
}

/** The maximum nesting depth of user data. A result that wraps user data may be deeper. */
export const DATA_DEPTH_MAX = 200;

/**
 * Estimates the length of `data` as JSON, without the cost of encoding it. The estimate is too low for
 * text that is escaped or not ASCII. `data` must not be circular.
 */
export function estimateBytes(data: unknown): number {
  if (typeof data === "string") return data.length + 2;
  if (typeof data !== "object" || data === null) return 4;
  let bytes = 2;
  if (Array.isArray(data)) for (const item of data) bytes += estimateBytes(item);
  else
    for (const name in data) bytes += name.length + estimateBytes(data[name as keyof typeof data]);
  return bytes;
}

/**
 * The type that a value of type `T` has after it was stored as JSON. A value with `toJSON` takes
 * the form that this method returns, so a `Date` becomes a string. Methods are left out.
 */
export type JsonOf<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined | void
    ? T
    : T extends { toJSON(): infer Form }
      ? Form
      : T extends bigint | symbol | Method | ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
        ? never
        : T extends readonly (infer Item)[]
          ? Item[] extends T
            ? T extends unknown[]
              ? JsonOf<Item>[]
              : readonly JsonOf<Item>[]
            : { [At in keyof T]: JsonOf<T[At]> }
          : {
              [
                N in keyof T as T[N] extends Method ? (unknown extends T[N] ? N : never) : N
              ]: JsonOf<T[N]>;
            };

type Method = (...args: never[]) => unknown;

/** Why a value has no JSON form. */
export interface NotJson {
  /** Starts with the path of the part at fault: `result.parcel is a bigint`. */
  readonly problem: string;
  readonly isTooLarge?: true;
}

/**
 * Returns the JSON form of a user's value, or a problem if JSON would lose a part of it. A field that
 * is undefined is left out. Never throws.
 */
export function toJsonData(value: unknown, name: string): { readonly value: unknown } | NotJson {
  const walk: Walk = { path: [name], values: 0, characters: 0 };
  try {
    return { value: copy(value, walk) };
  } catch (error) {
    const { path, values, characters } = walk;
    if (values > VALUES_MAX)
      return { problem: `${name} has more than a million values or bytes`, isTooLarge: true };
    if (characters > CHARACTERS_MAX)
      return { problem: `${name} has more than 32 million characters`, isTooLarge: true };
    if (path.length > DATA_DEPTH_MAX + 1)
      return { problem: `${name} is circular, or nested deeper than ${DATA_DEPTH_MAX} levels` };
    const what = typeof error === "string" ? `is ${error}` : `cannot be read: ${String(error)}`;
    return { problem: `${path.join(".").slice(0, 200)} ${what}` };
  }
}

/** Returns the error for a value that was given to `object`: TOO_LARGE or INVALID. */
export function notJsonError(object: string, { problem: what, isTooLarge }: NotJson): QuorateError {
  if (isTooLarge !== true) return fail("INVALID", { object, what, remedy: JSON_REMEDY });
  const remedy = "Store the data elsewhere, and give its address.";
  return fail("TOO_LARGE", { object, what, remedy });
}

export const JSON_REMEDY =
  "Use plain objects, arrays, strings, finite numbers, booleans, null, and values with toJSON.";

/** These are far above what a backend stores. They end a copy before it fills the heap. */
const VALUES_MAX = 1_000_000;
const CHARACTERS_MAX = 32_000_000;

/** The progress of a copy. */
interface Walk {
  readonly path: (string | number)[];
  values: number;
  characters: number;
}

const { isRawJSON: isRawJson } = JSON as { readonly isRawJSON?: (value: unknown) => boolean };

/** Throws a description of the first part that JSON would lose. `walk.path` then leads to that part. */
function copy(given: unknown, walk: Walk): unknown {
  const { path } = walk;
  // The `toJSON` of a Buffer makes a list with a number for each byte.
  walk.values += ArrayBuffer.isView(given) && given.byteLength > VALUES_MAX ? given.byteLength : 1;
  if (walk.values > VALUES_MAX) throw "too large";
  const toJSON: unknown = (given as { readonly toJSON?: unknown } | null | undefined)?.toJSON;
  const value: unknown = typeof toJSON === "function" ? toJSON.call(given) : given;
  if (value === null && given !== null && classOf(given) === "Date") throw "an invalid Date";
  if (value === null || value === undefined) return value;
  if (typeof value === "string" && (walk.characters += value.length) > CHARACTERS_MAX)
    throw "too long";
  if (typeof value === "string" || typeof value === "boolean") return value;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return value;
    throw String(value);
  }
  if (typeof value !== "object") throw `a ${typeof value}`;
  if (path.length > DATA_DEPTH_MAX) throw path.push("");
  if (Array.isArray(value)) return copyList(value, walk);
  if (classOf(value) !== "Object") throw `of type ${classOf(value)}`;
  if (isRawJson?.(value) === true) throw "raw JSON";
  return copyObject(value as Record<string, unknown>, walk);
}

function copyList(list: readonly unknown[], walk: Walk): unknown[] {
  const { path } = walk;
  const items: unknown[] = [];
  for (let at = 0; at < list.length; at++) {
    path.push(at);
    const item = copy(list[at], walk);
    if (item === undefined) throw "undefined";
    items.push(item);
    path.pop();
  }
  return items;
}

function copyObject(object: Readonly<Record<string, unknown>>, walk: Walk): object {
  const { path } = walk;
  let fields: Record<string, unknown> = {};
  for (const name of Object.keys(object)) {
    path.push(name);
    const field = copy(object[name], walk);
    path.pop();
    if (field === undefined) continue;
    // An assignment to this name would set the prototype.
    if (name === "__proto__") fields = { ...fields, [name]: field };
    else fields[name] = field;
  }
  return fields;
}

/** Returns the built-in class of a value, such as `Map`. A user's own class counts as `Object`. */
export function classOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
