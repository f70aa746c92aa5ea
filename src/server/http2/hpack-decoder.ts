/**
 * The HPACK decoder, with its dynamic table.
 *
 * Invariants:
 * - I1 The dynamic table's entries fit within its size, and the size never exceeds the advertised
 *   limit.
 * - I2 Every block is decoded completely, because later blocks depend on its table updates. This
 *   holds even if its header list is too long.
 * - I3 Fields beyond the list size limit are discarded.
 * - I4 Every insertion or resize changes the table's version. While the version is unchanged, the
 *   same block always decodes to the same list.
 *
 * Source: RFC 7541.
 */
import { assert } from "../../base/assert.ts";
import { fromArray } from "../../base/bytes.ts";
import { CODE, ConnectionError } from "./errors.ts";
import type { HeaderField } from "./hpack-static.ts";
import { STATIC_TABLE } from "./hpack-static.ts";
import { decodeHuffman } from "./huffman.ts";

/** HTTP/2's default size of the dynamic table. This server does not change it. */
export const TABLE_BYTES = 4_096;
/** The overhead that counts towards the size of each table entry or header field. */
const FIELD_BYTES = 32;
/** Limits integers to four continuation bytes. No valid block needs a value of 2^28 or more. */
const INTEGER_SHIFT_MAX = 21;

export class HpackDecoder {
  readonly #table: DynamicTable;
  #array: Uint8Array = new Uint8Array(0);
  #at = 0;
  #end = 0;

  constructor(tableBytesMax: number = TABLE_BYTES) {
    this.#table = new DynamicTable(tableBytesMax);
  }

  get version(): number {
    return this.#table.version;
  }

  /**
   * Returns the block's fields, or undefined if their size exceeds `listBytesMax`. Throws
   * `ConnectionError` if the block is not valid HPACK.
   */
  decode(
    array: Uint8Array,
    start: number,
    end: number,
    listBytesMax: number,
  ): readonly HeaderField[] | undefined {
    assert(start <= end && end <= array.length, "the block is within the array's bounds");
    this.#array = array;
    this.#at = start;
    this.#end = end;
    const fields: HeaderField[] = [];
    let bytes = 0;
    while (this.#at < end) {
      const field = this.#field(bytes === 0);
      if (field === undefined) continue;
      bytes += sizeOf(field);
      if (bytes <= listBytesMax) fields.push(field);
    }
    return bytes <= listBytesMax ? fields : undefined;
  }

  /**
   * Decodes one field. Returns undefined for a table size update, which is allowed only at the
   * start of a block.
   */
  #field(first: boolean): HeaderField | undefined {
    const byte = this.#array[this.#at] as number;
    if (byte >= 0x80) return this.#indexed(this.#integer(7));
    if (byte >= 0x40) {
      const field = this.#literal(6);
      this.#table.insert(field);
      return field;
    }
    if (byte < 0x20) return this.#literal(4);
    if (!first) throw compressionError("a table size update after a field");
    if (!this.#table.resize(this.#integer(5)))
      throw compressionError("a table size beyond the limit");
    return undefined;
  }

  #literal(prefixBits: number): HeaderField {
    const index = this.#integer(prefixBits);
    const name = index === 0 ? this.#string() : this.#indexed(index)[0];
    return [name, this.#string()];
  }

  #indexed(index: number): HeaderField {
    const field =
      index <= STATIC_TABLE.length
        ? STATIC_TABLE[index - 1]
        : this.#table.at(index - STATIC_TABLE.length - 1);
    if (field === undefined) throw compressionError("an invalid index");
    return field;
  }

  #integer(prefixBits: number): number {
    const most = (1 << prefixBits) - 1;
    const prefix = this.#byte() & most;
    if (prefix < most) return prefix;
    let value = most;
    for (let shift = 0; shift <= INTEGER_SHIFT_MAX; shift += 7) {
      const byte = this.#byte();
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw compressionError("an oversized integer");
  }

  #string(): string {
    if (this.#at >= this.#end) throw compressionError("a truncated field");
    const huffman = (this.#array[this.#at] as number) >= 0x80;
    const length = this.#integer(7);
    const start = this.#at;
    if (length > this.#end - start) throw compressionError("a truncated string");
    this.#at = start + length;
    return huffman
      ? decodeHuffman(this.#array, start, this.#at)
      : fromArray(this.#array, start, this.#at);
  }

  #byte(): number {
    if (this.#at >= this.#end) throw compressionError("a truncated field");
    return this.#array[this.#at++] as number;
  }
}

class DynamicTable {
  readonly #bytesLimit: number;
  #bytesMax: number;
  #bytes = 0;
  /** Oldest first. Entries before `#first` have been evicted. */
  #entries: HeaderField[] = [];
  #first = 0;
  version = 0;

  constructor(bytesLimit: number) {
    this.#bytesLimit = bytesLimit;
    this.#bytesMax = bytesLimit;
  }

  /** Returns the entry at `index`, where 0 is the newest. */
  at(index: number): HeaderField | undefined {
    const at = this.#entries.length - 1 - index;
    return at >= this.#first ? this.#entries[at] : undefined;
  }

  /**
   * Adds `field` to the table. If the field is larger than the whole table, the table is emptied
   * instead.
   */
  insert(field: HeaderField): void {
    this.version++;
    this.#entries.push(field);
    this.#bytes += sizeOf(field);
    this.#evict();
  }

  /** Returns false if the size exceeds the advertised limit. */
  resize(bytesMax: number): boolean {
    if (bytesMax > this.#bytesLimit) return false;
    this.version++;
    this.#bytesMax = bytesMax;
    this.#evict();
    return true;
  }

  #evict(): void {
    while (this.#bytes > this.#bytesMax) {
      this.#bytes -= sizeOf(this.#entries[this.#first++] as HeaderField);
    }
    assert(this.#bytes >= 0, "the table size is not negative");
    if (this.#first * 2 <= this.#entries.length) return;
    this.#entries = this.#entries.slice(this.#first);
    this.#first = 0;
  }
}

function sizeOf([name, value]: HeaderField): number {
  return name.length + value.length + FIELD_BYTES;
}

function compressionError(what: string): ConnectionError {
  return new ConnectionError(CODE.compressionError, `header block with ${what}`);
}
