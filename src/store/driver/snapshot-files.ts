/**
 * Snapshot files. Each record is framed with its length and checksum. A snapshot is written to a
 * temporary file, flushed, read back and renamed. Then the directory is flushed.
 *
 * Invariant: a file with a snapshot name is complete and was verified. Other files have another
 * name and are removed at startup.
 *
 * A snapshot streamed to an etcd client ends with the trailer that the client expects: zero padding
 * to a page boundary, then a SHA-256 of all earlier bytes. This module checks only the trailer's
 * shape, because each record has its own checksum.
 */
import { ByteReader, ByteWriter, Malformed } from "../../base/codec.ts";
import { crc32cOf } from "../../base/crc32c.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { UnknownFormat } from "../keyspace/snapshot/meta.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Disk, DiskFile } from "../../base/ports/disk.ts";
import type { Base } from "../keyspace/base.ts";
import type { Membership } from "../keyspace/members.ts";
import { exportWork } from "../keyspace/snapshot/export.ts";
import { Importer } from "../keyspace/snapshot/import.ts";
import { RESTORE, unsupportedFormat } from "./errors.ts";
import { yieldToEventLoop, SLICE_MS } from "./slices.ts";

const NAME = /^snapshot-(\d{16})\.snap$/;
const FRAME_BYTES = 8;
/** A longer record is treated as corrupt. */
const RECORD_BYTES_MAX: number = 64 << 20;
/**
 * Size of one read. It is small, so that loading a snapshot yields to the event loop frequently.
 */
const READ_BYTES: number = 256 << 10;

const NOT_REPLACED = "The log and the older snapshots are kept. Check the disk, then restart.";

const PAGE_BYTES = 512;
/** Size of a SHA-256 digest. */
const HASH_BYTES = 32;

/** Returns the zero padding between a snapshot of `length` bytes and its hash. */
export function trailerPadding(length: number): Uint8Array {
  const least = (PAGE_BYTES - (length % PAGE_BYTES)) % PAGE_BYTES;
  return new Uint8Array(least < FRAME_BYTES ? least + PAGE_BYTES : least);
}

/**
 * Reports whether `rest`, the bytes after the last record, is a valid ending for a file of `size`
 * bytes.
 */
function isTrailer(rest: Uint8Array, size: number): boolean {
  const zeros = rest.length - HASH_BYTES;
  if (size % PAGE_BYTES !== HASH_BYTES) return false;
  if (zeros < FRAME_BYTES || zeros >= PAGE_BYTES + FRAME_BYTES) return false;
  return rest.subarray(0, zeros).every((byte) => byte === 0);
}

export function snapshotName(index: number): string {
  return `snapshot-${String(index).padStart(16, "0")}.snap`;
}

/** Returns the log index in a snapshot's file name. */
export function snapshotIndex(name: string): number {
  return Number(NAME.exec(name)?.[1] ?? 0);
}

/** Removes the snapshots older than `index`, except the one at `pinned`. */
export async function removeSnapshots(
  disk: Disk,
  index: number,
  pinned: number | undefined,
): Promise<void> {
  for (const name of snapshotNames(await disk.list())) {
    const at = snapshotIndex(name);
    if (at < index && at !== pinned) await disk.remove(name);
  }
}

/** Returns the snapshot names in a directory listing, newest first. */
export function snapshotNames(names: readonly string[]): readonly string[] {
  return names
    .filter((name) => NAME.test(name))
    .sort()
    .reverse();
}

/** Yields the current state as framed records. */
export function* snapshotFrames(base: Base): Generator<Uint8Array, undefined> {
  const writer = new ByteWriter();
  for (const record of exportWork(base)) {
    writer.reset();
    writer.u32(record.length);
    writer.u32(crc32cOf(record, 0, record.length));
    writer.array(record);
    yield writer.take();
  }
  return undefined;
}

/** The log index and size of a written snapshot. `bytes` is 0 if the file already existed. */
export interface WrittenSnapshot {
  readonly index: number;
  readonly bytes: number;
}

/**
 * Writes a snapshot of the current state and keeps older snapshots. Entries may be applied
 * meanwhile. An existing file of the same index is kept, unless `replaces` is set.
 */
export async function writeSnapshot(
  disk: Disk,
  clock: Clock,
  base: Base,
  replaces = false,
): Promise<WrittenSnapshot> {
  const index = base.appliedIndex;
  const frames = snapshotFrames(base);
  // The first `next()` fixes the revision that the snapshot contains. Call it before any await, so
  // that no entry is applied in between.
  const first = frames.next();
  try {
    const name = snapshotName(index);
    const names = await disk.list();
    if (names.includes(name) && !replaces) return { index, bytes: 0 };
    if (names.includes(`${name}.new`)) await disk.remove(`${name}.new`);
    return { index, bytes: await writeFrames(disk, clock, name, first, frames) };
  } finally {
    frames.return(undefined);
  }
}

