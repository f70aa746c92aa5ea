/**
 * The keys and records of a document. Below its prefix, in the order of the keys:
 *
 *     a/<lease>/<id>     an announcement
 *     d                  written by each deletion; its version counts them
 *     e/<last position>  an entry of the log: the updates of one request
 *     h                  the head: where the log ends
 *     p/<blob>/<page>    a page of a blob: a snapshot, a version or a large entry
 *     s                  the snapshot
 *     u/<blob>           an upload: the number of pages of a blob that nothing refers to yet
 *     v/<name>           a version
 *     w/<writer>         the last request of a connection
 *
 * The order lets one watch cover `d` and the log, and one range deletion cover `e` to `v`.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { Kind } from "../../kit/object/object.ts";
import { record, type RecordOf, type StoredRecord } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

export const DOCUMENT: Kind = {
  name: "document",
  keyPrefix: "doc",
  itemName: "version",
  requires: { consistency: "linearizable" },
};

/** A larger entry is stored as a blob, so that a read of 1,000 entries has a bounded size. */
export const ENTRY_BYTES_MAX = 16_384;
export const PAGE_BYTES = 262_144;
export const PAGES_MAX = 256;
export const BLOB_BYTES_MAX: number = PAGES_MAX * PAGE_BYTES;

export const ANNOUNCEMENTS = "a/";
export const DELETIONS = "d";
export const ENTRIES = "e/";
export const HEAD = "h";
export const SNAPSHOT = "s";
export const VERSIONS = "v/";
export const WRITERS = "w/";

const POSITION_DIGITS = 14;

export function entryPart(lastPosition: number): string {
  return ENTRIES + lastPosition.toString(16).padStart(POSITION_DIGITS, "0");
}

/** Returns the position of an entry's last update, or NaN. */
export function lastPositionOf({ key }: KeyValue): number {
  return Number(`0x${key.slice(-POSITION_DIGITS)}`);
}

export function pagesPart(blob: string): string {
  return `p/${blob}/`;
}

export function pagePart(blob: string, page: number): string {
  return pagesPart(blob) + page.toString(16).padStart(2, "0");
}

export function uploadPart(blob: string): string {
  return `u/${blob}`;
}

/** Returns the generation of a document, from its key `d`. */
export function generationOf(deletions: KeyValue | undefined): number {
  return (deletions?.version ?? 0) + 1;
}

export const id: is.Schema<string> = is.where(is.text, "up to 40 letters and digits", (text) =>
  /^[0-9a-z]{1,40}$/.test(text),
);

/** Bytes that are stored in pages. A blob never changes. */
export const blob = is.shape({
  id,
  bytes: is.integerBetween(0, BLOB_BYTES_MAX),
});
export type Blob = is.Read<typeof blob>;

/** An empty blob has one empty page. */
export function pageCount({ bytes }: Pick<Blob, "bytes">): number {
  return Math.max(1, Math.ceil(bytes / PAGE_BYTES));
}

/** The value of a blob's upload key once all its pages are stored. */
export function completeUpload(of: Blob): Bytes {
  return String(pageCount(of)) as Bytes;
}

export interface Head {
  readonly position: number;
  /** The size of all entries up to `position`, including those that a snapshot has replaced. */
  readonly logBytes: number;
}

export const versionRecord = record(
  "document",
  is.shape({ position: is.count, savedMs: is.instantMs, blob }),
);
export type Version = RecordOf<typeof versionRecord>;

const head = { position: is.count, logBytes: is.count };
export const EMPTY_HEAD: Head = { position: 0, logBytes: 0 };
export const headRecord: StoredRecord<Head> = record("document", is.struct<Head>(head));

export const snapshotRecord = record("document", is.shape({ ...head, blob }));
export type Snapshot = RecordOf<typeof snapshotRecord>;

/** The value of an entry is this byte and its packed updates, or else the record of a blob. */
export const INLINE = "\0";
export const blobRecord: StoredRecord<Blob> = record("document", blob);

/** Returns the size of what `packUpdates` returns. */
export function packedBytes(updates: readonly Uint8Array[]): number {
  return updates.reduce((sum, { length }) => sum + length + lengthBytes(length), 0);
}

function lengthBytes(length: number): number {
  return length < 128 ? 1 : 1 + lengthBytes(length >>> 7);
}

/** Joins updates. Each follows its length, which is an unsigned LEB128 number. */
export function packUpdates(updates: readonly Uint8Array[]): Uint8Array {
  const packed = new Uint8Array(packedBytes(updates));
  let at = 0;
  for (const update of updates) {
    let { length } = update;
    for (; length >= 128; length >>>= 7) packed[at++] = (length & 127) | 128;
    packed[at++] = length;
    packed.set(update, at);
    at += update.length;
  }
  return packed;
}

/** Returns the updates as views of `packed`, or undefined if it is malformed. */
export function unpackUpdates(packed: Uint8Array): Uint8Array[] | undefined {
  const updates: Uint8Array[] = [];
  for (let at = 0; at < packed.length;) {
    let length = 0;
    for (let [shift, byte] = [0, 128]; byte >= 128; shift += 7) {
      if (shift > 21 || at === packed.length) return undefined;
      byte = packed[at++] as number;
      length |= (byte & 127) << shift;
    }
    if (at + length > packed.length) return undefined;
    updates.push(packed.subarray(at, (at += length)));
  }
  return updates;
}
