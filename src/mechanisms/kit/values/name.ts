/** Validates object names and encodes them in keys. */
import { text, utf8, type Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { formatValue } from "../../../contract/call-options.ts";

/**
 * An object's name: a string such as `"orders/42"`, a number, or parts such as `["orders", 42]`. Parts are
 * percent-encoded and joined with `/`.
 */
export type Name = string | number | readonly (string | number)[];

/** The longest name of an object, by every way in. */
export const NAME_LENGTH_MAX = 4_096;

/** The first key segment of every namespace. */
export const NAMESPACES = "ns";

/**
 * Returns the name as a string. Throws INVALID unless each part is a non-empty string or a finite
 * number.
 */
export function nameText(name: Name, kind: string): string {
  if (typeof name === "string" && isPart(name)) return name;
  const parts: readonly unknown[] = Array.isArray(name) ? name : [name];
  const invalidIndex = parts.findIndex((part) => !isPart(part));
  if (invalidIndex < 0 && parts.length > 0)
    return parts.map((part) => encodeURIComponent(String(part))).join("/");
  const part = parts[invalidIndex];
  const isObject = formatValue(part) === "[object Object]";
  const given = isObject ? describeObject(part as object) : formatValue(part);
  const problem =
    isObject && part === name ? `was given ${given} as its name` : `has ${given} in its name`;
  const what = parts.length === 0 ? "has no name" : problem;
  const remedy = 'Give non-empty text or finite numbers, such as "orders/42" or ["orders", 42].';
  throw fail("INVALID", { object: kind, what, remedy });
}

/** Describes an object that was passed as a name, which is usually a handle or a definition. */
function describeObject(given: object): string {
  const { kind, name, explain } = given as Readonly<Record<string, unknown>>;
  if (typeof name !== "string") return "an object";
  if (typeof explain === "function") return `the handle of ${formatValue(name)}`;
  return typeof kind === "string" ? `the definition of ${kind} ${formatValue(name)}` : "an object";
}

/** Reports whether `part` is non-empty text or a finite number. */
export function isPart(part: unknown): boolean {
  if (typeof part !== "string") return Number.isFinite(part);
  // A lone surrogate has no UTF-8 encoding, so two different names could map to the same key.
  return part !== "" && !/\p{Surrogate}/u.test(part);
}

/**
 * Encodes a name as one key segment. Escaping `/` keeps one object's keys out of another object's
 * prefix.
 */
export function keyPart(name: string): string {
  if (!/[%/]/.test(name)) return name;
  return name.replaceAll("%", "%25").replaceAll("/", "%2F");
}

/** Decodes a key segment that `keyPart` encoded. */
export function decodeKeyPart(part: string): string {
  return part.replaceAll("%2F", "/").replaceAll("%25", "%");
}

/** Returns the names in the prefix of nested namespaces as one path, or undefined at the top level. */
export function namespaceOf(prefix: Bytes): string | undefined {
  const path = text(prefix)
    .split("/")
    .filter((_, at) => at % 2 === 1);
  return path.map(decodeKeyPart).join("/") || undefined;
}

/** Returns the prefix of all keys of an object. See `Kind.keyPrefix`. */
export function prefixOf(keyPrefix: string, name: string): Bytes {
  return utf8(`${keyPrefix}/${keyPart(name)}/`);
}

/** Returns the smallest key that is greater than every key with `prefix`. */
export function prefixEnd(prefix: Bytes): Bytes {
  const last = prefix.charCodeAt(prefix.length - 1);
  return (prefix.slice(0, -1) + String.fromCharCode(last + 1)) as Bytes;
}
