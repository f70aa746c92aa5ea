/**
 * Repairs a member whose log or snapshot is corrupt. The corrupt files are quarantined, and the
 * other members resend the data.
 *
 * Invariants:
 * - I1 Before any file is quarantined, a durable repair mark records the term, the vote and the end
 *   of the log. Until the member has caught up, it uses these saved values to decide its votes.
 * - I2 The mark is removed once the new log is as up to date as the old log was. The term and vote
 *   must also be durable in the new log.
 * - I3 A member is not repaired if it is the only voter or if its last record is corrupt. In both
 *   cases, its votes and acknowledgements cannot be recovered.
 * - I4 Quarantined files are renamed, never deleted.
 */
import { fromArray, text, toArray, utf8 } from "../../base/bytes.ts";
import { Malformed } from "../../base/codec.ts";
import { crc32cOf } from "../../base/crc32c.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { Disk } from "../../base/ports/disk.ts";
import { NOBODY, type Configuration, type HardState, type MemberId } from "../raft/messages.ts";
import { RULES } from "../raft/rules.ts";
import type { LogPosition } from "../replica/log-record.ts";
import { LogSalvage, type SalvagedState } from "../replica/log-salvage.ts";
import type { DirectoryIdentity } from "./identity.ts";
import { segmentLength, segmentName, segmentNumbers } from "./log.ts";
import { readMembership, snapshotNames } from "./snapshot-files.ts";

const MARK = "repair.json";
const QUARANTINE_SUFFIX = ".damaged";

/** The Raft state that a member under repair saved from its corrupt log. */
export interface RepairMark {
  readonly hardState: HardState;
  /** The last position of the corrupt log. */
  readonly end: LogPosition;
  /** Files that still have to be quarantined. */
  readonly aside: readonly string[];
}

/**
 * Continues an unfinished repair, if there is one. Quarantines the remaining corrupt files, then
 * returns the Raft state that the repair saved.
 */
export async function resumeRepair(disk: Disk): Promise<RepairMark | undefined> {
  const names = await disk.list();
  if (!names.includes(MARK)) return undefined;
  const mark = await readMark(disk);
  if (mark.aside.length === 0) return mark;
  for (const name of mark.aside)
    if (names.includes(name)) await disk.rename(name, `${name}${QUARANTINE_SUFFIX}`);
  await disk.syncDirectory();
  const settled = { ...mark, aside: [] };
  await writeMark(disk, settled);
  return settled;
}

/**
 * Starts a repair by saving the Raft state in a marker file. `damage` is the error that reported
 * the corruption. Returns false if the directory cannot be repaired.
 */
export async function beginRepair(
  disk: Disk,
  identity: DirectoryIdentity,
  before: RepairMark | undefined,
  damage: unknown,
): Promise<boolean> {
  if (!QuorateError.is(damage, "DAMAGED")) return false;
  const { segment, snapshot } = damage.failure.details ?? {};
  if (segment === undefined && snapshot === undefined) return false;
  const salvaged = await salvageLog(disk, identity);
  if (salvaged === undefined) return false;
  const snapshots = snapshotNames(await disk.list());
  const config = salvaged.config ?? (await membershipIn(disk, snapshots));
  if (config === undefined || !hasOthers(config, Number(identity.memberId))) return false;
  const kept = snapshots.filter((name) => name !== snapshot);
  // If the snapshot is lost, quarantine all log segments, because the log is unusable without it.
  const from = kept.length === 0 || snapshot !== undefined ? 0 : Number(segment);
  const segments = segmentNumbers(await disk.list()).filter((number) => number >= from);
  const aside = [
    ...(snapshot === undefined ? [] : [String(snapshot)]),
    ...segments.map(segmentName),
  ];
  await writeMark(disk, { ...mergeMarks(before, salvaged), aside });
  return true;
}

/** Removes the file that marks a repair as unfinished. */
export async function endRepair(disk: Disk): Promise<void> {
  await disk.remove(MARK);
  await disk.syncDirectory();
}

/**
 * Merges two Raft states, keeping the more recent values. One state was saved by an unfinished
 * repair, and the other was just read from the corrupt log.
 */
function mergeMarks(
  before: RepairMark | undefined,
  { hardState, end }: SalvagedState,
): Pick<RepairMark, "hardState" | "end"> {
  if (before === undefined) return { hardState, end };
  return {
    hardState: laterOf(before.hardState, hardState),
    end: RULES.upToDate(end, before.end) ? end : before.end,
  };
}

export function laterOf(one: HardState, other: HardState): HardState {
  if (one.term !== other.term) return one.term > other.term ? one : other;
  return one.vote === NOBODY ? other : one;
}

function hasOthers({ voters }: Configuration, self: MemberId): boolean {
  return voters.some((id) => id !== self);
}

async function salvageLog(
  disk: Disk,
  { logId, segmentBytes }: DirectoryIdentity,
): Promise<SalvagedState | undefined> {
  const found = new LogSalvage();
  try {
    for (const number of segmentNumbers(await disk.list())) {
      const length = segmentLength(number, segmentBytes);
      const file = await disk.open(segmentName(number), { mode: "read" });
      const bytes = new Uint8Array(length);
      const size = await file.size();
      bytes.set(await file.read(0, Math.min(size, length)));
      await file.close();
      found.addSegment(bytes, { logId, segment: number }, size === length);
    }
  } catch (error) {
    // A record that has a valid checksum but cannot be decoded was written by another version.
    if (error instanceof Malformed) return undefined;
    throw error;
  }
  return found.result();
}

async function membershipIn(
  disk: Disk,
  snapshots: readonly string[],
): Promise<Configuration | undefined> {
  const [newest] = snapshots;
  return newest === undefined ? undefined : readMembership(disk, newest);
}

async function readMark(disk: Disk): Promise<RepairMark> {
  const file = await disk.open(MARK, { mode: "read" });
  const bytes = await file.read(0, await file.size());
  await file.close();
  try {
    const { checksum, mark } = JSON.parse(text(fromArray(bytes))) as {
      readonly checksum: number;
      readonly mark: RepairMark;
    };
    if (checksum === checksumOf(mark)) return mark;
  } catch {
    // Reported below as DAMAGED, with the file name.
  }
  throw fail("DAMAGED", {
    object: `${MARK} of ${disk.label}`,
    what: "cannot be read, so the member does not know how it voted or which entries it acknowledged",
    remedy:
      "Remove this member from the cluster and add one with another id and an empty directory; nothing here was changed.",
  });
}

async function writeMark(disk: Disk, mark: RepairMark): Promise<void> {
  if ((await disk.list()).includes(`${MARK}.new`)) await disk.remove(`${MARK}.new`);
  const file = await disk.open(`${MARK}.new`, { mode: "create" });
  await file.write(0, toArray(utf8(JSON.stringify({ checksum: checksumOf(mark), mark }))));
  await file.sync();
  await file.close();
  await disk.rename(`${MARK}.new`, MARK);
  await disk.syncDirectory();
}

function checksumOf(mark: RepairMark): number {
  const bytes = toArray(utf8(JSON.stringify(mark)));
  return crc32cOf(bytes, 0, bytes.length);
}
