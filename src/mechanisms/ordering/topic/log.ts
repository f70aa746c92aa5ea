/**
 * The log of a topic, as functions of a transaction. Any procedure can append events with them, in
 * the same commit as its other writes.
 *
 * Invariants:
 * - I1 The positions of a partition count up from 0, in the order of the commits.
 * - I2 The number of partitions is fixed before the first key, so a key always maps to the same partition.
 * - I3 An append writes new segments, and never rewrites a stored one.
 *
 * Cost of an append: one read, the counts, and for each partition that it touches one read, two writes and one
 * more write per 64 KiB. Scheduling the partition's upkeep sometimes takes two more writes.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { addCounts } from "../../kit/records/stats.ts";
import {
  countsBase,
  EMPTY_HEAD,
  type Head,
  headKey,
  headRecord,
  partitionNumber,
  type Retention,
  segmentKey,
  type Settings,
  type TopicRef,
} from "./layout.ts";
import { KEYED_MS, partitionsOf, readSettings, withDefinition, writeSettings } from "./policy.ts";
import {
  encodeMark,
  EVENT_BYTES_MAX,
  partitionOfLine,
  SEGMENT_BYTES,
  SMALL_SEGMENT_BYTES,
} from "./segment.ts";
import { putHeadAfterAppend } from "./upkeep.ts";

/** Events to append: lines from `encodeEvent`, joined. Without `partition`, their keys decide. */
const eventLinesSchema = is.shape({
  lines: is.where(is.text, "lines of events", (lines) => lines.endsWith("\n")),
  partition: is.optional(partitionNumber),
});
export type EventLines = is.Read<typeof eventLinesSchema>;

export const eventLines: is.Schema<readonly EventLines[]> = is.list(eventLinesSchema);

