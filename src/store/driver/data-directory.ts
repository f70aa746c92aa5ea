/**
 * Opens a data directory. Locks it, then reads its identity, its newest snapshot and the log after
 * that snapshot.
 *
 * Invariants:
 * - I1 Only one process has the directory open.
 * - I2 Recovery replays the committed entries that follow the snapshot. It applies each entry once,
 *   in order, with the same code as a running replica.
 * - I3 A gap between the snapshot and the log is corruption.
 * - I4 A corrupt directory is refused, unless other members can restore the lost data
 *   (`repair.ts`).
 */
import { Malformed } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import { STORE_FORMAT } from "../../contract/formats.ts";
import { isServing } from "../../contract/move.ts";
import { unfinishedMove } from "../../upgrade/errors.ts";
import { Base } from "../keyspace/base.ts";
import type { MemberRecord } from "../keyspace/members.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Disk, DirectoryLock } from "../../base/ports/disk.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { Durable } from "../raft/core.ts";
import { decodeRecord } from "../replica/log-record.ts";
import { Contradiction, Recovery, type Recovered } from "../replica/recovery.ts";
import { RESTORE, directoryUnusable } from "./errors.ts";
import {
  raiseIdentityFormat,
  readIdentity,
  type MemberIds,
  type DirectoryIdentity,
} from "./identity.ts";
import { Log } from "./log.ts";
import { beginRepair, laterOf, resumeRepair, type RepairMark } from "./repair.ts";
import { yieldToEventLoop } from "./slices.ts";
import { readSnapshot, snapshotIndex, snapshotNames, writeSnapshot } from "./snapshot-files.ts";

/**
 * The initial log index of a cluster. Because it is above 0, an empty new member cannot catch up
 * from the log alone. The member gets a snapshot instead, which contains the member list.
 */
const BOOTSTRAP_INDEX = 1;

/** This file marks a directory whose restore has not finished. */
export const RESTORING = "restoring";

/**
 * The remedy for a member that lost its vote or the end of its log. Such a member must not start,
 * because it may have acknowledged entries that it can no longer read. Under a new id it can safely
 * copy the data from the other members.
 */
const REPLACE =
  "Remove this member from the cluster and add one with another id and an empty directory; nothing here was changed.";

export interface DirectoryOptions {
  readonly segmentBytes: number;
  /** The expected member id and cluster id. If absent, the directory's own ids are used. */
  readonly belonging?: MemberIds | undefined;
  /** The initial voters of a new cluster. */
  readonly initial?: readonly MemberRecord[] | undefined;
  /** Bytes of applied entries to keep for lagging members. Default 0. */
  readonly tailBytes?: number | undefined;
}

export interface OpenedDirectory extends Recovered {
  readonly lock: DirectoryLock;
  readonly identity: DirectoryIdentity;
  readonly base: Base;
  readonly log: Log;
  /** The index of the newest snapshot, or 0 if there is none. */
  readonly snapshotIndex: number;
  /** Set if lost data must be restored from the other members. */
  readonly repair: RepairMark | undefined;
}

/**
 * Locks the directory. Throws DATA_DIR_IN_USE with the holder's details if it is already locked.
 * Throws DISK if the directory is unusable.
 */
export async function lockDirectory(disk: Disk): Promise<DirectoryLock> {
  const lock = await disk
    .lock()
    .catch((error: unknown) => Promise.reject(directoryUnusable(disk, error)));
  if ("release" in lock) return lock;
  throw fail("DATA_DIR_IN_USE", {
    object: `data directory ${disk.label}`,
    what: "is open in another process",
    holder: `pid ${lock.pid} (${lock.program}) at ${lock.url === "" ? "no address" : lock.url}`,
    remedy:
      lock.url === ""
        ? "Stop that process, or use another directory."
        : `Connect to ${lock.url}, or use another directory.`,
    details: { pid: lock.pid, program: lock.program, url: lock.url },
  });
}

export async function openDirectory(
  disk: Disk,
  clock: Clock,
  entropy: Entropy,
  options: DirectoryOptions,
): Promise<OpenedDirectory> {
  const lock = await lockDirectory(disk);
  try {
    const { segmentBytes, belonging } = options;
    // A killed process may have left directory entries that are not yet on stable storage.
    await disk.syncDirectory();
    if ((await disk.list()).includes(RESTORING))
      throw fail("DAMAGED", {
        object: `data directory ${disk.label}`,
        what: "holds a restore that did not finish",
        remedy: "Run quorate snapshot restore again; nothing here was changed.",
      });
    const identity = await readIdentity(disk, entropy, segmentBytes, belonging);
    return { ...(await loadOrRepair(disk, clock, identity, options)), lock };
  } catch (error) {
    await lock.release();
    throw directoryUnusable(disk, error);
  }
}

