/**
 * Injected storage bugs, implemented as `Disk` wrappers: missing flushes, unverified reads and
 * ignored errors.
 */
import { crc32cOf } from "../../../src/base/crc32c.ts";
import { fromArray, text, toArray, type Bytes } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { Disk, DiskFile } from "../../../src/base/ports/disk.ts";
import {
  isZero,
  readBatch,
  readSector,
  SECTOR_BYTES,
  type SegmentId,
  type Position,
} from "../../../src/store/replica/log-format.ts";

type Change = (file: DiskFile, name: string) => DiskFile;
const FRAME_BYTES = 8;
const isSegment = (name: string): boolean => name.endsWith(".seg");

/** Returns a disk that wraps each opened file with `change`. */
export function withFiles(disk: Disk, change: Change): Disk {
  return {
    ...disk,
    open: async (name, options) => change(await disk.open(name, options), name),
  };
}

/** Ignores the `durable` option, so writes resolve before they are flushed. */
export function notDurable(disk: Disk): Disk {
  return { ...disk, open: (name, options) => disk.open(name, { ...options, durable: false }) };
}

/** Never flushes the directory. */
export function withoutDirectorySync(disk: Disk): Disk {
  return { ...disk, syncDirectory: () => Promise.resolve() };
}

/** After a failed write or flush, flushes again and trusts the result. */
export function retriesFlush(disk: Disk): Disk {
  return withFiles(disk, (file) => ({
    ...file,
    write: (offset, data) => file.write(offset, data).catch(() => file.sync()),
    sync: () => file.sync().catch(() => file.sync()),
  }));
}

/** Ignores write errors, such as a full disk. */
export function ignoresFailures(disk: Disk): Disk {
  return withFiles(disk, (file) => ({
    ...file,
    write: (offset, data) => file.write(offset, data).catch(() => undefined),
  }));
}

/** Sometimes writes only part of the data and reports success. */
export function shortWrites(disk: Disk, random: Prng): Disk {
  return withFiles(disk, (file) => ({
    ...file,
    write: (offset, data) => {
      const sectors = Math.floor(data.length / SECTOR_BYTES);
      const isShort = sectors > 0 && random.chance(1, 40);
      const length = isShort ? random.below(sectors) * SECTOR_BYTES : data.length;
      return file.write(offset, data.subarray(0, length));
    },
  }));
}

/** Transforms a segment's bytes before recovery reads them. */
type SegmentFilter = (bytes: Uint8Array, place: SegmentId) => Uint8Array | "rest";

/**
 * Passes each segment through `filter` when it is read. If `filter` returns "rest", all later
 * segments are erased.
 */
export function readingSegments(disk: Disk, filter: SegmentFilter): Disk {
  let logId: number | undefined;
  let isOver = false;
  const read = async (file: DiskFile, name: string): Promise<Uint8Array> => {
    logId ??= await logIdOf(disk);
    const bytes = (await file.read(0, await file.size())).slice();
    const made = filter(bytes, { logId, segment: Number(name.slice(4, 14)) });
    if (isOver) bytes.fill(0);
    isOver ||= made === "rest";
    // Make the truncation permanent.
    if (isOver) await file.write(0, bytes);
    return made === "rest" ? bytes : made;
  };
  return withFiles(disk, (file, name) => {
    if (!isSegment(name)) return file;
    let content: Promise<Uint8Array> | undefined;
    return {
      ...file,
      read: async (offset, length) => {
        content ??= read(file, name);
        return (await content).slice(offset, offset + length);
      },
    };
  });
}

async function logIdOf(disk: Disk): Promise<number> {
  const file = await disk.open("identity.json", { mode: "read" });
  const { logId } = JSON.parse(text(fromArray(await file.read(0, await file.size())))) as {
    readonly logId: number;
  };
  await file.close();
  return logId;
}

/**
 * Returns the sector at which the first torn or corrupt batch starts, or `undefined` if the segment
 * is valid.
 */
function findBadBatch(
  bytes: Uint8Array,
  place: SegmentId,
): { readonly sector: number; readonly isTorn: boolean } | undefined {
  let position: Position = { nextNumber: undefined, checksum: undefined };
  for (let sector = 0; ;) {
    const found = readBatch(bytes, sector, place, position);
    if (found.kind === "end") return undefined;
    if (found.kind !== "batch") return { sector, isTorn: found.kind === "torn" };
    position = { nextNumber: found.batch.number + 1, checksum: found.batch.checksum };
    sector += found.batch.sectors;
  }
}

function cut(bytes: Uint8Array, sector: number): "rest" {
  bytes.fill(0, sector * SECTOR_BYTES);
  return "rest";
}

