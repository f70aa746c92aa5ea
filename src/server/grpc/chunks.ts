/**
 * Encodes large messages in chunks, so that other work can run between chunks.
 *
 * Each slice of a long list is encoded as a separate message. The concatenation is a valid encoding
 * of the original (Protocol Buffers, "merging"). Lists in nested messages are not split.
 */
import type { Field, Message } from "../../wire/protobuf.ts";

/** Approximate chunk size. A chunk takes a few milliseconds to encode. */
const CHUNK_BYTES: number = 256 << 10;
/** Estimated size of an element, excluding its strings. */
const ELEMENT_BYTES = 64;
/** A list with more elements than this is encoded in chunks, regardless of its size in bytes. */
const LONG_LIST_LENGTH = 256;

type Fields = Readonly<Record<string, unknown>>;

/** Returns a function that estimates the size of an element of `field`. */
function sizer(field: Field<unknown>): (element: unknown) => number {
  const names = (field.message?.fields ?? [])
    .filter(([, each]) => each.type === "bytes" || each.type === "string")
    .map(([name]) => name);
  return (element) => {
    const given = element as Fields;
    let bytes = ELEMENT_BYTES;
    for (const name of names) bytes += (given[name] as string | undefined)?.length ?? 0;
    return bytes;
  };
}

/** A repeated field that is long enough to be split. */
export interface LongList {
  readonly name: string;
  readonly field: Field<unknown>;
}

/** Returns the list to split, or undefined if `value` is small enough to encode at once. */
export function findLongList(of: Message<object>, value: object): LongList | undefined {
  const given = value as Fields;
  for (const [name, field] of of.fields) {
    if (!field.repeated || field.type !== "message") continue;
    const list = (given[name] ?? []) as readonly unknown[];
    if (list.length === 0) continue;
    if (list.length > LONG_LIST_LENGTH) return { name, field };
    const sizeOf = sizer(field);
    const bytes = list.reduce<number>((sum, each) => sum + sizeOf(each), 0);
    if (bytes > CHUNK_BYTES) return { name, field };
  }
  return undefined;
}

/**
 * Yields slices of the long list. A slice exceeds the chunk size only if it is a single element.
 */
export function* splitList(
  { name, field }: LongList,
  value: object,
): Generator<readonly unknown[]> {
  const list = (value as Fields)[name] as readonly unknown[];
  const sizeOf = sizer(field);
  let start = 0;
  let bytes = 0;
  for (let at = 0; at < list.length; at++) {
    const size = sizeOf(list[at]);
    if (bytes > 0 && bytes + size > CHUNK_BYTES) {
      yield list.slice(start, at);
      start = at;
      bytes = 0;
    }
    bytes += size;
  }
  if (start < list.length) yield list.slice(start);
}

/** Yields the encoding of `value` in chunks. */
export function* encodeChunks(
  of: Message<object>,
  value: object,
  long: LongList,
): Generator<Uint8Array> {
  yield of.encode({ ...value, [long.name]: undefined });
  for (const piece of splitList(long, value)) yield of.encode({ [long.name]: piece });
}