async function writeFrames(
  disk: Disk,
  clock: Clock,
  name: string,
  first: IteratorResult<Uint8Array>,
  frames: Generator<Uint8Array, undefined>,
): Promise<number> {
  const file = await disk.open(`${name}.new`, { mode: "create" });
  let at = 0;
  try {
    for (let step = first; step.done !== true;) {
      await file.write(at, step.value);
      at += step.value.length;
      const started = clock.monotonicMs();
      step = frames.next();
      if (clock.monotonicMs() - started > SLICE_MS) await yieldToEventLoop(clock);
    }
    await file.sync();
  } finally {
    await file.close();
  }
  await importFile(disk, `${name}.new`, new Importer("verify"), NOT_REPLACED);
  await disk.rename(`${name}.new`, name);
  await disk.syncDirectory();
  return at;
}

/**
 * Loads a snapshot file and returns the state that it contains. Throws DAMAGED with `remedy` if the
 * file is corrupt.
 */
export function readSnapshot(disk: Disk, name: string, remedy: string = RESTORE): Promise<Base> {
  return importFile(disk, name, new Importer(), remedy);
}

/** Like `readSnapshot`, with the given importer. */
export async function importFile(
  disk: Disk,
  name: string,
  importer: Importer,
  remedy: string = RESTORE,
): Promise<Base> {
  const file = await disk.open(name, { mode: "read" });
  try {
    return await readFrames(file, importer);
  } catch (error) {
    if (error instanceof UnknownFormat)
      throw new QuorateError(unsupportedFormat(`snapshot ${name} of ${disk.label}`, error.format));
    if (!(error instanceof Malformed)) throw error;
    throw fail(
      "DAMAGED",
      {
        object: `snapshot ${name} of ${disk.label}`,
        what: `does not verify: ${error.message}`,
        remedy,
        details: { snapshot: name },
      },
      error,
    );
  } finally {
    await file.close();
  }
}

/**
 * Returns the configuration in a snapshot's first record, or undefined if that record is
 * unreadable.
 */
export async function readMembership(disk: Disk, name: string): Promise<Membership | undefined> {
  const file = await disk.open(name, { mode: "read" });
  try {
    const array = await file.read(0, READ_BYTES);
    const length = new ByteReader(array).u32();
    const importer = new Importer();
    addFrames(importer, array.subarray(0, FRAME_BYTES + length));
    return importer.meta.membership;
  } catch (error) {
    if (error instanceof Malformed) return undefined;
    throw error;
  } finally {
    await file.close();
  }
}

async function readFrames(file: DiskFile, importer: Importer): Promise<Base> {
  const size = await file.size();
  let pending = new Uint8Array(0);
  for (let at = 0; at < size;) {
    const read = await file.read(at, Math.min(READ_BYTES, size - at));
    if (read.length === 0) break;
    at += read.length;
    pending = concat(pending, read);
    pending = pending.subarray(addFrames(importer, pending));
    if (importer.ended && pending.length > PAGE_BYTES * 2)
      throw new Malformed("data after the end record");
  }
  if (pending.length > 0 && !importer.ended) throw new Malformed("it ends inside a record");
  if (pending.length > 0 && !isTrailer(pending, size))
    throw new Malformed("data after the end record");
  return importer.take();
}

function concat(left: Uint8Array, right: Uint8Array): Uint8Array<ArrayBuffer> {
  const both = new Uint8Array(left.length + right.length);
  both.set(left);
  both.set(right, left.length);
  return both;
}

/**
 * Imports the complete frames at the start of `array`, and returns the number of bytes consumed.
 */
export function addFrames(importer: Importer, array: Uint8Array): number {
  let at = 0;
  while (!importer.ended && array.length - at >= FRAME_BYTES) {
    const header = new ByteReader(array, at, at + FRAME_BYTES);
    const [length, checksum] = [header.u32(), header.u32()];
    if (length > RECORD_BYTES_MAX) throw new Malformed("a record of an impossible length");
    const end = at + FRAME_BYTES + length;
    if (end > array.length) break;
    if (crc32cOf(array, at + FRAME_BYTES, end) !== checksum)
      throw new Malformed("a record whose checksum does not match");
    importer.add(array.subarray(at + FRAME_BYTES, end));
    at = end;
  }
  return at;
}
