/**
 * The identity file of a data directory. It is written before any other data, and changes only when
 * the format is raised.
 *
 * The directory has its own id in addition to the member id. This detects a member that returns
 * with a different directory.
 *
 * Rule FMT-1: a directory whose format is too new or too old is refused. The error names that
 * format and the supported ones.
 */
import { fromArray, text, toArray, utf8 } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { OLDEST_STORE_FORMAT, STORE_FORMAT } from "../../contract/formats.ts";
import type { Disk } from "../../base/ports/disk.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type { MemberId } from "../raft/messages.ts";
import { directoryUnusable, unsupportedFormat } from "./errors.ts";
import { segmentNumbers } from "./log.ts";
import { snapshotNames } from "./snapshot-files.ts";

const IDENTITY = "identity.json";

/** The contents of the identity file. */
export interface DirectoryIdentity {
  /**
   * The directory's store format. It is raised before the keys are upgraded, so that an earlier
   * release never opens a directory with keys of both formats.
   */
  readonly format: number;
  /** The log's initial format, if it differs from `format`. */
  readonly begun?: number | undefined;
  readonly clusterId: string;
  readonly memberId: string;
  /** Identifies this directory, independently of the member id. */
  readonly directoryId: string;
  /** Whether the directory was created for a standalone replica or for a cluster member. */
  readonly made: "alone" | "cluster";
  readonly logId: number;
  readonly segmentBytes: number;
}

/** The member and cluster that a directory is opened for. */
export interface MemberIds {
  readonly id: MemberId;
  readonly clusterId: bigint;
}

/** Returns a random nonzero member id. */
export function freshMemberId(entropy: Entropy): MemberId {
  return (entropy.u32() & 0xf_ffff) * 2 ** 32 + entropy.u32() || 1;
}

/**
 * Reads the identity of an existing directory without opening it. Returns undefined if there is no
 * identity file. Throws DAMAGED if the file is corrupt, LAYOUT if its format is unsupported, and
 * DISK if it cannot be read.
 */
export async function peekIdentity(disk: Disk): Promise<DirectoryIdentity | undefined> {
  try {
    return (await disk.list()).includes(IDENTITY) ? await readIdentityFile(disk) : undefined;
  } catch (error) {
    throw directoryUnusable(disk, error);
  }
}

/** Reads the identity file. In a new directory, creates the file and flushes it first. */
export async function readIdentity(
  disk: Disk,
  entropy: Entropy,
  segmentBytes: number,
  belonging?: MemberIds,
): Promise<DirectoryIdentity> {
  const names = await disk.list();
  if (names.includes(IDENTITY)) {
    const found = await readIdentityFile(disk);
    return belonging === undefined ? found : checkMemberIds(disk, found, belonging);
  }
  if (segmentNumbers(names).length > 0 || snapshotNames(names).length > 0) {
    throw fail("DAMAGED", {
      object: `data directory ${disk.label}`,
      what: `holds a log or a snapshot but no ${IDENTITY}`,
      remedy:
        "Put the file back, or restore a snapshot into an empty directory; nothing here was changed.",
    });
  }
  const fresh: DirectoryIdentity = {
    format: STORE_FORMAT,
    clusterId: String(belonging?.clusterId ?? id63(entropy)),
    memberId: String(belonging?.id ?? freshMemberId(entropy)),
    directoryId: id63(entropy).toString(),
    made: belonging === undefined ? "alone" : "cluster",
    logId: entropy.u32(),
    segmentBytes,
  };
  await writeIdentity(disk, fresh);
  return fresh;
}

/** Returns `found`, or throws CONFIG if it belongs to another member or cluster. */
function checkMemberIds(disk: Disk, found: DirectoryIdentity, as: MemberIds): DirectoryIdentity {
  const isOurs = found.clusterId === String(as.clusterId) && found.memberId === String(as.id);
  if (isOurs) return found;
  throw fail("CONFIG", {
    object: `data directory ${disk.label}`,
    what: `belongs to member ${found.memberId} of cluster ${found.clusterId}, not to member ${as.id} of cluster ${as.clusterId}`,
    remedy: "Open it as that member, or give another directory.",
  });
}

/** Raises the format in the identity file to that of this release, and returns the updated identity. */
export async function raiseIdentityFormat(
  disk: Disk,
  identity: DirectoryIdentity,
): Promise<DirectoryIdentity> {
  if (identity.format === STORE_FORMAT) return identity;
  const { begun = identity.format } = identity;
  const raised = { ...identity, format: STORE_FORMAT, begun };
  await writeIdentity(disk, raised);
  return raised;
}

async function writeIdentity(disk: Disk, identity: DirectoryIdentity): Promise<void> {
  if ((await disk.list()).includes(`${IDENTITY}.new`)) await disk.remove(`${IDENTITY}.new`);
  const file = await disk.open(`${IDENTITY}.new`, { mode: "create" });
  await file.write(0, toArray(utf8(`${JSON.stringify(identity, undefined, 2)}\n`)));
  await file.sync();
  await file.close();
  await disk.rename(`${IDENTITY}.new`, IDENTITY);
  await disk.syncDirectory();
}

async function readIdentityFile(disk: Disk): Promise<DirectoryIdentity> {
  const file = await disk.open(IDENTITY, { mode: "read" });
  const bytes = await file.read(0, await file.size());
  await file.close();
  return parseIdentity(disk, text(fromArray(bytes)));
}

function parseIdentity(disk: Disk, content: string): DirectoryIdentity {
  let read: Partial<DirectoryIdentity> = {};
  try {
    read = JSON.parse(content) as Partial<DirectoryIdentity>;
  } catch {
    // Reported below as DAMAGED, with the file name.
  }
  const format: unknown = read.format;
  const isSupported = Number(format) >= OLDEST_STORE_FORMAT && Number(format) <= STORE_FORMAT;
  if (Number.isSafeInteger(format) && !isSupported)
    throw new QuorateError(unsupportedFormat(`${IDENTITY} of ${disk.label}`, Number(format)));
  const isValid =
    Number.isSafeInteger(format) &&
    typeof read.clusterId === "string" &&
    typeof read.directoryId === "string" &&
    Number.isSafeInteger(Number(read.memberId)) &&
    (read.made === "alone" || read.made === "cluster") &&
    Number.isSafeInteger(read.logId) &&
    Number.isSafeInteger(read.segmentBytes);
  if (isValid) return read as DirectoryIdentity;
  throw fail("DAMAGED", {
    object: `${IDENTITY} of ${disk.label}`,
    what: "cannot be read",
    remedy: "Put the file back from a copy; nothing here was changed.",
  });
}