export interface Appended {
  readonly partitions: number;
  /** The retention in force. A repeated request does not get it. */
  readonly retention?: Retention;
  /** The position of the first new event, for each partition that got one. */
  readonly firsts: readonly (readonly [partition: number, position: number])[];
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

/** Returns the error with which a topic refuses these events. `settings` include the definition. */
export function refusalOf(
  topic: TopicRef,
  settings: Settings,
  events: readonly EventLines[],
): unknown {
  try {
    const partitions = partitionsOf("topic", topic, settings);
    for (const { partition = 0 } of events) requirePartition("topic", partition, partitions);
  } catch (error) {
    return error;
  }
  if (settings.retention.keepDeletedMs !== undefined && hasLine(events, WITHOUT_KEY))
    return invalid("keeps the latest event per key, and was given one without a key", "Give key.");
  if (topic.hasKey !== undefined) return undefined;
  if (settings.keyedAt !== undefined && hasLine(events, WITHOUT_KEY))
    return invalid(
      "is defined with key, and was given an event without a key",
      "Give key. If no definition has it any more, call setPolicy({ needsKey: false }).",
    );
  if (!settings.isOpen || !hasLine(events, WITH_KEY)) return undefined;
  return invalid(
    "cannot place an event with a key, because nobody has chosen its number of partitions",
    "Define it with partitions, or run: quorate topic NAME create --partitions N",
  );
}

const [WITH_KEY, WITHOUT_KEY] = ['"', "\t"];

function hasLine(events: readonly EventLines[], start: string): boolean {
  return events.some(({ lines }) => lines[0] === start || lines.includes(`\n${start}`));
}

/** A partition without a head has had no event. */
export function readHead(tx: Tx, prefix: string, partition: number): Head {
  const kv = tx.get(headKey(prefix, partition));
  return kv === undefined ? EMPTY_HEAD : headRecord.decode(kv);
}

interface AppendOptions {
  /** Set if the caller can handle a refusal that leaves the last room of the store to other objects. */
  readonly mayRefuse?: boolean;
  /** Events without a key and a partition go to this partition, modulo the number of partitions. */
  readonly spread?: number;
  /** Set if the events were checked in their SQL transaction. A later policy does not refuse them. */
  readonly isCommitted?: boolean;
  /** See `addCounts`. */
  readonly isBrief?: boolean | undefined;
}

/** Appends events, and creates the topic if it does not exist. */
export function appendEvents(
  tx: Tx,
  topic: TopicRef,
  events: readonly EventLines[],
  {
    spread = Math.floor(tx.now),
    isCommitted = false,
    isBrief,
    mayRefuse = false,
  }: AppendOptions = {},
): Appended {
  const stored = readSettings(tx, topic.prefix);
  let settings = withDefinition(stored, topic, tx);
  const refusal = isCommitted ? undefined : refusalOf(topic, settings, events);
  if (refusal !== undefined) throw refusal;
  if (mayRefuse && settings.retention.sizeBytes === undefined && tx.room !== "ample")
    throw crowdedError();
  if (settings.isOpen && hasLine(events, WITH_KEY)) settings = { ...settings, isOpen: undefined };
  if (settings.isDefault && topic.hasKey !== undefined)
    settings = { ...settings, isDefault: undefined };
  // A deployment or a rollback has removed `key` from the definition.
  const isUnused = tx.now - (settings.keyedAt ?? Infinity) >= 2 * KEYED_MS;
  if (isUnused && topic.hasKey === false && hasLine(events, WITHOUT_KEY))
    settings = { ...settings, keyedAt: undefined };
  writeSettings(tx, topic.prefix, stored, settings);
  const { partitions, retention } = settings;
  const byPartition = new Map<number, string>();
  const add = (partition: number, lines: string): void => {
    byPartition.set(partition, (byPartition.get(partition) ?? "") + lines);
  };
  for (const { lines, partition = partitions === 1 ? 0 : undefined } of events) {
    if (partition !== undefined) add(partition % partitions, lines);
    else
      for (let start = 0, end = 0; (end = lines.indexOf("\n", start) + 1) > 0; start = end) {
        const line = lines.slice(start, end);
        add(partitionOfLine(line, partitions) ?? spread % partitions, line);
      }
  }
  let added = 0;
  const firsts = [...byPartition].map(([partition, lines]) => {
    const { first, next } = appendLines(tx, topic.prefix, partition, settings, utf8(lines));
    added += next - first;
    return [partition, first] as const;
  });
  // Two appends that share a lane also share a head, so they conflict anyway.
  if (firsts[0])
    addCounts(tx, countsBase(topic.prefix), String(firsts[0][0]), { added }, { isBrief });
  return { partitions, firsts, retention };
}

/** Returns the position of the first line, and the one after the last. */
function appendLines(
  tx: Tx,
  prefix: string,
  partition: number,
  settings: Settings,
  lines: Bytes,
): { readonly first: number; readonly next: number } {
  const head = readHead(tx, prefix, partition);
  const lastMs = Math.max(head.lastMs, Math.floor(tx.now));
  let { next, bytes, small, mergeFrom } = head;
  for (let start = 0; start < lines.length;) {
    const { end, count } = cutSegment(lines, start);
    const segment = (encodeMark(next, lastMs) + lines.slice(start, end)) as Bytes;
    if (segment.length < SMALL_SEGMENT_BYTES && small++ === 0) mergeFrom = next;
    [start, next, bytes] = [end, next + count, bytes + segment.length];
    tx.put(segmentKey(prefix, partition, next - 1), segment);
  }
  const appended = { ...head, next, bytes, lastMs, small, mergeFrom };
  putHeadAfterAppend({ tx, prefix, partition }, settings, appended);
  return { first: head.next, next };
}

/** Finds the end of the segment that begins at `start`, and checks each of its lines. */
function cutSegment(lines: Bytes, start: number): { readonly end: number; readonly count: number } {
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
    end = stop;
    count++;
  }
  return { end, count };
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "topic", what, remedy });
}

/** Without a size limit, a topic could fill the store, which would then refuse all jobs too. */
function crowdedError(): Error {
  return fail("QUOTA", {
    object: "topic",
    what: "has no retention.sizeBytes, and the store is nearly full",
    remedy: "Set retention.sizeBytes, shorten retention.ageMs, or raise the quota.",
    outcome: "definite",
  });
}
