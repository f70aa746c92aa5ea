/**
 * Saves, verifies and restores snapshot files. The source is a data directory or a running server.
 *
 * Invariants:
 * - I1 A snapshot file has its final name only when it is complete. It is written to a temporary
 *   file, flushed, verified and renamed. Then the directory is flushed.
 * - I2 No existing file is overwritten.
 * - I3 A restored store has a new identity and a compacted history. It starts 2^40 revisions above
 *   the snapshot, so that tokens and watches never go backwards.
 * - I4 A directory has the file `RESTORING` until its restore is complete. No server opens it meanwhile.
 *
 * Saving a directory that a server has open fails with DATA_DIR_IN_USE. Download the snapshot from
 * that server instead.
 */
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { receiveSnapshot } from "../backends/remote/administration.ts";
import type { ExchangeOptions } from "../backends/remote/exchange.ts";
import { EMPTY } from "../base/bytes.ts";
import { fail, QuorateError } from "../base/errors.ts";
import { openDirectory, lockDirectory, RESTORING } from "../store/driver/data-directory.ts";
import { readIdentity } from "../store/driver/identity.ts";
import { readSnapshot, snapshotFrames, writeSnapshot } from "../store/driver/snapshot-files.ts";
import { hostClock } from "../host/clock.ts";
import { isLockFile } from "../host/directory-lock.ts";
import { hostDisk } from "../host/disk.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Base } from "../store/keyspace/base.ts";
import { cannotWrite } from "./file-errors.ts";

/**
 * The amount by which a restore raises the revision. No store writes this many revisions between a
 * snapshot and its restore.
 */
export const RESTORE_STEP: number = 2 ** 40;
const SEGMENT_BYTES = 16 << 20;

/** A summary of a snapshot's content. */
export interface SnapshotInfo {
  readonly revision: number;
  readonly compactRevision: number;
  readonly index: number;
  readonly term: number;
  /** The store's clock when the snapshot was taken, in ms since 1970. */
  readonly time: number;
  readonly keys: number;
  readonly leases: number;
  readonly bytes: number;
}

/**
 * Writes the latest state of `directory` to `file`. Throws INVALID, DATA_DIR_IN_USE, DAMAGED or
 * DISK.
 */
export async function saveSnapshot(
  directory: string,
  file: string,
  allowsStale = false,
): Promise<SnapshotInfo> {
  if (!existsSync(join(directory, "identity.json"))) {
    throw invalid(
      `directory ${directory}`,
      "is not a data directory",
      "Give the --data-dir of a server.",
    );
  }
  requireAbsent(file);
  const opened = await openDirectory(hostDisk(directory), hostClock, hostEntropy, {
    segmentBytes: SEGMENT_BYTES,
  });
  try {
    const { voters } = opened.base.members.membership;
    if (!allowsStale && voters.join() !== opened.identity.memberId)
      throw invalid(
        `directory ${directory}`,
        "belongs to a member of a cluster, and may lack acknowledged writes",
        "Save from the running cluster with --url, or accept old data with --allow-stale.",
      );
    return await writeAtomically(file, async (write) => {
      for (const frame of snapshotFrames(opened.base)) await write(frame);
    });
  } finally {
    await opened.log.close();
    await opened.lock.release();
  }
}

/**
 * Downloads a snapshot from one of `servers` to `file` and verifies it. Throws INVALID, DAMAGED,
 * DISK or a connection error.
 */
export async function downloadSnapshot(
  servers: ExchangeOptions,
  file: string,
  allowsStale: boolean,
): Promise<SnapshotInfo> {
  requireAbsent(file);
  return await writeAtomically(file, (write) => receiveSnapshot(servers, write, allowsStale));
}

/**
 * Reads and verifies all of `file`. Throws INVALID if it is missing, or DAMAGED if it is corrupt.
 */
export async function inspectSnapshot(file: string): Promise<SnapshotInfo> {
  return snapshotInfo(await loadState(file));
}

/**
 * Creates a data directory from `file`. Throws the same errors as `inspectSnapshot`, or INVALID if
 * the directory is not empty. It replaces an unfinished restore.
 */
