/**
 * The stored positions of a topic's groups, as functions of a transaction. A position is that of
 * the next event to handle. The fence is in the position's own record, so any fencing token works.
 *
 * Keys, below the topic's prefix:
 * - `g<group>/`: the group, with the start of every partition.
 * - `g<group>/<partition>`: the position, once the partition has been opened.
 *
 * Invariants:
 * - I1 A group gets the starts of all partitions in one write, when it starts or is reset.
 * - I2 The token of a partition never decreases, and only the highest token can commit.
 * - I3 A position decreases only by a reset, which refuses every commit that was prepared before.
 */
import { type Bytes, utf8 } from "../../../../base/bytes.ts";
import { hasLost } from "../../../../contract/epoch.ts";
import type { Tx } from "../../../../contract/procedure.ts";
import { historySchema, LOST_BEFORE_ALONE } from "../../../kit/worker/attempt-history.ts";
import { keyPart } from "../../../kit/values/name.ts";
import { record, type RecordOf } from "../../../kit/records/record.ts";
import * as is from "../../../kit/records/schema.ts";
import { partitionNumber, PARTITIONS_MAX } from "../layout.ts";

/** One group of a topic. `prefix` is the topic's. */
export const groupFields = {
  prefix: is.prefix,
  group: is.where(is.shortText, "the name of a group", (name) => name !== ""),
};
export type GroupRef = is.Shape<typeof groupFields>;

export interface PartitionRef extends GroupRef {
  readonly partition: number;
}

/** The waits of a long replay can add up to more than a safe integer. */
const total = is.between(0, 1e30);
/** What the handlers of a partition have spent since its reset. See `Counts`. */
const effortSchema = is.shape({ waitedMs: total, attempts: total, workedMs: total });
export type Effort = is.Read<typeof effortSchema>;
export const NO_EFFORT: Effort = { waitedMs: 0, attempts: 0, workedMs: 0 };

/** What the owner of a partition passes to each commit. `generation` comes from `openPosition`. */
export const fenceFields = {
  ...groupFields,
  partition: partitionNumber,
  token: is.positive,
  generation: is.count,
  /** The revision at which the owner has read its events. If the store has lost it, it refuses. */
  readAt: is.optional(is.count),
  tokenBase: is.optional(is.count),
  effort: is.optional(effortSchema),
};
export type Fence = is.Shape<typeof fenceFields>;

export const groupRecord = record(
  "topic",
  is.shape({
    /** Grows with each change by an operator. Members watch the record to learn of such changes. */
    version: is.count,
    /** The version at which `starts` was set. A position of an earlier generation is void. */
    generation: is.count,
    starts: is.list(is.count, PARTITIONS_MAX),
  }),
);
export type GroupRecord = RecordOf<typeof groupRecord>;

/** Why the next event of a partition is not done yet. */
const triesSchema = is.shape({
  /** The event's position. It is after the stored position if retention has left a gap. */
  position: is.count,
  /** The number of failed attempts. */
  failures: is.count,
  history: historySchema,
  error: is.shortText,
  /** When the next attempt may begin. Absent if only an operator can start the partition again. */
  retryAt: is.optional(is.number),
  /** Set if the event has used up its attempts, and is still retried. */
  isStuck: is.optional(is.flag),
  /** Set if the latest attempt has snoozed. `error` is then its reason. */
  isSnoozed: is.optional(is.flag),
  /** Since when the schemas of workers have refused the payload. */
  refusedAt: is.optional(is.instantMs),
});
export type Tries = is.Read<typeof triesSchema>;

/**
 * The latest event suspected of crashing workers. A worker runs it with no other event in progress,
 * so that a crash can be attributed to it. See `owner-steps.ts`.
 */
const suspectSchema = is.shape({
  position: is.count,
  /** The number of workers that were lost while it ran alone. */
  lost: is.count,
  /** The token of the last of them, which can take its loss back. */
  token: is.optional(is.count),
  /** Set if one of them has lived to finish the event. */
  isDone: is.optional(is.flag),
  /** How often its time alone has doubled: once for each lost worker, alone or not. */
  doublings: is.optional(is.count),
});
export type Suspect = is.Read<typeof suspectSchema>;

/** An event that has run, or has waited for a free handler, for over `SLOW_MS.handler`. */
export const stallSchema = is.shape({
  position: is.count,
  hasBegun: is.flag,
  lacksRoom: is.optional(is.flag),
});
export type Stall = is.Read<typeof stallSchema>;