/** Treats a torn last batch as corruption. */
export const refusesTorn: SegmentFilter = (bytes, place) => {
  const wrong = findBadBatch(bytes, place);
  if (wrong?.isTorn === true) bytes.fill(1, wrong.sector * SECTOR_BYTES, bytes.length);
  return bytes;
};

/** Treats any corruption as the end of the log. */
export const cutsDamage: SegmentFilter = (bytes, place) => {
  const wrong = findBadBatch(bytes, place);
  return wrong === undefined || wrong.isTorn ? bytes : cut(bytes, wrong.sector);
};

/** Treats a zeroed sector inside the log as the end of the log. */
export const endsAtZeros: SegmentFilter = (bytes, place) => {
  const wrong = findBadBatch(bytes, place);
  if (wrong === undefined || wrong.isTorn) return bytes;
  for (let at = wrong.sector; (at + 1) * SECTOR_BYTES <= bytes.length; at++) {
    const start = at * SECTOR_BYTES;
    if (isZero(bytes, start, start + SECTOR_BYTES)) return cut(bytes, wrong.sector);
    if (readSector(bytes, at, place).kind !== "valid") return bytes;
  }
  return bytes;
};

/**
 * Treats a misdirected sector as the end of the log. Such a sector has a checksum that is valid for
 * another position.
 */
export const endsAtMisplaced: SegmentFilter = (bytes, place) => {
  const wrong = findBadBatch(bytes, place);
  if (wrong === undefined || wrong.isTorn) return bytes;
  const sectors = bytes.length / SECTOR_BYTES;
  for (let at = wrong.sector; at < sectors; at++) {
    const found = readSector(bytes, at, place);
    if (found.kind === "zero") return bytes;
    if (found.kind === "valid") continue;
    const sector = bytes.slice(at * SECTOR_BYTES, (at + 1) * SECTOR_BYTES);
    return isFromElsewhere(sector, place, sectors) ? cut(bytes, wrong.sector) : bytes;
  }
  return bytes;
};

function isFromElsewhere(sector: Uint8Array, place: SegmentId, sectors: number): boolean {
  const elsewhere = new Uint8Array(sectors * SECTOR_BYTES);
  for (let at = 0; at < sectors; at++) {
    elsewhere.set(sector, at * SECTOR_BYTES);
    if (readSector(elsewhere, at, place).kind === "valid") return true;
  }
  return false;
}

/** Makes every snapshot record pass its checksum test. */
export function skipsSnapshotChecksums(disk: Disk): Disk {
  return withFiles(disk, (file, name) => {
    if (!name.endsWith(".snap")) return file;
    return {
      ...file,
      read: async (offset, length) => {
        const bytes = (await file.read(0, await file.size())).slice();
        for (let at = 0; at + FRAME_BYTES <= bytes.length;) {
          const end = at + FRAME_BYTES + new DataView(bytes.buffer).getUint32(at);
          if (end > bytes.length) break;
          seal(bytes, at, end);
          at = end;
        }
        return bytes.slice(offset, offset + length);
      },
    };
  });
}

/** Writes the checksum of the frame from `at` to `end`. */
function seal(bytes: Uint8Array, at: number, end: number): void {
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  view.setUint32(at + 4, crc32cOf(bytes, at + FRAME_BYTES, end));
}

/** Writes snapshots in which `field` is too low by one. */
export function lowersInSnapshots(field: "index" | "revision"): (disk: Disk) => Disk {
  const pattern = new RegExp(`"${field}":(\\d+)`);
  return (disk) =>
    withFiles(disk, (file, name) => {
      if (!name.endsWith(".snap.new")) return file;
      return {
        ...file,
        write: (offset, data) => file.write(offset, offset === 0 ? decrement(data, pattern) : data),
      };
    });
}

function decrement(frame: Uint8Array, pattern: RegExp): Uint8Array {
  const content = fromArray(frame).replace(pattern, (all, digits: string) => {
    const less = String(Number(digits) - 1).padStart(digits.length, " ");
    return all.slice(0, -digits.length) + less;
  });
  const bytes = toArray(content as Bytes);
  seal(bytes, 0, bytes.length);
  return bytes;
}

/** Deletes the previous snapshot as soon as a new snapshot is started. */
export function removesTooEarly(disk: Disk): Disk {
  return {
    ...disk,
    open: async (name, options) => {
      if (name.endsWith(".snap.new"))
        for (const other of await disk.list())
          if (other.endsWith(".snap")) await disk.remove(other);
      return disk.open(name, options);
    },
  };
}
