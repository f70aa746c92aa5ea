/**
 * The record of one key: its concurrent values, and a version vector of all writes that it has seen.
 * A record without values is a tombstone.
 *
 * Invariants:
 * - I1 Equal records have equal bytes, so replicas can compare them by hash.
 * - I2 A decoded record is valid: its vector includes each of its versions, and no version repeats.
 * - I3 A context is accepted only for the store and the key that it was read from.
 */
import { fromBase64, toBase64 } from "../../base/base64.ts";
import { fromArray, toArray, utf8, type Bytes } from "../../base/bytes.ts";
import { bytesCodec, listOf, Malformed, struct, uintCodec, type Codec } from "../../base/codec.ts";
import { fail, type QuorateError } from "../../base/errors.ts";
import { hashKey } from "../../structures/hash.ts";
import { dottedVersions, type DottedState } from "../../structures/ordering/dotted.ts";
import type { Vector } from "../../structures/ordering/logical.ts";
import { decode, encode } from "../codec.ts";

export type KeyRecord = DottedState<Bytes>;
type Version = KeyRecord["versions"][number];

export const NO_RECORD: KeyRecord = { context: {}, versions: [] };
/** A replica refuses a write of a value that would make the record larger. */
export const WRITTEN_BYTES_MAX: number = 256 * 1024;
/** Merges may exceed that, because the sides of a partition do not see each other's writes. */
export const RECORD_BYTES_MAX: number = 1024 * 1024;
const COUNTER_MAX = 2 ** 51;

const entriesCodec = listOf(
  struct<{ writer: Bytes; counter: number }>({ writer: bytesCodec, counter: uintCodec }),
);

export const vectorCodec: Codec<Vector> = {
  encode: (to, vector) => {
    const entries = Object.entries(vector).sort(([a], [b]) => (a < b ? -1 : 1));
    entriesCodec.encode(
      to,
      entries.map(([writer, counter]) => ({ writer: writer as Bytes, counter })),
    );
  },
  decode: (from) => {
    const entries = entriesCodec.decode(from);
    for (const { writer, counter } of entries)
      if (!/^[\da-z]{1,13}$/.test(writer) || counter < 1 || counter > COUNTER_MAX)
        throw new Malformed("an invalid entry in a version vector");
    return Object.fromEntries(entries.map(({ writer, counter }) => [writer, counter]));
  },
};

const fieldsCodec = struct<KeyRecord>({
  context: vectorCodec,
  versions: listOf(struct<Version>({ replica: bytesCodec, counter: uintCodec, value: bytesCodec })),
});

export const recordCodec: Codec<KeyRecord> = {
  encode: (to, record) => fieldsCodec.encode(to, record),
  decode: (from) => {
    const record = fieldsCodec.decode(from);
    const dots = new Set<string>();
    for (const { replica, counter } of record.versions) {
      if (counter < 1 || counter > counterOf(record.context, replica))
        throw new Malformed("a version that its vector does not include");
      dots.add(`${counter} ${replica}`);
    }
    if (dots.size < record.versions.length) throw new Malformed("a repeated version");
    return record;
  },
};

export function tooLarge(object: string): QuorateError {
  return fail("TOO_LARGE", {
    object,
    what: `cannot keep more than ${WRITTEN_BYTES_MAX} bytes for a value and its siblings`,
    remedy: "Write a smaller value, with the context of a read so that it replaces the siblings.",
  });
}

export function recordBytes(record: KeyRecord): Bytes {
  return fromArray(encode(recordCodec, record));
}

export function counterOf(vector: Vector, writer: string): number {
  return Object.hasOwn(vector, writer) ? (vector[writer] as number) : 0;
}

export function merged(...records: readonly KeyRecord[]): KeyRecord {
  const versions = dottedVersions<Bytes>("merge");
  for (const record of records) versions.merge(record);
  return versions.toJSON();
}

/** Returns a tombstone. Merging it removes exactly the versions that `context` includes. */
export function tombstone(context: Vector): KeyRecord {
  return { context, versions: [] };
}

/** Returns `record` with the next version of `writer`, beside the versions that it has. */
export function written(record: KeyRecord, writer: string, value: Bytes): KeyRecord {
  const versions = dottedVersions<Bytes>(writer);
  versions.merge(record);
  versions.put(value);
  return versions.toJSON();
}

/** Returns the entries of the vector whose versions have all been replaced or deleted. */
export function retiredEntries({ context, versions }: KeyRecord): [string, number][] {
  const live = new Set(versions.map(({ replica }) => replica));
  return Object.entries(context).filter(([writer]) => !live.has(writer));
}

/** Returns `record` without those of `entries` that are still retired and have not changed. */
export function without(record: KeyRecord, entries: Vector): KeyRecord {
  const context = new Map(Object.entries(record.context));
  for (const [writer, counter] of retiredEntries(record))
    if (counterOf(entries, writer) === counter) context.delete(writer);
  return { context: Object.fromEntries(context), versions: record.versions };
}

/** Returns the text that a reader passes back to replace what it has read. */
export function contextText(store: string, key: string, vector: Vector): string {
  const body = fromArray(encode(vectorCodec, vector));
  return toBase64((checksum(store, key, body) + body) as Bytes);
}

/** Returns undefined unless `text` is a context of this key. */
export function parseContext(store: string, key: string, text: unknown): Vector | undefined {
  if (typeof text !== "string" || text.length > RECORD_BYTES_MAX) return undefined;
  const bytes = fromBase64(text) ?? "";
  const body = bytes.slice(4) as Bytes;
  if (bytes.slice(0, 4) !== checksum(store, key, body)) return undefined;
  try {
    return decode(vectorCodec, toArray(body));
  } catch {
    return undefined;
  }
}

function checksum(store: string, key: string, body: Bytes): string {
  const word = hashKey("context", toArray((utf8(JSON.stringify([store, key])) + body) as Bytes))[0];
  return String.fromCharCode(word >>> 24, (word >>> 16) & 255, (word >>> 8) & 255, word & 255);
}
