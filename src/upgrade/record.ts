/** A stored key as a converter sees it, and helpers for its value. */
import { type Bytes, text, utf8 } from "../base/bytes.ts";
import type { Change } from "./change.ts";

export interface Stored {
  readonly key: Bytes;
  readonly value: Bytes;
  /** The prefix of its namespace, such as `ns/a/`. */
  readonly namespace: string;
  /** The prefix of its object, such as `ns/a/q/mail/`, and the rest of the key. */
  readonly prefix: string;
  readonly rest: string;
}

/** Rewrites a record that has an earlier form. It must leave every other value alone. */
export type Converter = (stored: Stored, change: Change) => void | Promise<void>;

export type Fields = Readonly<Record<string, unknown>>;

/** Returns `value` if it is an object, and otherwise an empty one. */
export function fieldsOf(value: unknown): Fields {
  return typeof value === "object" && value !== null ? (value as Fields) : {};
}

/** Returns an empty object unless `value` is a JSON object. */
export function parseFields(value: Bytes | undefined): Fields {
  if (value?.startsWith("{") !== true) return {};
  try {
    return JSON.parse(text(value)) as Fields;
  } catch {
    return {};
  }
}

export function encodeFields(fields: Fields): Bytes {
  return utf8(JSON.stringify(fields));
}

/** Returns undefined unless `value` consists of decimal numbers and spaces. */
export function parseNumbers(value: string): readonly number[] | undefined {
  const numbers = value.split(" ").map((each) => (each === "" ? Number.NaN : Number(each)));
  return numbers.every(Number.isFinite) ? numbers : undefined;
}

/**
 * A long key is stored as its start and a hash. Format 1 kept 48 characters, even if they ended within
 * an escape sequence.
 */
export function upgradeLongKey(key: string): string {
  const [, start, hash] = /^(.{48})(#[0-9a-f]{32})$/su.exec(text(key as Bytes)) ?? [];
  const kept = start && /^.{46,48}(?<!%2?)/su.exec(start)?.[0];
  return kept === undefined || kept === start ? key : utf8(kept + hash);
}
