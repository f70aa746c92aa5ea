/**
 * The upkeep of a partition: one deadline that applies the retention and merges small segments.
 *
 * Invariants:
 * - I1 A partition has at most one valid deadline, whose time is `dueAt` in its head. Any other
 *   deadline does nothing.
 * - I2 While a partition has work to do, now or when an event expires, that deadline is set.
 * - I3 Upkeep changes neither the position, the time nor the content of an event that it keeps.
 * - I4 Each run handles one page of segments, and schedules the next run.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import { deadlineProcedure } from "../../kit/procedure.ts";
import * as is from "../../kit/schema.ts";
import { compact, nextCompactionAt } from "./compact.ts";
import {
  endOfSegment,
  type Head,
  headKey,
  headRecord,
  headsPrefix,
  partitionNumber,
  partitionOfHead,
  type Settings,
  settingsKey,
  settingsRecord,
} from "./layout.ts";
import { type Partition, readSegments, rewriteSegment } from "./partition.ts";
import {
  decodeSegment,
  lastTimeOf,
  SEGMENT_BYTES,
  SEGMENTS_PER_READ,
  SMALL_SEGMENT_BYTES,
} from "./segment.ts";

/** Upkeep waits this long, so that one run serves many appends. */
const DELAY_MS = 1_000;
/** An event may outlive `ageMs` by this share, so that one run removes many. */
const AGE_SLACK = 0.01;
const HEADS_PER_REVIEW = 24;

/** Stores a head, and brings the upkeep forward if the append has made work for it. */
export function putHeadAfterAppend(at: Partition, settings: Settings, head: Head): void {
  const { now } = at.tx;
  const { ageMs = Infinity, keepDeletedMs } = settings.retention;
  const hasWork = head.small >= SEGMENTS_PER_READ || head.bytes > shareOf(settings);
  const compactAt = keepDeletedMs === undefined ? Infinity : nextCompactionAt(now, head, settings);
  putHead(at, head, Math.min(hasWork ? now + DELAY_MS : now + ageMs, compactAt));
}

/** Stores a head, and schedules its upkeep for `wantedAt` unless it is scheduled earlier. */
function putHead({ tx, prefix, partition }: Partition, head: Head, wantedAt: number): void {
  const key = headKey(prefix, partition);
  const dueAt = wantedAt > tx.now ? Math.ceil(wantedAt) : Math.floor(tx.now);
  if (dueAt >= (head.dueAt ?? Number.MAX_SAFE_INTEGER)) return tx.put(key, headRecord.encode(head));
  if (head.dueAt !== undefined) tx.cancelDue(head.dueAt, key);
  tx.due(dueAt, key, upkeep, { prefix, partition, dueAt });
  tx.put(key, headRecord.encode({ ...head, dueAt }));
}

/** Returns the size limit of each partition. */
function shareOf({ retention, partitions }: Settings): number {
  return (retention.sizeBytes ?? Infinity) / partitions;
}

type UpkeepArgs = { readonly prefix: string; readonly partition: number; readonly dueAt: number };

export const upkeep: Procedure<UpkeepArgs, void> = deadlineProcedure(
  "ordering/topic/upkeep@1",
  is.struct<UpkeepArgs>({ prefix: is.prefix, partition: partitionNumber, dueAt: is.count }),
  (tx, { prefix, partition, dueAt }) => {
    const [settingsKv, headKv] = [tx.get(settingsKey(prefix)), tx.get(headKey(prefix, partition))];
    if (settingsKv === undefined || headKv === undefined) return;
    const [settings, stored] = [settingsRecord.decode(settingsKv), headRecord.decode(headKv)];
    if (stored.dueAt !== dueAt) return;
    const at = { tx, prefix, partition };
    const head = { ...stored, dueAt: undefined };
    // A run that merges does nothing else, to stay within the limits of a transaction.
    const mustMerge = head.small >= SEGMENTS_PER_READ && head.compaction?.to === undefined;
    if (mustMerge) return putHead(at, merge(at, head), tx.now);
    const step = settings.retention.keepDeletedMs === undefined ? trim : compact;
    const done = step(at, head, settings);
    putHead(at, done.head, done.head.small >= SEGMENTS_PER_READ ? tx.now : done.nextAt);
  },
  ({ prefix }) => prefix,
);

