/**
 * The elements of a sequence, and their stored form.
 *
 * Invariants:
 * - I1 An item is a whole code point or a whole JSON value. No string has a lone surrogate.
 * - I2 Every stored element takes at least one byte, so a small input cannot make a large tree.
 *
 * Most elements are typed right after the previous one of their replica. Their parent is not
 * stored, so an ASCII letter takes one byte.
 */
import { Malformed, textCodec, type ByteReader, type ByteWriter } from "../../base/codec.ts";
import { invalid } from "../arguments.ts";
import { readInteger } from "../stored.ts";
import { isWellFormed, readReplicaId } from "./crdt.ts";
import type { Dot } from "./dots.ts";
import { readJson, toJson } from "./json.ts";

/** A string of one code point is kept as that number. Any other value is kept as JSON text. */
export type Item = number | string;

export interface Element extends Dot {
  /** Undefined for a child of the root, which is always on the right. */
  readonly parent: Dot | undefined;
  readonly side: "left" | "right";
  /** Undefined once the element is deleted. */
  readonly item: Item | undefined;
}

export function toItem(object: string, value: unknown): Item {
  const item = codePointOf(value) ?? fromJson(toJson(object, value));
  if (item !== undefined) return item;
  throw invalid(object, "an item", value, "text without half a surrogate pair");
}

export function fromItem(item: Item): unknown {
  return typeof item === "number" ? String.fromCodePoint(item) : JSON.parse(item);
}

function codePointOf(value: unknown): number | undefined {
  if (typeof value !== "string") return undefined;
  const point = value.codePointAt(0);
  if (point === undefined || !isScalar(point)) return undefined;
  return value.length === (point > 0xffff ? 2 : 1) ? point : undefined;
}

function isScalar(point: number): boolean {
  return point < 0xd800 || (point > 0xdfff && point <= 0x10ffff);
}

/** Returns undefined for a string with a lone surrogate. */
function fromJson(json: string): Item | undefined {
  if (!json.startsWith('"')) return json;
  const text = JSON.parse(json) as string;
  return isWellFormed(text) ? (codePointOf(text) ?? json) : undefined;
}

// An element is stored as an optional code for its parent, and then a code for its item.
const CHILD_OF_ROOT = 0;
/** Followed by the parent's counter. */
const LEFT_OF_OWN = 1;
const RIGHT_OF_OWN = 2;
/** Followed by the parent's counter and replica. */
const LEFT_OF_OTHER = 3;
const RIGHT_OF_OTHER = 4;
const DELETED = 5;
const JSON_TEXT = 6;
/** Added to a code point. */
const CODE_POINT = 7;

export function writeElement(body: ByteWriter, element: Element): void {
  const { replica, counter, parent, side, item } = element;
  if (parent === undefined) body.uint(CHILD_OF_ROOT);
  else if (parent.replica !== replica) {
    body.uint(side === "left" ? LEFT_OF_OTHER : RIGHT_OF_OTHER);
    body.uint(parent.counter);
    textCodec.encode(body, parent.replica);
  } else if (side === "left" || parent.counter !== counter - 1) {
    body.uint(side === "left" ? LEFT_OF_OWN : RIGHT_OF_OWN);
    body.uint(parent.counter);
  }
  if (typeof item === "number") return body.uint(CODE_POINT + item);
  body.uint(item === undefined ? DELETED : JSON_TEXT);
  if (item !== undefined) textCodec.encode(body, item);
}

export function readElement(body: ByteReader, { replica, counter }: Dot): Element {
  const code = body.uint();
  let parent: Dot | undefined;
  if (code >= DELETED) parent = { replica, counter: counter - 1 };
  else if (code >= LEFT_OF_OTHER) parent = { counter: body.uint(), replica: readReplicaId(body) };
  else if (code >= LEFT_OF_OWN) parent = { replica, counter: readInteger(body, 1, counter - 1) };
  // `writeElement` could not store an element that comes before its parent.
  if (parent?.replica === replica && parent.counter >= counter)
    throw new Malformed("an element is older than its parent");
  if (parent?.counter === 0) throw new Malformed("an element has no parent");
  const side = code === LEFT_OF_OWN || code === LEFT_OF_OTHER ? "left" : "right";
  const item = readItem(body, code >= DELETED ? code : readInteger(body, DELETED));
  return { replica, counter, parent, side, item };
}

function readItem(body: ByteReader, code: number): Item | undefined {
  if (code === DELETED) return undefined;
  const item = code === JSON_TEXT ? fromJson(readJson(body)) : code - CODE_POINT;
  if (typeof item === "string" || (item !== undefined && isScalar(item))) return item;
  throw new Malformed("an item is not well-formed text");
}
