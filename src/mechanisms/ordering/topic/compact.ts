/**
 * Keeps the latest event of each key. A pass takes the keys of the next window of new events, and
 * removes their earlier events from the whole partition, page by page. There is no index of keys.
 * Source: the log cleaner of Kafka.
 *
 * Invariants:
 * - I1 An event is removed only if a later event has its key, or if it is an expired deletion.
 * - I2 A deletion is an event whose payload is null. It is removed only after all earlier events
 *   of its key, so a key never returns to an older value.
 * - I3 The last event of a partition stays, so a reader that has it knows that it is at the end.
 *
 * Cost: a pass reads the partition once, and applies up to 1 MiB of new events.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { endOfSegment, type Head, type Settings } from "./layout.ts";
import { type Partition, readSegments, type Retained } from "./partition.ts";
import { decodeSegment, encodeSegment, SEGMENT_BYTES, type StoredEvent } from "./segment.ts";

const WINDOW_BYTES = 1_048_576;
const SEGMENTS_PER_PAGE = 12;
const PAGES_PER_WINDOW = 16;
/** The pause before a pass grows with the partition, which the pass must read. */
const PAUSE_MS_MIN = 250;
const PAUSE_MS_PER_BYTE = 1_000 / 1_048_576;

/** Returns when the next pass should start, or Infinity if it would remove nothing. */
export function nextCompactionAt(now: number, head: Head, { retention }: Settings): number {
  const { clean = head.first, deletedMs = Infinity } = head.compaction ?? {};
  const earliest = now + PAUSE_MS_MIN + head.bytes * PAUSE_MS_PER_BYTE;
  if (clean < head.next) return earliest;
  return Math.max(earliest, deletedMs + (retention.keepDeletedMs ?? 0));
}

/** Does the next page of a pass, or the first page of a new one. */
export function compact(at: Partition, head: Head, settings: Settings): Retained {
  const { now } = at.tx;
  const { clean = head.first, to: storedTo, at: from = head.first } = head.compaction ?? {};
  const { latest, to } = readWindow(at, clean, storedTo ?? head.next);
  // If the window was too small for the new events, the next pass follows at once.
  const isBehind = head.compaction?.isBehind ?? to < head.next;
  let deletedMs = storedTo === undefined ? undefined : head.compaction?.deletedMs;
  const keeps = ({ position, timeMs, keyJson, payloadJson }: StoredEvent): boolean => {
    if (position >= to || keyJson === "") return true;
    if (position < (latest.get(keyJson) ?? 0)) return false;
    if (payloadJson !== "null" || position === head.next - 1) return true;
    if (timeMs + (settings.retention.keepDeletedMs ?? 0) <= now) return false;
    deletedMs = Math.min(deletedMs ?? timeMs, timeMs);
    return true;
  };
  const page = readSegments(at, from, Infinity, SEGMENTS_PER_PAGE);
  const bytes = Math.max(0, head.bytes - rewritePage(at, page, keeps));
  const last = page.at(-1);
  if (last !== undefined && endOfSegment(last) < to) {
    const compaction = { clean, to, at: endOfSegment(last), isBehind, deletedMs };
    return { head: { ...head, bytes, compaction }, nextAt: now };
  }
  const done = { ...head, bytes, compaction: { clean: to, deletedMs } };
  return { head: done, nextAt: isBehind ? now : nextCompactionAt(now, done, settings) };
}

interface Window {
  /** The last position of each key. */
  readonly latest: ReadonlyMap<string, number>;
  readonly to: number;
}

/** Reads the keys from the position `from`, at most up to `end`. */
function readWindow(at: Partition, from: number, end: number): Window {
  const latest = new Map<string, number>();
  let [to, bytes, pages] = [Math.min(from, end), 0, 0];
  // Leave conditions for the page that is rewritten, the head, the settings and the deadline.
  const fitting = Math.floor(((at.tx.conditionsMax ?? Infinity) - 3) / (SEGMENTS_PER_PAGE + 1)) - 1;
  const pagesMax = Math.min(PAGES_PER_WINDOW, fitting);
  const isFull = (): boolean => bytes >= WINDOW_BYTES || pages === pagesMax;
  for (; to < end && !isFull(); pages++) {
    const segments = readSegments(at, to, WINDOW_BYTES - bytes, SEGMENTS_PER_PAGE);
    if (segments.length === 0) to = end;
    for (const kv of segments) {
      const stop = Math.min(end, endOfSegment(kv));
      for (const { keyJson, position } of decodeSegment(kv.value, to, stop))
        latest.set(keyJson, position);
      [to, bytes] = [stop, bytes + kv.value.length];
    }
  }
  return { latest, to };
}

/** Removes events from segments, and joins neighbours that fit into one. Returns the bytes freed. */
function rewritePage(
  { tx }: Partition,
  page: readonly KeyValue[],
  keeps: (event: StoredEvent) => boolean,
): number {
  const values = new Map<KeyValue, string>();
  let previous: KeyValue | undefined;
  for (const kv of page) {
    const events = decodeSegment(kv.value, 0, endOfSegment(kv));
    const kept = events.filter(keeps);
    let value = kept.length === events.length ? kv.value : encodeSegment(kept);
    const before = (previous && values.get(previous)) ?? "";
    if (
      previous !== undefined &&
      value !== "" &&
      before.length + value.length <= SEGMENT_BYTES / 2
    ) {
      values.set(previous, "");
      value = before + value;
    }
    values.set(kv, value);
    if (value !== "") previous = kv;
  }
  let freed = 0;
  for (const [kv, value] of values) {
    if (value === "") tx.delete(kv.key);
    else if (value !== kv.value) tx.put(kv.key, value as Bytes);
    freed += kv.value.length - value.length;
  }
  return freed;
}
