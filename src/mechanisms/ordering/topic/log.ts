/**
 * The log of a topic, as functions of a transaction. Any procedure can append events with them, in
 * the same commit as its other writes.
 *
 * Invariants:
 * - I1 The positions of a partition count up from 0, in the order of the commits.
 * - I2 The number of partitions never changes, so a key always maps to the same partition.
 * - I3 An append writes new segments, and never rewrites a stored one.
 *
 * Cost of an append: one read, and for each partition that it touches one read, two writes and one
 * more write per 64 KiB. Scheduling the partition's upkeep sometimes takes two more writes.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import * as is from "../../kit/schema.ts";
import {
  DEFAULT_RETENTION,
  EMPTY_HEAD,
  type Head,
  headKey,
  headRecord,
  partitionNumber,
  PARTITIONS_MAX,
  type Retention,
  segmentKey,
  type Settings,
  settingsKey,
  settingsRecord,
  type TopicRef,
} from "./layout.ts";
import {
  encodeMark,
  EVENT_BYTES_MAX,
  partitionOfLine,
  SEGMENT_BYTES,
  SMALL_SEGMENT_BYTES,
} from "./segment.ts";
import { putHeadAfterAppend, reviewLater } from "./upkeep.ts";

/** Events to append: lines from `encodeEvent`, joined. Without `partition`, their keys decide. */
const eventLinesSchema = is.shape({
  lines: is.where(is.text, "lines of events", (lines) => lines.endsWith("\n")),
  partition: is.optional(partitionNumber),
});
export type EventLines = is.Read<typeof eventLinesSchema>;

export const eventLines: is.Schema<readonly EventLines[]> = is.list(eventLinesSchema);

export interface Appended {
  readonly partitions: number;
  /** The position of the first new event, for each partition that got one. */
  readonly firsts: readonly (readonly [partition: number, position: number])[];
}

/** Returns undefined if the topic does not exist. */
export function readSettings(tx: Tx, prefix: string): Settings | undefined {
  const kv = tx.get(settingsKey(prefix));
  return kv && settingsRecord.decode(kv);
}

/**
 * Creates the topic if it does not exist, and stores the retention if the caller states one. Throws
 * INVALID if the caller states another number of partitions than the topic has.
 */
export function ensureTopic(tx: Tx, topic: TopicRef): Settings {
  const stored = readSettings(tx, topic.prefix);
  const partitions = stored?.partitions ?? topic.partitions ?? 1;
  requirePartitions("topic", topic.partitions, partitions);
  const retention = topic.retention ?? stored?.retention ?? DEFAULT_RETENTION;
  if (stored !== undefined && isSameRetention(stored.retention, retention)) return stored;
  const settings = { ...stored, partitions, retention };
  tx.put(settingsKey(topic.prefix), settingsRecord.encode(settings));
  if (stored !== undefined) reviewLater(tx, topic.prefix);
  return settings;
}

/** Throws INVALID if a caller states a number of partitions that is not the stored one. */
export function requirePartitions(
  object: string,
  stated: number | undefined,
  stored: number,
): void {
  if (stated === undefined || stated === stored) return;
  throw fail("INVALID", {
    object,
    what: `was given partitions: ${stated}, but was created with ${stored}`,
    remedy: `Give partitions: ${stored}. To change the number, publish to a new topic.`,
  });
}

/** Throws INVALID unless a topic with so many partitions has this one. */
export function requirePartition(object: string, partition: number, partitions: number): void {
  if (partition < partitions) return;
  throw fail("INVALID", {
    object,
    what: `has no partition ${partition}`,
    remedy: `Give a partition from 0 to ${partitions - 1}.`,
  });
}