/** Joins neighbouring small segments. The result takes the key of the last of them. */
function merge(at: Partition, head: Head): Head {
  const segments = readSegments(at, head.mergeFrom, Infinity);
  let [small, mergeFrom] = [head.small, head.mergeFrom];
  let previous: KeyValue | undefined;
  for (const kv of segments) {
    mergeFrom = endOfSegment(kv);
    const isSmall = kv.value.length < SMALL_SEGMENT_BYTES;
    if (isSmall) small--;
    if (!isSmall || previous === undefined || previous.value.length >= SEGMENT_BYTES) {
      previous = isSmall ? kv : undefined;
      continue;
    }
    at.tx.delete(previous.key);
    previous = { ...kv, value: (previous.value + kv.value) as Bytes };
    // Only the last segment of a run is written, because each write checks its whole value.
    const following = segments[segments.indexOf(kv) + 1]?.value.length ?? Infinity;
    if (following >= SMALL_SEGMENT_BYTES || previous.value.length >= SEGMENT_BYTES)
      at.tx.put(kv.key, previous.value);
  }
  const isAtEnd = segments.length < SEGMENTS_PER_READ || mergeFrom >= head.next;
  return { ...head, small: isAtEnd ? 0 : Math.max(0, small), mergeFrom };
}

/** Removes the oldest events while they are too old, or the partition is too large. */
function trim(
  at: Partition,
  head: Head,
  settings: Settings,
): { readonly head: Head; readonly nextAt: number } {
  const { tx } = at;
  const { ageMs = Infinity } = settings.retention;
  let { first, bytes } = head;
  const result = (nextAt: number): ReturnType<typeof trim> => ({
    head: { ...head, first, bytes: Math.max(0, bytes), compaction: undefined },
    nextAt,
  });
  const segments = readSegments(at, first, Infinity);
  for (const kv of segments) {
    const [end, excess] = [endOfSegment(kv), bytes - shareOf(settings)];
    const isGone = excess >= kv.value.length || lastTimeOf(kv.value) + ageMs <= tx.now;
    const events = isGone ? [] : decodeSegment(kv.value, first, end);
    let freed = 0;
    const kept = events.filter(({ timeMs, keyJson, payloadJson }) => {
      if (freed >= excess && timeMs + ageMs > tx.now) return true;
      freed += keyJson.length + payloadJson.length + "\t\n".length;
      return false;
    });
    const [oldest] = kept;
    if (oldest === undefined || freed > 0) bytes -= rewriteSegment(tx, kv, kept);
    first = oldest?.position ?? end;
    if (oldest === undefined) continue;
    return result(Math.max(oldest.timeMs + ageMs, tx.now + Math.max(DELAY_MS, ageMs * AGE_SLACK)));
  }
  if (segments.length > 0 && first < head.next) return result(tx.now);
  [first, bytes] = [head.next, 0];
  return result(Infinity);
}

type ReviewArgs = { readonly prefix: string; readonly from: number };

/** Schedules the upkeep of every partition, because the retention has changed. */
export function reviewLater(tx: Tx, prefix: string, from = 0): void {
  tx.due(tx.now, `${settingsKey(prefix)}${from}`, review, { prefix, from });
}

export const review: Procedure<ReviewArgs, void> = deadlineProcedure(
  "ordering/topic/review@1",
  is.struct<ReviewArgs>({ prefix: is.prefix, from: partitionNumber }),
  (tx, { prefix, from }) => {
    const end = prefixEnd(headsPrefix(prefix));
    let last = from;
    const heads = tx.range(headKey(prefix, from), end, { limit: HEADS_PER_REVIEW });
    for (const kv of heads) {
      const [head, partition] = [headRecord.read(kv), partitionNumber.read(partitionOfHead(kv))];
      if (partition === undefined) continue;
      last = Math.max(last, partition);
      if (head !== undefined) putHead({ tx, prefix, partition }, head, tx.now + DELAY_MS);
    }
    if (heads.length === HEADS_PER_REVIEW && last > from) reviewLater(tx, prefix, last);
  },
  ({ prefix }) => prefix,
);
