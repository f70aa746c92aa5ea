/**
 * Checks the filesystem type, free space and flush latency of the data directory.
 *
 * Invariants:
 * - I1 The probe file is always removed. A missing directory is not created; its nearest existing
 *   parent is measured instead.
 * - I2 No existing file is opened for writing.
 */
import { constants, existsSync } from "node:fs";
import { open, rm, statfs } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { performance } from "node:perf_hooks";
import { type Check, pass, quantile } from "./check.ts";

const FLUSHES = 60;
const WARMUP_FLUSHES = 5;
const BATCH_BYTES = 4096;
const GIB = 2 ** 30;

/** Filesystem names by their statfs(2) magic number. */
const FILESYSTEMS: ReadonlyMap<number, string> = new Map([
  [0xef53, "ext4"],
  [0x58465342, "xfs"],
  [0x9123683e, "btrfs"],
  [0x2fc12fc1, "zfs"],
  [0x01021994, "tmpfs"],
  [0x858458f6, "ramfs"],
  [0x794c7630, "overlayfs"],
  [0x6969, "nfs"],
  [0xff534d42, "cifs"],
  [0xfe534d42, "smb2"],
  [0x65735546, "fuse"],
  [0x01021997, "9p"],
  [0x1a, "apfs"],
]);
const VOLATILE: ReadonlySet<string> = new Set(["tmpfs", "ramfs"]);
const REMOTE: ReadonlySet<string> = new Set(["nfs", "cifs", "smb2", "fuse", "9p"]);

/** Returns `directory` if it exists, or else its nearest existing parent. */
export function nearestExisting(directory: string): string {
  let at = resolve(directory);
  while (!existsSync(at) && dirname(at) !== at) at = dirname(at);
  return at;
}

export async function checkFilesystem(directory: string): Promise<Check> {
  const stats = await statfs(directory);
  const type = FILESYSTEMS.get(stats.type) ?? `type 0x${stats.type.toString(16)}`;
  const freeBytes = stats.bavail * stats.bsize;
  const found = `${type} at ${directory}, ${(freeBytes / GIB).toFixed(1)} GiB free`;
  const figures = { type, freeBytes };
  const problem = filesystemProblem(type, freeBytes);
  if (problem === undefined) return pass("filesystem", found, figures);
  return { name: "filesystem", found, figures, ...problem };
}

/** Returns a verdict and remedy if the filesystem is unsuitable. */
export function filesystemProblem(
  type: string,
  freeBytes: number,
): Pick<Check, "verdict" | "remedy"> | undefined {
  if (VOLATILE.has(type)) {
    return {
      verdict: "fail",
      remedy:
        "This directory is in memory, and its data is lost at a restart. Use a directory on a disk.",
    };
  }
  if (REMOTE.has(type)) {
    return {
      verdict: "warn",
      remedy:
        "A network filesystem is slow, and its file locks are not reliable. Use a local disk.",
    };
  }
  if (freeBytes < GIB)
    return { verdict: "warn", remedy: "Free at least 1 GiB: a full disk stops the server." };
  return undefined;
}

/**
 * Measures the time of one durable write, which is the minimum latency of any acknowledged command.
 */
export async function checkFlushLatency(directory: string): Promise<Check> {
  const synchronous = constants.O_DSYNC !== undefined;
  const method = synchronous ? "O_DSYNC" : "write + fdatasync";
  const path = join(directory, `.quorate-doctor-${process.pid}`);
  let times: readonly number[];
  try {
    times = await timedFlushes(path, synchronous);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    const remedy = "Give a --data-dir that this user can write to.";
    return { name: "flush", verdict: "fail", found: `cannot write: ${why}`, remedy };
  } finally {
    await rm(path, { force: true });
  }
  const p50Ms = quantile(times, 0.5);
  const p99Ms = quantile(times, 0.99);
  const found = `${method}, ${BATCH_BYTES} bytes: p50 ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms`;
  const figures = { method, p50Ms, p99Ms, samples: times.length };
  if (p99Ms > 100) {
    const remedy =
      "Writes will be slow. Use a local SSD, and check which other programs write to this disk.";
    return { name: "flush", verdict: "warn", found, remedy, figures };
  }
  if (p50Ms < 0.005) {
    const remedy = "This is too fast for a disk. Check that written data survives a power failure.";
    return { name: "flush", verdict: "warn", found, remedy, figures };
  }
  return pass("flush", found, figures);
}

async function timedFlushes(path: string, synchronous: boolean): Promise<readonly number[]> {
  const durable = synchronous ? constants.O_DSYNC : 0;
  const flags = constants.O_RDWR | constants.O_CREAT | constants.O_EXCL | durable;
  const file = await open(path, flags, 0o600);
  try {
    // Preallocate the file, as the log does.
    await file.write(new Uint8Array(BATCH_BYTES * FLUSHES), 0, BATCH_BYTES * FLUSHES, 0);
    await file.sync();
    const batch = new Uint8Array(BATCH_BYTES).fill(0x51);
    const times: number[] = [];
    for (let at = 0; at < FLUSHES; at++) {
      const began = performance.now();
      await file.write(batch, 0, BATCH_BYTES, at * BATCH_BYTES);
      if (!synchronous) await file.datasync();
      if (at >= WARMUP_FLUSHES) times.push(performance.now() - began);
    }
    return times;
  } finally {
    await file.close();
  }
}
