/**
 * The upkeep of a partition: one deadline that applies the retention and merges small segments.
 *
 * Invariants:
 * - I1 A partition has at most one valid deadline, whose time is `dueAt` in its head. Any other
 *   deadline does nothing.
 * - I2 While a partition has work to do, now or when an event expires, that deadline is set.
 * - I3 Upkeep changes neither the position, the time nor the content of an event that it keeps.
 * - I4 Each run merges one page of segments and applies the retention to one, so neither can starve
 *   the other. With the largest events, the pages of a run have 15 MiB. A commit on etcd has no
 *   room for both a merge and a compaction, so the merge goes first.
 */
import { must } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { byPrefix, deadlineProcedure } from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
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
import { type Partition, readSegments } from "./partition.ts";
import { SEGMENT_BYTES, SEGMENTS_PER_READ, SMALL_SEGMENT_BYTES } from "./segment.ts";
import { shareOf, trim } from "./trim.ts";

/** Upkeep waits this long, so that one run serves many appends. */
const DELAY_MS = 250;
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
  if (head.dueAt !== undefined) tx.cancelDeadline(head.dueAt, key);
  tx.setDeadline(dueAt, key, upkeep, { prefix, partition, dueAt });
  tx.put(key, headRecord.encode({ ...head, dueAt }));
}

export const upkeep = deadlineProcedure(
  "ordering/topic/upkeep@1",
  is.shape({ prefix: is.prefix, partition: partitionNumber, dueAt: is.count }),
  (tx, { prefix, partition, dueAt }): void => {
    const [settingsKv, headKv] = [tx.get(settingsKey(prefix)), tx.get(headKey(prefix, partition))];
    if (settingsKv === undefined || headKv === undefined) return;
    const [settings, stored] = [settingsRecord.decode(settingsKv), headRecord.decode(headKv)];
    if (stored.dueAt !== dueAt) return;
    const at = { tx, prefix, partition };
    const head = merge(at, { ...stored, dueAt: undefined });
    const retain = settings.retention.keepDeletedMs === undefined ? trim : compact;
    const hasMerged = stored.small >= SEGMENTS_PER_READ;
    if (hasMerged && retain === compact && tx.conditionsMax !== undefined)
      return putHead(at, head, tx.now);
    const done = retain(at, head, settings);
    putHead(at, done.head, head.small >= SEGMENTS_PER_READ ? tx.now : done.nextAt);
  },
  byPrefix,
);

/** Joins neighbouring small segments, once there is a page of them. */
function merge(at: Partition, head: Head): Head {
  if (head.small < SEGMENTS_PER_READ) return head;
  const segments = readSegments(at, head.mergeFrom, Infinity);
  const runs = [{ kvs: [] as KeyValue[], value: "" }];
  let { small, mergeFrom } = head;
  for (const kv of segments) {
    const run = must(runs.at(-1), "a run");
    const isSmall = kv.value.length < SMALL_SEGMENT_BYTES;
    if (isSmall) [run.kvs, run.value, small] = [[...run.kvs, kv], run.value + kv.value, small - 1];
    if (!isSmall || run.value.length > SEGMENT_BYTES - SMALL_SEGMENT_BYTES)
      runs.push({ kvs: [], value: "" });
    mergeFrom = endOfSegment(kv);
  }
  for (const { kvs, value } of runs.filter((run) => run.kvs.length > 1)) {
    at.tx.put(must(kvs.pop(), "the last segment").key, value as Bytes);
    for (const { key } of kvs) at.tx.delete(key);
  }
  const isAtEnd = segments.length < SEGMENTS_PER_READ || mergeFrom >= head.next;
  return { ...head, small: isAtEnd ? 0 : small, mergeFrom };
}

/** Schedules the upkeep of every partition, because the retention has changed. */
export function reviewLater(tx: Tx, prefix: string, from = 0): void {
  tx.setDeadline(tx.now, `${settingsKey(prefix)}${from}`, review, { prefix, from });
}

export const review = deadlineProcedure(
  "ordering/topic/review@1",
  is.shape({ prefix: is.prefix, from: partitionNumber }),
  (tx, { prefix, from }): void => {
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
  byPrefix,
);
