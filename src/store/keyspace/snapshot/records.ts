/** The record kinds of a snapshot, their order, and the key encoding that several kinds share. */
import type { Bytes } from "../../../base/bytes.ts";
import { Malformed, type ByteReader, type ByteWriter } from "../../../base/codec.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { Version } from "../versions.ts";

/** The first byte of each kind of record. */
export const RECORD = {
  meta: 1,
  keys: 2,
  edge: 3,
  changes: 4,
  leases: 5,
  callers: 6,
  end: 7,
  auth: 8,
} as const;
/** The order of record kinds in a snapshot. */
export const ORDER: readonly number[] = [
  RECORD.meta,
  RECORD.keys,
  RECORD.edge,
  RECORD.changes,
  RECORD.leases,
  RECORD.callers,
  RECORD.auth,
  RECORD.end,
];
/** The second byte of an auth record, which identifies its content. */
export const USERS = { state: 1, user: 2, role: 3 } as const;

export function encodeKey(writer: ByteWriter, key: Bytes, version: Version | undefined): void {
  writer.bytes(key);
  writer.u8(version === undefined ? 0 : 1);
  if (version === undefined) return;
  writer.bytes(version.value);
  writer.uint(version.createRevision);
  writer.uint(version.modRevision);
  writer.uint(version.version);
  writer.int64(version.lease);
}

export function readKey(reader: ByteReader, key: Bytes): KeyValue | undefined {
  if (reader.u8() === 0) return undefined;
  const value = reader.bytes();
  const createRevision = reader.uint();
  const modRevision = reader.uint();
  const version = reader.uint();
  if (version === 0) throw new Malformed("a version numbered zero");
  return { key, value, createRevision, modRevision, version, lease: reader.int64() };
}
