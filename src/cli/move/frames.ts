/**
 * The format of an export file: `MAGIC`, and then frames. A frame is its length, its checksum and
 * its content. The first frame is the header, the last is the end, and the others are batches.
 *
 * Invariants:
 * - I1 Each CRC-32C continues that of the frame before, so a missing or moved frame is detected.
 * - I2 A reader yields only frames that it has checked, and holds one at a time.
 */
import { open } from "node:fs/promises";
import * as codec from "../../base/codec.ts";
import { crc32cOf } from "../../base/crc32c.ts";
import { fail, type QuorateError } from "../../base/errors.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type { MovedLease } from "../../contract/move.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { type Batch, type Row, TABLES } from "./side.ts";

/** The first bytes of an export file. They include the version of the format. */
export const MAGIC: Buffer = Buffer.from("quorate export 2\n");
const OLD_MAGIC = Buffer.from("quorate export 1\n");
const PREFIX_BYTES = 8;
const FRAME_BYTES_MAX = 64 << 20;

export interface Header {
  readonly kind: "header";
  readonly id: string;
  /** The label of the source. */
  readonly other: string;
  readonly revision: number;
  readonly tokenBase: number;
  readonly usersAndRoles: number;
  readonly guarantee?: Guarantee | undefined;
}
export type Frame = Header | Batch | { readonly kind: "end" };

const { struct, listOf, bytesCodec, int64Codec, textCodec, uintCodec } = codec;
const keyValue = struct<KeyValue>({
  key: bytesCodec,
  value: bytesCodec,
  createRevision: uintCodec,
  modRevision: uintCodec,
  version: uintCodec,
  lease: int64Codec,
});
const frameCodec = codec.union<Frame>({
  header: struct<Omit<Header, "kind">>({
    id: textCodec,
    other: textCodec,
    revision: uintCodec,
    tokenBase: uintCodec,
    usersAndRoles: uintCodec,
    guarantee: codec.optional(codec.jsonCodec as codec.Codec<Guarantee>),
  }),
  keys: struct({
    kvs: listOf(keyValue),
    leases: listOf(struct<MovedLease>({ id: int64Codec, ttlMs: uintCodec })),
  }),
  rows: struct({ table: codec.oneOf(TABLES), rows: listOf(codec.jsonCodec as codec.Codec<Row>) }),
  end: struct({}),
});

/** `before` is the checksum of the previous frame, or 0. */
export function encodeFrame(frame: Frame, before: number): { bytes: Buffer; checksum: number } {
  const writer = new codec.ByteWriter();
  frameCodec.encode(writer, frame);
  const bytes = Buffer.concat([Buffer.alloc(PREFIX_BYTES), writer.view()]);
  const checksum = crc32cOf(bytes, PREFIX_BYTES, bytes.length, before);
  bytes.writeUInt32BE(writer.length, 0);
  bytes.writeUInt32BE(checksum, 4);
  return { bytes, checksum };
}

/** Yields the frames until the file ends. Throws DAMAGED, or LAYOUT if it is not an export file. */
export async function* readFrames(path: string): AsyncGenerator<Frame, void> {
  const file = await open(path);
  try {
    const { size } = await file.stat();
    let [at, checksum] = [0, 0];
    const take = async (length: number): Promise<Buffer> => {
      if (length > FRAME_BYTES_MAX || at + length > size) throw damaged(path, "is cut short", at);
      const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, at);
      at += bytesRead;
      return buffer;
    };
    const magic = await take(MAGIC.length);
    if (!MAGIC.equals(magic) && !OLD_MAGIC.equals(magic)) {
      const remedy =
        "Give a file that quorate export of this release or an earlier one has written.";
      throw fail("LAYOUT", { object: path, what: "is not an export file", remedy });
    }
    while (at < size) {
      const [start, prefix] = [at, await take(PREFIX_BYTES)];
      const content = await take(prefix.readUInt32BE(0));
      checksum = crc32cOf(content, 0, content.length, checksum);
      const frame = checksum === prefix.readUInt32BE(4) ? decodeFrame(content) : undefined;
      if (frame === undefined) throw damaged(path, "has a damaged part", start);
      yield frame;
    }
  } finally {
    await file.close();
  }
}

/** Reports whether an earlier release has written the export file at `path`. */
export async function isOldExport(path: string): Promise<boolean> {
  await using file = await open(path);
  const { buffer } = await file.read(Buffer.alloc(MAGIC.length), 0, MAGIC.length, 0);
  return OLD_MAGIC.equals(buffer);
}

function decodeFrame(content: Buffer): Frame | undefined {
  try {
    return frameCodec.decode(new codec.ByteReader(content));
  } catch {
    return undefined;
  }
}

export function damaged(path: string, what: string, offset?: number): QuorateError {
  return fail("DAMAGED", {
    object: path,
    what: offset === undefined ? what : `${what} at byte ${offset}`,
    remedy: "Copy the file again, or remove it and repeat the quorate export that wrote it.",
    outcome: "definite",
  });
}
