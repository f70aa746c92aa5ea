/**
 * The keys and records of a topic. All keys are below `t/<name>/`.
 *
 * | key | value |
 * |---|---|
 * | `m` | the stored policy (`policy.ts`) |
 * | `h/<partition>` | the head: the next position, and the state of the partition's upkeep |
 * | `s/<partition>/<position>` | a segment: events up to this position (`segment.ts`) |
 * | `w/<producer>` | a producer's epoch, and its last request |
 * | `H:/…`, `H:<group>/…` | the counts of publishing, and of a group (`stats.ts` in the kit) |
 * | `g…`, `d…`, `r…` | the positions and dead letters of groups (`consumer/`) |
 *
 * Invariants:
 * - I1 The segments of a partition do not overlap. So the first key at or after a position is the
 *   segment that holds this position, or else the next event that exists.
 * - I2 A head stays when its events are gone, so that no position is used twice.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { keyPart } from "../../kit/values/name.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { DEFINITIONS_MAX, definitionsSchema } from "../../kit/records/stored-policy.ts";

export const PARTITIONS_MAX = 1_024;
export const partitionNumber: is.Schema<number> = is.integerBetween(0, PARTITIONS_MAX - 1);
const partitionCount = is.integerBetween(1, PARTITIONS_MAX);

/** With `keepDeletedMs`, the topic keeps the latest event of each key and has no other limit. */
const retention = is.shape({
  ageMs: is.optional(is.durationMs),
  sizeBytes: is.optional(is.positive),
  keepDeletedMs: is.optional(is.durationMs),
});
export type Retention = is.Read<typeof retention>;

export const DEFAULT_RETENTION: Retention = { ageMs: 7 * 86_400_000 };

/** Names a topic in the arguments of a procedure, with the settings that the caller states. */
export const topicRef = is.shape({
  prefix: is.prefix,
  partitions: is.optional(partitionCount),
  retention: is.optional(retention),
  /** Whether the definition has `key`. Absent for a caller without a definition. */
  hasKey: is.optional(is.flag),
  slowMs: is.optional(is.durationMs),
});
export type TopicRef = is.Read<typeof topicRef>;

export const settingsRecord = record(
  "topic",
  is.shape({
    partitions: partitionCount,
    /** Set while nobody has chosen the number of partitions. */
    isOpen: is.optional(is.flag),
    retention,
    /** Set until a retention is stated, or a definition publishes with the default. */
    isDefault: is.optional(is.flag),
    /** Set while only the longer age of the first stated retention applies. */
    isPartial: is.optional(is.flag),
    /** Set if events need a key: when a definition with `key` was last seen. */
    keyedAt: is.optional(is.number),
    /** The retentions that definitions have stated. */
    definitions: is.optional(definitionsSchema),
    slowMs: is.optional(is.durationMs),
    /** The values of `slowMs` that definitions have stated. */
    statedSlowMs: is.optional(is.list(is.durationMs, DEFINITIONS_MAX)),
  }),
);
export type Settings = RecordOf<typeof settingsRecord>;

/** The progress of keeping the latest event of each key. See `compact.ts`. */
const compactionSchema = is.shape({
  /** No key occurs twice before this position. */
  clean: is.count,
  /** While a pass runs: it applies the events in [clean, to), and has reached the position `at`. */
  to: is.optional(is.count),
  at: is.optional(is.count),
  /** True if events after `to` existed when the pass began. */
  isBehind: is.optional(is.flag),
  /** The time of the oldest deletion that the latest pass has kept. */
  deletedMs: is.optional(is.count),
});

export const headRecord = record(
  "topic",
  is.shape({
    /** The position of the next event. */
    next: is.count,
    /** Retention by age or size has removed all events before this position. */
    first: is.count,
    /** The size of the partition's segments. */
    bytes: is.count,
    /** The time of the last event. */
    lastMs: is.count,
    /** The number of small segments that wait to be merged. None is before `mergeFrom`. */
    small: is.count,
    mergeFrom: is.count,
    /** When the partition's upkeep runs next. */
    dueAt: is.optional(is.count),
    compaction: is.optional(compactionSchema),
  }),
);
export type Head = RecordOf<typeof headRecord>;

export const EMPTY_HEAD: Head = { next: 0, first: 0, bytes: 0, lastMs: 0, small: 0, mergeFrom: 0 };

const PARTITION_DIGITS = 4;
const POSITION_DIGITS = 16;

/** Encodes a partition so that keys sort by its number. */
export function partitionPart(partition: number): string {
  return String(partition).padStart(PARTITION_DIGITS, "0");
}

/** Encodes a position so that keys sort by its number. */
export function positionPart(position: number): string {
  return String(position).padStart(POSITION_DIGITS, "0");
}

export const settingsKey = (prefix: string): Bytes => `${prefix}m` as Bytes;
export const headsPrefix = (prefix: string): Bytes => `${prefix}h/` as Bytes;
export const producersPrefix = (prefix: string): Bytes => `${prefix}w/` as Bytes;

export const COUNTS = "H:";

/** Returns the base of a group's counts, or of those of publishing. Each partition is a lane. */
export function countsBase(prefix: string, group = ""): Bytes {
  return (prefix + utf8(`${COUNTS}${keyPart(group)}/`)) as Bytes;
}

export function headKey(prefix: string, partition: number): Bytes {
  return (headsPrefix(prefix) + partitionPart(partition)) as Bytes;
}

/** Returns the prefix of the segments of one partition, or of all. */
export function segmentsPrefix(prefix: string, partition?: number): Bytes {
  return `${prefix}s/${partition === undefined ? "" : `${partitionPart(partition)}/`}` as Bytes;
}

export function segmentKey(prefix: string, partition: number, last: number): Bytes {
  return (segmentsPrefix(prefix, partition) + positionPart(last)) as Bytes;
}

type Keyed = Pick<KeyValue, "key">;

export function partitionOfHead({ key }: Keyed): number {
  return Number(key.slice(-PARTITION_DIGITS));
}

export function partitionOfSegment({ key }: Keyed): number {
  const end = -POSITION_DIGITS - 1;
  return Number(key.slice(end - PARTITION_DIGITS, end));
}

/** Returns the position after a segment, or NaN if the key is not that of a segment. */
export function endOfSegment({ key }: Keyed): number {
  const last = Number(key.slice(-POSITION_DIGITS));
  return Number.isSafeInteger(last) && key.at(-POSITION_DIGITS - 1) === "/" ? last + 1 : NaN;
}
