/**
 * Retention by age and by size.
 *
 * Invariants:
 * - I1 It removes only the oldest events of a partition, so the others have no gap.
 * - I2 It keeps an event that is younger than `ageMs`, if that event and all later ones fit into
 *   the partition's share of `sizeBytes`.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { endOfSegment, type Head, type Settings } from "./layout.ts";
import { type Partition, readSegments, type Retained } from "./partition.ts";
import {
  decodeSegment,
  encodeMark,
  encodeSegment,
  lastTimeOf,
  lineOf,
  type StoredEvent,
} from "./segment.ts";

const SEGMENTS_PER_RUN = 24;
/** An event may outlive `ageMs` by this share of it, or by a second, so that one run removes many. */
const AGE_SLACK = 0.01;
const AGE_SLACK_MS_MIN = 1_000;

/** Returns the size limit of each partition. */
export function shareOf({ retention, partitions }: Settings): number {
  return (retention.sizeBytes ?? Infinity) / partitions;
}

/** Removes a page of the oldest events, if they are too old or the partition is too large. */
export function trim(at: Partition, head: Head, settings: Settings): Retained {
  const { tx } = at;
  const { ageMs = Infinity } = settings.retention;
  let { first, bytes } = head;
  const roomFor = ({ value }: KeyValue): number => shareOf(settings) - (bytes - value.length);
  const isGone = (kv: KeyValue): boolean =>
    roomFor(kv) <= 0 || lastTimeOf(kv.value) <= tx.now - ageMs;
  const result = (nextAt: number): Retained => ({
    head: { ...head, first, bytes: Math.max(0, bytes), compaction: undefined },
    nextAt,
  });
  let segments = readSegments(at, first, Infinity, 1);
  if (segments.some(isGone)) segments = readSegments(at, first, Infinity, SEGMENTS_PER_RUN);
  for (const kv of segments) {
    const events = isGone(kv) ? [] : decodeSegment(kv.value, first, endOfSegment(kv));
    const young = events.filter(({ timeMs }) => timeMs > tx.now - ageMs);
    const kept = roomFor(kv) >= kv.value.length ? young : newestWithin(young, roomFor(kv));
    const [oldest] = kept;
    first = oldest?.position ?? endOfSegment(kv);
    if (oldest === undefined) {
      tx.delete(kv.key);
      bytes -= kv.value.length;
      continue;
    }
    if (kept.length < events.length) {
      const value = encodeSegment(kept) as Bytes;
      tx.put(kv.key, value);
      bytes -= kv.value.length - value.length;
    }
    const slackMs = Math.max(AGE_SLACK_MS_MIN, ageMs * AGE_SLACK);
    return result(Math.max(oldest.timeMs + ageMs, tx.now + slackMs));
  }
  if (segments.length > 0 && first < head.next) return result(tx.now);
  [first, bytes] = [head.next, 0];
  return result(Infinity);
}

/** Returns as many of the last events as fit into a segment of `bytesMax`. */
function newestWithin(events: readonly StoredEvent[], bytesMax: number): readonly StoredEvent[] {
  let bytes = 0;
  const tooMuch = events.findLastIndex((event, at) => {
    const { position, timeMs } = event;
    const mark = encodeMark(position, timeMs).length;
    bytes += lineOf(event).length;
    if (bytes + mark > bytesMax) return true;
    const previous = events[at - 1];
    if (previous?.position !== position - 1 || previous.timeMs !== timeMs) bytes += mark;
    return false;
  });
  return events.slice(tooMuch + 1);
}
