/**
 * Binary codecs: a growable writer, a bounds-checked reader, and combinators that build a type's
 * codec from the codecs of its fields. For any input, `decode` either returns a well-typed value or
 * throws `Malformed`.
 *
 * Format:
 * - Unsigned integers are LEB128, below 2^53.
 * - Signed 64-bit integers are eight bytes, big-endian.
 * - Byte strings and texts are length-prefixed.
 * - A struct has one bitmap that marks which optional fields are present.
 *
 * Versioning is left to the enclosing frame.
 */
import { fromArray, text, utf8, writeBytes, type Bytes } from "./bytes.ts";

/** Thrown when the input is not a valid encoding. */
export class Malformed extends Error {
  override readonly name = "Malformed";
}

/**
 * A server decodes at most this many list items or nested messages of one request. An item can take
 * two bytes on the wire, and a hundred in memory. No valid request comes near the limit.
 */
export const REQUEST_ITEMS_MAX = 65_536;

/**
 * Caches the last 64-bit integer that was converted, with its two 32-bit halves. Consecutive
 * messages often carry the same id, and bigint arithmetic is slow.
 */
let memo = { value: 0n, high: 0, low: 0 };

/** Reads a big-endian unsigned 32-bit integer at offset `at`. */
export function u32At(array: Uint8Array, at: number): number {
  const high = ((array[at] as number) << 24) | ((array[at + 1] as number) << 16);
  return (high | ((array[at + 2] as number) << 8) | (array[at + 3] as number)) >>> 0;
}

export class ByteWriter {
  #array: Uint8Array;
  #length = 0;