export async function restoreSnapshot(file: string, directory: string): Promise<SnapshotInfo> {
  const base = await loadState(file);
  requireUnused(directory);
  const revision = base.revision + RESTORE_STEP;
  const meta = [
    { kind: "restored", revision },
    { kind: "tokensBegun", base: restoredTokenBase(base, revision) },
  ] as const;
  const transactions = [{ revision: 0, changes: [], meta }];
  const disk = hostDisk(directory);
  const lock = await lockDirectory(disk);
  try {
    for (const name of requireUnused(directory)) await disk.remove(name);
    writeFileSync(join(directory, RESTORING), "");
    await disk.syncDirectory();
    const { memberId } = await readIdentity(disk, hostEntropy, SEGMENT_BYTES);
    // The restored store is the only voter, regardless of the membership in the snapshot.
    const membership = { voters: [Number(memberId)], learners: [] };
    const index = base.appliedIndex + 1;
    base.apply({ index, term: base.term, time: base.time, transactions, membership }, 0);
    await writeSnapshot(disk, hostClock, base);
    await disk.remove(RESTORING);
    await disk.syncDirectory();
    return snapshotInfo(base);
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    const what = `was not restored: ${error instanceof Error ? error.message : String(error)}`;
    const remedy = "Check its free space and its disk, and run the same command again.";
    throw fail(
      "DISK",
      { object: `directory ${directory}`, what, remedy, outcome: "definite" },
      error,
    );
  } finally {
    await lock.release();
  }
}

/** Returns the files that an unfinished restore has written. Throws INVALID if there are others. */
function requireUnused(directory: string): readonly string[] {
  const all = existsSync(directory) ? readdirSync(directory) : [];
  // The root of a new ext4 volume has the folder lost+found.
  const names = all.filter(
    (name) => name !== RESTORING && name !== "lost+found" && !isLockFile(name),
  );
  if (names.length === 0 || all.includes(RESTORING)) return names;
  throw invalid(
    `directory ${directory}`,
    "is not empty",
    "Give a directory that does not exist yet.",
  );
}

/**
 * Returns the offset that the restored store adds to a revision to form a fencing token. As in a
 * new store, the offset is chosen so that tokens start at the current time in microseconds. If that
 * would not exceed the snapshot's tokens, returns the old offset.
 */
function restoredTokenBase({ tokenBase, revision: last }: Base, revision: number): number {
  const now = Math.floor(hostClock.wallMs() * 1_000);
  return now > tokenBase + last && now > revision ? now - revision : tokenBase;
}

async function loadState(file: string): Promise<Base> {
  if (!existsSync(file)) {
    throw invalid(
      `snapshot ${file}`,
      "does not exist",
      "Create one with quorate snapshot save FILE.",
    );
  }
  return await readSnapshot(hostDisk(dirname(resolve(file))), basename(file));
}

/** Writes a snapshot to `file`. Leaves no file if the snapshot is incomplete or corrupt. */
export async function writeAtomically(
  file: string,
  fill: (write: (bytes: Uint8Array) => Promise<void>) => Promise<void>,
): Promise<SnapshotInfo> {
  const disk = hostDisk(dirname(resolve(file)));
  const unfinished = `${basename(file)}.new`;
  requireAbsent(`${file}.new`);
  const out = await disk.open(unfinished, { mode: "create" }).catch((error: unknown) => {
    throw cannotWrite(`snapshot ${file}`, error);
  });
  let at = 0;
  let info: SnapshotInfo;
  try {
    await fill(async (bytes) => {
      await out.write(at, bytes);
      at += bytes.length;
    });
    await out.sync();
    info = snapshotInfo(await readSnapshot(disk, unfinished));
  } catch (error) {
    await disk.remove(unfinished);
    if (QuorateError.is(error)) throw error;
    const what = `cannot be written: ${error instanceof Error ? error.message : String(error)}`;
    const remedy = "Free space, or write it elsewhere.";
    throw fail("DISK", { object: `snapshot ${file}`, what, remedy, outcome: "definite" }, error);
  } finally {
    await out.close();
  }
  await disk.rename(unfinished, basename(file));
  await disk.syncDirectory();
  return info;
}

function requireAbsent(file: string): void {
  if (existsSync(file))
    throw invalid(`file ${file}`, "exists already", "Give another name, or remove it.");
}

function snapshotInfo(base: Base): SnapshotInfo {
  const { appliedIndex, bytes, compactRevision, leases, revision, term, time } = base;
  let keys = 0;
  base.scan(EMPTY, undefined, () => {
    keys++;
    return true;
  });
  return {
    revision,
    compactRevision,
    index: appliedIndex,
    term,
    time,
    keys,
    leases: leases.count,
    bytes,
  };
}

function invalid(object: string, what: string, remedy: string): QuorateError {
  return fail("INVALID", { object, what, remedy });
}