/**
 * Loads the directory. If a file is corrupt and other members can restore its data, the file is
 * quarantined and loading starts again.
 */
async function loadOrRepair(
  disk: Disk,
  clock: Clock,
  identity: DirectoryIdentity,
  options: DirectoryOptions,
): Promise<Omit<OpenedDirectory, "lock">> {
  for (;;) {
    const mark = await resumeRepair(disk);
    try {
      return await load(disk, clock, { identity, mark, options });
    } catch (error) {
      const isMember = options.belonging !== undefined;
      if (!isMember || !(await beginRepair(disk, identity, mark, error))) throw error;
    }
  }
}

async function load(
  disk: Disk,
  clock: Clock,
  from: {
    readonly identity: DirectoryIdentity;
    readonly mark: RepairMark | undefined;
    readonly options: DirectoryOptions;
  },
): Promise<Omit<OpenedDirectory, "lock">> {
  const { mark, identity } = from;
  const { initial, tailBytes = 0 } = from.options;
  const names = await disk.list();
  for (const name of names) if (name.endsWith(".new")) await disk.remove(name);
  const snapshot = snapshotNames(names)[0];
  const remedy = identity.made === "alone" ? RESTORE : REPLACE;
  const base = snapshot === undefined ? new Base() : await readSnapshot(disk, snapshot, remedy);
  const self = Number(identity.memberId);
  // A member under repair gets the configuration from the other members.
  if (base.members.membership.voters.length === 0 && mark === undefined) {
    if (identity.made === "alone")
      bootstrapStandalone(base, self, identity.begun ?? identity.format);
    else if (initial !== undefined && base.appliedIndex === 0) {
      bootstrapCluster(base, initial);
      await writeSnapshot(disk, clock, base);
    }
  }
  const recovery = new Recovery(base, self, tailBytes);
  const { logId, segmentBytes } = identity;
  const logOptions = { disk, logId, segmentBytes, giveWay: () => yieldToEventLoop(clock), remedy };
  const log = await Log.open(logOptions, (bytes) => replay(disk, recovery, bytes, remedy));
  const { durable, install } = recovery.end();
  if (base.members.needsUpgrade && !isServing(base.move)) {
    await log.close();
    throw unfinishedMove(`data directory ${disk.label}`);
  }
  return {
    install,
    durable: mark === undefined ? durable : withRepairMark(durable, mark),
    repair: mark,
    identity: await raiseIdentityFormat(disk, identity),
    base,
    log,
    snapshotIndex: snapshot === undefined ? 0 : snapshotIndex(snapshot),
  };
}

/**
 * Completes the recovered Raft state with the values saved from a corrupt log: the term, the vote
 * and the last log position.
 */
function withRepairMark(durable: Durable, { hardState, end }: RepairMark): Durable {
  return { ...durable, hardState: laterOf(durable.hardState, hardState), lost: end };
}

/** Initializes `base` as a cluster whose only voter is `self`. */
export function bootstrapStandalone(base: Base, self: number, format: number): void {
  base.members.raiseFormat(format);
  base.members.configure({ voters: [self], learners: [] });
}

/** Initializes `base` for a new cluster. Every initial member computes the same state. */
function bootstrapCluster(base: Base, initial: readonly MemberRecord[]): void {
  base.members.raiseFormat(STORE_FORMAT);
  const voters = initial.map(({ id }) => id).sort((a, b) => a - b);
  const meta = initial.map((member) => ({ kind: "memberSet" as const, member }));
  const transactions = [{ revision: 0, changes: [], meta }];
  const membership = { voters, learners: [] };
  base.apply({ index: BOOTSTRAP_INDEX, term: 0, time: 0, transactions, membership }, 0);
}

function replay(disk: Disk, recovery: Recovery, bytes: Uint8Array, remedy: string): number {
  const object = `log of ${disk.label}`;
  try {
    return recovery.add(decodeRecord(bytes));
  } catch (error) {
    if (error instanceof Contradiction) {
      throw fail("DAMAGED", { object, what: error.message, remedy }, error);
    }
    if (!(error instanceof Malformed)) throw error;
    const what = `holds an entry that has a valid checksum but cannot be read: ${error.message}`;
    const newer = "Run the version that wrote it, or a newer one.";
    throw fail("DAMAGED", { object, what, remedy: newer }, error);
  }
}