/** Returns the error with which an append would refuse these events, each of which is one line. */
export function refusalOf(
  topic: TopicRef,
  stored: Settings | undefined,
  events: readonly EventLines[],
): unknown {
  const partitions = stored?.partitions ?? topic.partitions ?? PARTITIONS_MAX;
  const needsKeys = (topic.retention ?? stored?.retention)?.keepDeletedMs !== undefined;
  try {
    requirePartitions("topic", topic.partitions, partitions);
    for (const { partition = 0 } of events) requirePartition("topic", partition, partitions);
  } catch (error) {
    return error;
  }
  return needsKeys && events.some(({ lines }) => lines[0] !== '"') ? keyMissing() : undefined;
}

/** A partition without a head has had no event. */
export function readHead(tx: Tx, prefix: string, partition: number): Head {
  const kv = tx.get(headKey(prefix, partition));
  return kv === undefined ? EMPTY_HEAD : headRecord.decode(kv);
}

/**
 * Appends events, and creates the topic if it does not exist. All events without a key and a
 * partition go to the partition `spread` modulo the number of partitions.
 */
export function appendEvents(
  tx: Tx,
  topic: TopicRef,
  events: readonly EventLines[],
  spread: number = Math.floor(tx.now),
): Appended {
  const settings = ensureTopic(tx, topic);
  const { partitions } = settings;
  const byPartition = new Map<number, string>();
  const add = (partition: number, lines: string): void => {
    requirePartition("topic", partition, partitions);
    byPartition.set(partition, (byPartition.get(partition) ?? "") + lines);
  };
  for (const { lines, partition = partitions === 1 ? 0 : undefined } of events) {
    if (partition !== undefined) add(partition, lines);
    else
      for (let start = 0, end = 0; (end = lines.indexOf("\n", start) + 1) > 0; start = end) {
        const line = lines.slice(start, end);
        add(partitionOfLine(line, partitions) ?? spread % partitions, line);
      }
  }
  const firsts = [...byPartition].map(([partition, lines]) => {
    return [partition, appendLines(tx, topic.prefix, partition, settings, utf8(lines))] as const;
  });
  return { partitions, firsts };
}

/** Returns the position of the first line. */
function appendLines(
  tx: Tx,
  prefix: string,
  partition: number,
  settings: Settings,
  lines: Bytes,
): number {
  const head = readHead(tx, prefix, partition);
  const lastMs = Math.max(head.lastMs, Math.floor(tx.now));
  let { next, bytes, small, mergeFrom } = head;
  for (let start = 0; start < lines.length;) {
    const { end, count } = cutSegment(lines, start, settings.retention);
    const segment = (encodeMark(next, lastMs) + lines.slice(start, end)) as Bytes;
    if (segment.length < SMALL_SEGMENT_BYTES && small++ === 0) mergeFrom = next;
    [start, next, bytes] = [end, next + count, bytes + segment.length];
    tx.put(segmentKey(prefix, partition, next - 1), segment);
  }
  const appended = { ...head, next, bytes, lastMs, small, mergeFrom };
  putHeadAfterAppend({ tx, prefix, partition }, settings, appended);
  return head.next;
}

/** Finds the end of the segment that begins at `start`, and checks each of its lines. */
function cutSegment(
  lines: Bytes,
  start: number,
  { keepDeletedMs }: Retention,
): { readonly end: number; readonly count: number } {
  let [end, count] = [start, 0];
  while (end < lines.length) {
    const stop = lines.indexOf("\n", end) + 1;
    if (count > 0 && stop - start > SEGMENT_BYTES) break;
    const hasKey = lines[end] === '"';
    if (stop === 0 || stop - end > EVENT_BYTES_MAX || (!hasKey && lines[end] !== "\t"))
      throw invalid(
        "was given a line that is not an event of at most 256 KiB",
        "Correct the call.",
      );
    if (!hasKey && keepDeletedMs !== undefined) throw keyMissing();
    end = stop;
    count++;
  }
  return { end, count };
}

function isSameRetention(a: Retention, b: Retention): boolean {
  return a.ageMs === b.ageMs && a.sizeBytes === b.sizeBytes && a.keepDeletedMs === b.keepDeletedMs;
}

function keyMissing(): Error {
  return invalid("keeps the latest event per key, and was given one without a key", "Give key.");
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "topic", what, remedy });
}