  constructor(capacity = 256) {
    this.#array = new Uint8Array(capacity);
  }
  get length(): number {
    return this.#length;
  }
  get capacity(): number {
    return this.#array.length;
  }
  /**
   * Returns the written bytes without copying. The view is valid until the next write or `reset`.
   */
  view(): Uint8Array {
    return this.#array.subarray(0, this.#length);
  }
  /** Returns a copy of the written bytes. */
  take(): Uint8Array {
    return this.#array.slice(0, this.#length);
  }
  /** Returns a copy of the written bytes from offset `start` on. */
  since(start: number): Uint8Array {
    return this.#array.slice(start, this.#length);
  }
  reset(): void {
    this.#length = 0;
  }
  /** Discards all but the first `length` bytes. */
  truncate(length: number): void {
    this.#length = length;
  }
  u8(value: number): void {
    this.#reserve(1);
    this.#array[this.#length++] = value;
  }
  u32(value: number): void {
    this.#reserve(4);
    this.#length += 4;
    this.patchU32(this.#length - 4, value);
  }
  /** Overwrites four bytes at `at`, big-endian. */
  patchU32(at: number, value: number): void {
    this.#array[at] = value >>> 24;
    this.#array[at + 1] = value >>> 16;
    this.#array[at + 2] = value >>> 8;
    this.#array[at + 3] = value;
  }
  /** Writes a non-negative safe integer. Throws RangeError if `value` is out of range. */
  uint(value: number): void {
    if (value < 0 || value > Number.MAX_SAFE_INTEGER)
      throw new RangeError(`${value} is outside the range [0, 2^53)`);
    this.#reserve(8);
    let rest = value;
    while (rest >= 0x80) {
      this.#array[this.#length++] = (rest % 0x80) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    this.#array[this.#length++] = rest;
  }
  int64(value: bigint): void {
    if (value !== memo.value) {
      const bits = BigInt.asUintN(64, value);
      const [high, low] = [Number(bits >> 32n), Number(bits & 0xffff_ffffn)];
      memo = { value: BigInt.asIntN(64, bits), high, low };
    }
    this.u32(memo.high);
    this.u32(memo.low);
  }
  bytes(value: Bytes): void {
    this.uint(value.length);
    this.#reserve(value.length);
    this.#length = writeBytes(value, this.#array, this.#length);
  }
  array(value: Uint8Array): void {
    this.#reserve(value.length);
    this.#array.set(value, this.#length);
    this.#length += value.length;
  }
  #reserve(more: number): void {
    const needed = this.#length + more;
    if (needed <= this.#array.length) return;
    const larger = new Uint8Array(Math.max(needed, this.#array.length * 2));
    larger.set(this.#array.subarray(0, this.#length));
    this.#array = larger;
  }
}

export class ByteReader {
  readonly #array: Uint8Array;
  readonly #end: number;
  #at: number;
  /** How many more list items may be decoded. */
  itemsLeft: number = Infinity;

  constructor(array: Uint8Array, start = 0, end: number = array.length) {
    this.#array = array;
    this.#at = start;
    this.#end = end;
  }
  get done(): boolean {
    return this.#at === this.#end;
  }
  get at(): number {
    return this.#at;
  }
  u8(): number {
    if (this.#at >= this.#end) throw new Malformed("unexpected end of input");
    return this.#array[this.#at++] as number;
  }
  u32(): number {
    const at = this.#at;
    if (this.#end - at < 4) throw new Malformed("unexpected end of input");
    this.#at = at + 4;
    return u32At(this.#array, at);
  }
  uint(): number {
    let value = this.u8();
    if (value < 0x80) return value;
    value &= 0x7f;
    for (let scale = 0x80; scale <= Number.MAX_SAFE_INTEGER; scale *= 0x80) {
      const next = this.u8();
      value += (next & 0x7f) * scale;
      if (value > Number.MAX_SAFE_INTEGER) throw new Malformed("an integer beyond 2^53");
      if (next < 0x80) return value;
    }
    throw new Malformed("an integer of more than eight bytes");
  }
  int64(): bigint {
    const high = this.u32();
    const low = this.u32();
    if (high !== memo.high || low !== memo.low) {
      const value = BigInt.asIntN(64, (BigInt(high) << 32n) | BigInt(low));
      memo = { value, high, low };
    }
    return memo.value;
  }
  bytes(): Bytes {
    const length = this.uint();
    if (length > this.#end - this.#at) throw new Malformed("a truncated byte string");
    this.#at += length;
    return fromArray(this.#array, this.#at - length, this.#at);
  }
  /** Returns the next `length` bytes without copying. The view shares memory with the input. */
  view(length: number): Uint8Array {
    if (length > this.#end - this.#at) throw new Malformed("a truncated byte array");
    this.#at += length;
    return this.#array.subarray(this.#at - length, this.#at);
  }
  /** Returns a copy of the next `length` bytes. */
  array(length: number): Uint8Array {
    if (length > this.#end - this.#at) throw new Malformed("a truncated byte array");
    this.#at += length;
    return this.#array.slice(this.#at - length, this.#at);
  }
}

/** Encodes and decodes values of one type. */
export interface Codec<T> {
  encode(writer: ByteWriter, value: T): void;
  decode(reader: ByteReader): T;
}

export const uintCodec: Codec<number> = {
  encode: (writer, value) => writer.uint(value),
  decode: (reader) => reader.uint(),
};
/** Encodes a safe integer as a sign byte and a magnitude, so small negative numbers stay short. */
export const intCodec: Codec<number> = {
  encode: (writer, value) => {
    writer.u8(value < 0 ? 1 : 0);
    writer.uint(Math.abs(value));
  },
  decode: (reader) => {
    const negative = reader.u8() === 1;
    const size = reader.uint();
    return negative && size !== 0 ? -size : size;
  },
};
/** Encodes a finite number as its shortest decimal text. */
export const numberCodec: Codec<number> = {
  encode: (writer, value) => writer.bytes(String(value) as Bytes),
  decode: (reader) => {
    const value = Number(reader.bytes());
    if (!Number.isFinite(value)) throw new Malformed("not a number");
    return value;
  },
};
export const int64Codec: Codec<bigint> = {
  encode: (writer, value) => writer.int64(value),
  decode: (reader) => reader.int64(),
};
export const bytesCodec: Codec<Bytes> = {
  encode: (writer, value) => writer.bytes(value),
  decode: (reader) => reader.bytes(),
};
/** Encodes a byte array. Decoding returns a copy. */
export const arrayCodec: Codec<Uint8Array> = {
  encode: (writer, value) => {
    writer.uint(value.length);
    writer.array(value);
  },
  decode: (reader) => reader.array(reader.uint()),
};
export const textCodec: Codec<string> = {
  encode: (writer, value) => writer.bytes(utf8(value)),
  decode: (reader) => text(reader.bytes()),
};
export const booleanCodec: Codec<boolean> = {
  encode: (writer, value) => writer.u8(value ? 1 : 0),
  decode: (reader) => reader.u8() === 1,
};
/** Encodes a value as JSON text. */
export const jsonCodec: Codec<unknown> = {
  encode: (writer, value) =>
    writer.bytes(value === undefined ? ("" as Bytes) : utf8(JSON.stringify(value))),
  decode: (reader) => {
    const read = reader.bytes();
    if (read === "") return undefined;
    try {
      return JSON.parse(text(read)) as unknown;
    } catch {
      throw new Malformed("not JSON");
    }
  },
};

/**
 * Wraps `codec` for objects that are sent to many recipients. Once the same object has been encoded
 * twice in a row, further calls copy its cached bytes.
 */
export function memoized<T extends object>(codec: Codec<T>): Codec<T> {
  let last: T | undefined;
  let bytes: Uint8Array | undefined;
  return {
    encode: (writer, value) => {
      if (value === last && bytes !== undefined) return writer.array(bytes);
      const start = writer.length;
      codec.encode(writer, value);
      bytes = value === last ? writer.since(start) : undefined;
      last = value;
    },
    decode: (reader) => codec.decode(reader),
  };
}

export function listOf<T>(item: Codec<T>): Codec<readonly T[]> {
  return {
    encode: (writer, values) => {
      writer.uint(values.length);
      for (const value of values) item.encode(writer, value);
    },
    decode: (reader) => {
      const length = reader.uint();
      if ((reader.itemsLeft -= length) < 0) throw new Malformed("too many list items");
      const values: T[] = [];
      for (let at = 0; at < length; at++) values.push(item.decode(reader));
      return values;
    },
  };
}

/** Returns a codec for a string enum. Reordering `values` changes the format. */
export function oneOf<T extends string>(values: readonly T[]): Codec<T> {
  const codes = new Map(values.map((value, code) => [value, code]));
  return {
    encode: (writer, value) => writer.u8(codes.get(value) ?? 255),
    decode: (reader) => {
      const value = values[reader.u8()];
      if (value === undefined) throw new Malformed("an unknown enum value");
      return value;
    },
  };
}

/**
 * The codec of each field. Reordering the fields changes the format. A field wrapped in `optional`
 * may be absent.
 */
export type Fields<T> = {
  readonly [K in keyof Required<T>]:
    | Codec<Exclude<T[K], undefined>>
    | Optional<Exclude<T[K], undefined>>;
};
export interface Optional<T> {
  readonly optional: Codec<T>;
}
export function optional<T>(codec: Codec<T>): Optional<T> {
  return { optional: codec };
}

/** Returns a codec for an object with `fields`. At most 31 fields may be optional. */
export function struct<T extends object>(fields: Fields<T>): Codec<T> {
  const all = Object.entries(fields) as [string, Codec<unknown> | Optional<unknown>][];
  const required = all.flatMap(([name, codec]) => ("optional" in codec ? [] : [{ name, codec }]));
  const optionals = all.flatMap(([name, codec]) =>
    "optional" in codec ? [{ name, codec: codec.optional }] : [],
  );
  return {
    encode: (writer, value) => {
      const record = value as Record<string, unknown>;
      for (const { name, codec } of required) codec.encode(writer, record[name]);
      if (optionals.length === 0) return;
      let present = 0;
      for (let at = 0; at < optionals.length; at++) {
        if (record[(optionals[at] as { name: string }).name] !== undefined) present |= 1 << at;
      }
      writer.uint(present);
      for (let at = 0; at < optionals.length; at++) {
        const { name, codec } = optionals[at] as { name: string; codec: Codec<unknown> };
        if ((present & (1 << at)) !== 0) codec.encode(writer, record[name]);
      }
    },
    decode: (reader) => {
      const record: Record<string, unknown> = {};
      for (const { name, codec } of required) record[name] = codec.decode(reader);
      const present = optionals.length === 0 ? 0 : reader.uint();
      for (let at = 0; at < optionals.length; at++) {
        const { name, codec } = optionals[at] as { name: string; codec: Codec<unknown> };
        if ((present & (1 << at)) !== 0) record[name] = codec.decode(reader);
      }
      return record as T;
    },
  };
}

/**
 * Returns a codec for a union discriminated by `kind`. Reordering the cases changes the format.
 * Each case must decode to a new object.
 */
export function union<T extends { readonly kind: string }>(cases: {
  readonly [K in T["kind"]]: Codec<Omit<Extract<T, { readonly kind: K }>, "kind">>;
}): Codec<T> {
  const names = Object.keys(cases) as T["kind"][];
  const codes = new Map(names.map((name, code) => [name, code]));
  const codecs = names.map((name) => cases[name] as Codec<object>);
  return {
    encode: (writer, value) => {
      const code = codes.get(value.kind as T["kind"]) as number;
      writer.u8(code);
      (codecs[code] as Codec<object>).encode(writer, value);
    },
    decode: (reader) => {
      const code = reader.u8();
      const codec = codecs[code];
      if (codec === undefined) throw new Malformed("an unknown kind");
      const fields = codec.decode(reader) as { kind?: T["kind"] | undefined };
      fields.kind = names[code];
      return fields as T;
    },
  };
}

/** Creates a codec on first use, so that it can be recursive. */
export function lazily<T>(make: () => Codec<T>): Codec<T> {
  let made: Codec<T> | undefined;
  const codec = (): Codec<T> => (made ??= make());
  let depth = 0;
  return {
    encode: (writer, value) => codec().encode(writer, value),
    decode: (reader) => {
      if (depth > 128) throw new Malformed("nested too deeply");
      depth++;
      try {
        return codec().decode(reader);
      } finally {
        depth--;
      }
    },
  };
}
