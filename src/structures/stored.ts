/**
 * The stored form of filters, sketches and CRDTs: the byte "Q", the kind, the version, the body,
 * and a CRC-32C of all that.
 *
 * Invariants:
 * - I1 Reading gives a working structure or throws a QuorateError, whatever the bytes are.
 * - I2 A structure shares no memory with the bytes that it was read from or written to.
 */
import { ByteReader, ByteWriter, Malformed, numberCodec, u32At } from "../base/codec.ts";
import { crc32cOf } from "../base/crc32c.ts";
import { fail } from "../base/errors.ts";
import { invalid, isByteArray } from "./arguments.ts";

/** The byte that stands for each kind of structure in serialised data. Never change one. */
const KINDS = {
  bloomFilter: 0,
  hyperLogLog: 4,
  countMinSketch: 5,
  topK: 6,
  ddSketch: 7,
  gCounter: 9,
  pnCounter: 10,
  lwwRegister: 11,
  mvRegister: 12,
  orSet: 13,
  orMap: 14,
  fugueSequence: 15,
  opCounter: 16,
  opSet: 17,
  opSequence: 18,
} as const;
export type Kind = keyof typeof KINDS;

const MAGIC = 0x51;
const VERSION = 1;
const HEADER_BYTES = 3;
const CHECKSUM_BYTES = 4;

/**
 * A function that creates a data structure. Its `fromBytes` method restores a serialised structure.
 */
export interface Restorable<Arguments extends unknown[], Structure> {
  (...given: Arguments): Structure;
  /**
   * Restores what `toBytes()` returned, in any process. Throws DAMAGED (definite) for bytes that
   * were changed or cut off. Throws INVALID (definite) for the bytes of another structure or of a
   * newer format.
   */
  fromBytes(bytes: Uint8Array): Structure;
}

/** Adds `fromBytes` to `create`. `read` must throw `Malformed` for an invalid body. */
export function restorable<A extends unknown[], S>(
  kind: Kind,
  create: (...given: A) => S,
  read: (body: ByteReader) => S,
): Restorable<A, S> {
  return Object.assign(create, { fromBytes: (bytes: Uint8Array) => restore(kind, bytes, read) });
}

export function store(kind: Kind, write: (body: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  writer.array(Uint8Array.of(MAGIC, KINDS[kind], VERSION));
  write(writer);
  writer.u32(crc32cOf(writer.view(), 0, writer.length));
  return writer.take();
}

export function readInteger(
  body: ByteReader,
  min: number,
  max: number = Number.MAX_SAFE_INTEGER,
): number {
  return inRange(body.uint(), min, max);
}

export function readNumber(body: ByteReader, min: number, max: number): number {
  return inRange(numberCodec.decode(body), min, max);
}

function inRange(value: number, min: number, max: number): number {
  if (value >= min && value <= max) return value;
  throw new Malformed("a number is out of range");
}

/** Reads what `store` wrote. `read` must throw `Malformed` for an invalid body. */
export function restore<S>(object: Kind, given: Uint8Array, read: (body: ByteReader) => S): S {
  if (!isByteArray(given))
    throw invalid(object, "bytes", given, "the Uint8Array that toBytes() returned");
  // Convert to a plain Uint8Array, whose `slice` copies. The `slice` of a Buffer would share memory
  // with the input.
  const bytes = new Uint8Array(given.buffer, given.byteOffset, given.length);
  const end = bytes.length - CHECKSUM_BYTES;
  try {
    if (end < HEADER_BYTES || bytes[0] !== MAGIC) throw new Malformed("the header is missing");
    if (crc32cOf(bytes, 0, end) !== u32At(bytes, end)) throw new Malformed("the checksum is wrong");
    const body = new ByteReader(bytes, 1, end);
    const byte = body.u8();
    const kind = Object.entries(KINDS).find(([, each]) => each === byte)?.[0];
    if (kind === undefined || body.u8() !== VERSION)
      throw fail("INVALID", {
        object,
        what: "the bytes have a newer format",
        remedy: "Upgrade Quorate.",
      });
    if (kind !== object)
      throw fail("INVALID", {
        object,
        what: `the bytes were written by ${kind}`,
        remedy: `Use ${kind}.fromBytes().`,
      });
    const structure = read(body);
    if (!body.done) throw new Malformed("bytes are left over");
    return structure;
  } catch (error) {
    if (!(error instanceof Malformed)) throw error;
    const remedy = "Store the result of toBytes() unchanged, as binary data or base64.";
    throw fail("DAMAGED", { object, what: `the bytes are damaged (${error.message})`, remedy });
  }
}
