/**
 * The text form of events. A client encodes each event once, as a line. The backend stores these
 * lines without parsing their JSON.
 *
 *     @120 1766734000000        a mark: the position of the next line, and the time of the lines
 *     "user-7"<TAB>{"total":5}  an event with a key
 *     <TAB>{"total":9}          an event without one
 *     <TAB>9<TAB>00-4bf9…-01    an event with a trace context
 *
 * Invariants:
 * - I1 JSON contains no raw tab or newline, so these two characters delimit safely.
 * - I2 A segment starts with a mark. So two segments, joined, are a segment.
 */
import { TRACEPARENT, TRACEPARENT_LENGTH } from "../../../contract/diagnostics.ts";
import { hashKey, indexBelow } from "../../../structures/hash.ts";
import { parseNumbers } from "../../kit/records/numbers.ts";

/** The limit for the line of one event. */
export const EVENT_BYTES_MAX = 262_144;
/** A segment is larger only if it has a single event. */
export const SEGMENT_BYTES = 65_536;
/** A smaller segment is merged with its neighbours, because a key costs a few hundred bytes. */
export const SMALL_SEGMENT_BYTES = 4_096;
/** The most segments in one read. With the largest events, they fit the limits of a transaction. */
export const SEGMENTS_PER_READ = 32;

export interface StoredEvent {
  readonly position: number;
  /** When the event was appended, by the backend's clock. It never decreases in a partition. */
  readonly timeMs: number;
  /** The key as JSON, or the empty string if the event has none. */
  readonly keyJson: string;
  /** The payload as JSON, or the empty string for undefined. */
  readonly payloadJson: string;
  readonly traceparent?: string | undefined;
}

/** Returns the line of an event. `payload` must be JSON data. */
export function encodeEvent(key: string | undefined, payload: unknown): string {
  return `${key === undefined ? "" : JSON.stringify(key)}\t${JSON.stringify(payload) ?? ""}\n`;
}

/** Adds a trace context to the line of an event. */
export function withTraceparent(line: string, traceparent: string | undefined): string {
  return traceparent === undefined ? line : `${line.slice(0, -1)}\t${traceparent}\n`;
}

export function lineOf({ keyJson, payloadJson, traceparent }: StoredEvent): string {
  return withTraceparent(`${keyJson}\t${payloadJson}\n`, traceparent);
}

/** Returns the partition of an event's key, or undefined if it has no key. */
export function partitionOfLine(line: string, partitions: number): number | undefined {
  const tab = line.indexOf("\t");
  return tab > 0 ? indexBelow(hashKey("topic", line.slice(0, tab))[0], partitions) : undefined;
}

export function encodeMark(position: number, timeMs: number): string {
  return `@${position} ${timeMs}\n`;
}

export function encodeSegment(events: readonly StoredEvent[]): string {
  let segment = "";
  let previous: StoredEvent | undefined;
  for (const event of events) {
    if (previous?.position !== event.position - 1 || previous.timeMs !== event.timeMs)
      segment += encodeMark(event.position, event.timeMs);
    segment += lineOf(event);
    previous = event;
  }
  return segment;
}

/**
 * Returns the events of a segment whose positions are in [from, end), in ascending order. It passes
 * over the lines that it cannot read.
 */
export function decodeSegment(segment: string, from: number, end: number): StoredEvent[] {
  const events: StoredEvent[] = [];
  let [position, timeMs, least] = [NaN, 0, from];
  for (let start = 0, stop = segment.indexOf("\n"); stop >= 0;) {
    const line = segment.slice(start, stop);
    start = stop + 1;
    stop = segment.indexOf("\n", start);
    if (line.startsWith("@")) {
      const mark = parseNumbers(line.slice(1), 2);
      const isValid = mark?.length === 2 && mark.every((n) => Number.isSafeInteger(n) && n >= 0);
      [position = NaN, timeMs = 0] = isValid ? mark : [];
      continue;
    }
    const tab = position >= least && position < end ? line.indexOf("\t") : -1;
    if (tab >= 0) {
      const [keyJson, payloadJson] = [line.slice(0, tab), line.slice(tab + 1)];
      events.push(splitTraceparent({ position, timeMs, keyJson, payloadJson }));
      least = position + 1;
    }
    position++;
  }
  return events;
}

/** A trace context has a fixed length, so no payload is searched for it. */
function splitTraceparent(event: StoredEvent): StoredEvent {
  const { payloadJson: rest } = event;
  const tab = rest.length - TRACEPARENT_LENGTH - 1;
  if (tab < 0 || rest[tab] !== "\t") return event;
  const [payloadJson, traceparent] = [rest.slice(0, tab), rest.slice(tab + 1)];
  return TRACEPARENT.test(traceparent) ? { ...event, payloadJson, traceparent } : event;
}

/** Returns the time of a segment's last event, or 0 if it cannot be read. */
export function lastTimeOf(segment: string): number {
  const start = segment.lastIndexOf("\n@") + 2;
  return parseNumbers(segment.slice(start, segment.indexOf("\n", start)), 2)?.[1] ?? 0;
}
