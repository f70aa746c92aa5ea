/**
 * Simulates silent disk corruption: flipped bits, zeroed sectors and misdirected writes. It
 * corrupts only files that recovery is certain to read.
 *
 * The last batch of the log is a separate case, because a member learns its latest vote from that
 * batch. The last batch gets only bit flips. If it were zeroed, recovery would assume that it was
 * never written. That is a documented limitation.
 */
import { must } from "../../../src/base/assert.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { segmentName, segmentNumbers } from "../../../src/store/driver/log.ts";
import { snapshotNames } from "../../../src/store/driver/snapshot-files.ts";
import { isZero, SECTOR_BYTES } from "../../../src/store/replica/log-format.ts";
import type { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";

/**
 * Corrupts the log, but spares the last two batches so that the other members can repair the
 * damage.
 */
export function corruptLog(disk: SimDisk, random: Prng): void {
  const older = withoutLastBatch(disk, withoutLastBatch(disk, writtenSectors(disk)));
  if (older.length < 2) return;
  const kind = random.pick(["flip", "flip", "zero", "misplace"] as const);
  const { name, sector } = random.pick(older);
  const at = sector * SECTOR_BYTES;
  if (kind === "zero") disk.damage(name, (bytes) => bytes.fill(0, at, at + SECTOR_BYTES));
  else if (kind === "misplace") {
    const from = random.pick(older.filter((each) => each.name === name)).sector * SECTOR_BYTES;
    disk.damage(name, (bytes) => bytes.copyWithin(at, from, from + SECTOR_BYTES));
  } else flip(disk, name, at, SECTOR_BYTES, random);
}

/** Corrupts the newest snapshot, which may be the member's only record of its peers. */
export function corruptSnapshot(disk: SimDisk, random: Prng): void {
  const [name] = snapshotNames(disk.names());
  if (name !== undefined) flip(disk, name, 0, disk.stable(name).length, random);
}

/** Corrupts the last batch of the log. */
export function corruptLastBatch(disk: SimDisk, random: Prng): void {
  const last = writtenSectors(disk).at(-1);
  if (last !== undefined) flip(disk, last.name, last.sector * SECTOR_BYTES, SECTOR_BYTES, random);
}

interface SectorRef {
  readonly name: string;
  readonly sector: number;
}

/**
 * Returns `written` without the last batch. The header of the last sector gives the batch's length.
 */
function withoutLastBatch(disk: SimDisk, written: readonly SectorRef[]): readonly SectorRef[] {
  const last = written.at(-1);
  if (last === undefined) return written;
  const bytes = disk.stable(last.name);
  const at = bytes.byteOffset + last.sector * SECTOR_BYTES;
  const before = new DataView(bytes.buffer, at).getUint16(INDEX_AT);
  return written.slice(0, -before - 1);
}

/** The offset of the header field that gives a sector's index within its batch. */
const INDEX_AT = 4;

function flip(disk: SimDisk, name: string, from: number, length: number, random: Prng): void {
  const at = from + random.below(length);
  disk.damage(name, (bytes) => {
    bytes[at] = must(bytes[at], "the offset is inside the file") ^ (1 << random.below(8));
  });
}

/** Returns the non-zero sectors of the log. */
function writtenSectors(disk: SimDisk): readonly SectorRef[] {
  const found: SectorRef[] = [];
  for (const name of segmentNumbers(disk.names()).map(segmentName)) {
    const bytes = disk.stable(name);
    for (let sector = 0; (sector + 1) * SECTOR_BYTES <= bytes.length; sector++) {
      const at = sector * SECTOR_BYTES;
      if (!isZero(bytes, at, at + SECTOR_BYTES)) found.push({ name, sector });
    }
  }
  return found;
}