export const positionRecord = record(
  "topic",
  is.shape({
    position: is.count,
    generation: is.count,
    /** The highest token that has opened the partition, or 0. */
    token: is.count,
    /** The number of events that retention deleted before the group had read them. */
    missed: is.optional(is.count),
    /** `missed` includes every gap before this position. */
    missedUntil: is.optional(is.count),
    /** How many missed events `position` has yet to pass. They do not count as done. */
    gap: is.optional(is.count),
    /** The effort that has been counted. */
    effort: is.optional(effortSchema),
    tries: is.optional(triesSchema),
    /** When a payload that schemas refuse has last become a letter. Those that follow it do not wait again. */
    refusalFailedAt: is.optional(is.instantMs),
    /** Set from when a worker opens the partition until it hands it over. See `owner-steps.ts`. */
    running: is.optional(is.oneOf("shared", "alone")),
    /** The number of workers that one of the next events may have killed. */
    lost: is.optional(is.count),
    suspect: is.optional(suspectSchema),
    /** No dead letter has a higher position. It outlives a reset, and saves `transact` a read. */
    lastLetter: is.optional(is.count),
    /** Only the owner sets and clears it. A reset does not end a handler. */
    stall: is.optional(stallSchema),
  }),
);
export type PositionRecord = RecordOf<typeof positionRecord>;

/** Why a commit was refused. `reset` also stands for a deleted group, and for lost writes. */
export type Fenced = "stale-token" | "reset";

export const GROUPS = "g";

/** Returns the key of a group, which is also the prefix of its positions. */
export function groupKey({ prefix, group }: GroupRef): Bytes {
  return (prefix + utf8(`${GROUPS}${keyPart(group)}/`)) as Bytes;
}

function positionKey(at: PartitionRef): Bytes {
  return (groupKey(at) + at.partition) as Bytes;
}

export function readGroup(tx: Tx, at: GroupRef): GroupRecord | undefined {
  const kv = tx.get(groupKey(at));
  return kv && groupRecord.decode(kv);
}

/** Stores the next version of a group, which wakes its members. With `starts`, this is a reset. */
export function changeGroup(
  tx: Tx,
  at: GroupRef,
  before: GroupRecord | undefined,
  starts?: readonly number[],
): GroupRecord {
  // The time keeps a group from repeating the generations of a deleted one with the same name.
  const version = Math.max((before?.version ?? 0) + 1, Math.floor(tx.now));
  const group =
    before === undefined || starts !== undefined
      ? { ...before, version, generation: version, starts: starts ?? [] }
      : { ...before, version };
  tx.put(groupKey(at), groupRecord.encode(group));
  return group;
}

/** Makes the owners of a group's partitions read their stored state again. */
export function wakeMembers(tx: Tx, at: GroupRef): void {
  const group = readGroup(tx, at);
  if (group !== undefined) changeGroup(tx, at, group);
}

/** Returns the position in force, given the partition's record if it has one. */
export function positionIn(
  { generation, starts }: GroupRecord,
  partition: number,
  stored: PositionRecord | undefined,
): PositionRecord {
  if (stored !== undefined && stored.generation >= generation) return stored;
  const { token = 0, running, stall, lastLetter } = stored ?? {};
  return { position: starts[partition] ?? 0, generation, token, running, stall, lastLetter };
}

export function readPosition(tx: Tx, at: PartitionRef, group: GroupRecord): PositionRecord {
  const kv = tx.get(positionKey(at));
  return positionIn(group, at.partition, kv && positionRecord.decode(kv));
}

export function writePosition(tx: Tx, at: PartitionRef, position: PositionRecord): void {
  tx.put(positionKey(at), positionRecord.encode(position));
}

/**
 * Makes `token` the partition's fence, and returns the stored position. The owner may call this
 * again, to learn of a reset. Cost: one read and at most one write.
 */
export function openPosition(
  tx: Tx,
  at: PartitionRef & { readonly token: number },
  group: GroupRecord,
  onNewOwner: (stored: PositionRecord) => PositionRecord = (stored) => stored,
): PositionRecord | "stale-token" {
  const stored = readPosition(tx, at, group);
  if (at.token < stored.token) return "stale-token";
  if (at.token === stored.token) return stored;
  const opened = { ...onNewOwner(stored), token: at.token, stall: undefined };
  writePosition(tx, at, opened);
  return opened;
}

/** Returns the stored position if `fence` may still commit. Cost: two reads. */
export function checkFence(tx: Tx, fence: Fence): PositionRecord | Fenced {
  const group = readGroup(tx, fence);
  if (group === undefined) return "reset";
  const stored = readPosition(tx, fence, group);
  if (fence.token < stored.token) return "stale-token";
  if (hasLost(tx, fence.readAt, fence.tokenBase)) return "reset";
  return fence.token === stored.token && fence.generation === stored.generation ? stored : "reset";
}

/** Returns `stored` with the events before `position` done. It never goes back. */
export function advanced(stored: PositionRecord, position: number): PositionRecord {
  if (position <= stored.position) return stored;
  const { tries, lost, suspect } = stored;
  return {
    ...stored,
    position,
    tries: tries !== undefined && tries.position >= position ? tries : undefined,
    lost: lost && Math.min(lost, LOST_BEFORE_ALONE),
    suspect: suspect !== undefined && suspect.position >= position ? suspect : undefined,
  };
}
