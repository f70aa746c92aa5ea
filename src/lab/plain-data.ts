/** Copies and compares the states and messages of a protocol. */

interface Opaque {
  copy(): unknown;
  fingerprint(): string;
}

function isOpaque(value: object): value is Opaque {
  return typeof (value as Partial<Opaque>).fingerprint === "function";
}

/** Returns a deep copy. If the value refers to one object twice, so does the copy. */
export function copy<T>(value: T, copies: Map<object, unknown> = new Map()): T {
  if (typeof value !== "object" || value === null) return value;
  if (copies.has(value)) return copies.get(value) as T;
  const copied = copyObject(value, (each) => copy(each, copies));
  copies.set(value, copied);
  return copied as T;
}

function copyObject(value: object, copyPart: (part: unknown) => unknown): unknown {
  if (Array.isArray(value)) return value.map(copyPart);
  if (value instanceof Set) return new Set([...value].map(copyPart));
  if (value instanceof Map)
    return new Map([...value].map(([key, each]) => [copyPart(key), copyPart(each)]));
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  // oxlint-disable-next-line no-restricted-globals -- does not read the clock
  if (value instanceof Date) return new Date(value);
  if (isOpaque(value)) return value.copy();
  const copied = Object.create(Object.getPrototypeOf(value) as object | null) as typeof value;
  for (const key of Object.keys(value) as never[]) copied[key] = copyPart(value[key]) as never;
  return copied;
}

/**
 * Returns a string that identifies the value. The order within a set or map affects the string,
 * because a protocol can depend on iteration order. With `seen`, two references to one object differ
 * from two equal objects.
 */
export function fingerprint(value: unknown, seen?: Map<object, number>): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value !== "object" || value === null) return String(value);
  if (seen?.has(value) === true) return `#${seen.get(value)}`;
  seen?.set(value, seen.size);
  if (isOpaque(value)) return value.fingerprint();
  // oxlint-disable-next-line no-restricted-globals -- does not read the clock
  if (value instanceof Date) return `Date(${value.getTime()})`;
  // `explore` spends much of its time here, so these loops build no arrays.
  let text = "";
  if (Symbol.iterator in value) {
    for (const each of value as Iterable<unknown>)
      text += text === "" ? fingerprint(each, seen) : `,${fingerprint(each, seen)}`;
    return `[${text}]`;
  }
  for (const key of Object.keys(value))
    text += `${text === "" ? "" : ","}${key}:${fingerprint(value[key as keyof object], seen)}`;
  return `{${text}}`;
}
