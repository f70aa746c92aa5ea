/** Reads and rewrites the segments of one partition, inside a transaction. */
import type { Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/name.ts";
import { endOfSegment, segmentKey, segmentsPrefix } from "./layout.ts";
import { encodeSegment, SEGMENTS_PER_READ, type StoredEvent } from "./segment.ts";

/** A partition of a topic, in a transaction. */
export interface Partition {
  readonly tx: Tx;
  readonly prefix: string;
  readonly partition: number;
}

/**
 * Returns the segments from the one that holds `from`, up to the one that reaches `bytesMax`. It
 * passes over keys that are not those of segments. Cost: one read.
 */
export function readSegments(
  { tx, prefix, partition }: Partition,
  from: number,
  bytesMax: number,
  limit: number = SEGMENTS_PER_READ,
): KeyValue[] {
  const end = prefixEnd(segmentsPrefix(prefix, partition));
  const segments: KeyValue[] = [];
  let bytes = 0;
  for (const kv of tx.range(segmentKey(prefix, partition, from), end, { limit })) {
    if (endOfSegment(kv) > from) segments.push(kv);
    if ((bytes += kv.value.length) >= bytesMax) break;
  }
  return segments;
}

/** Leaves only `events` in a segment, or deletes it if there are none. Returns the bytes freed. */
export function rewriteSegment(tx: Tx, kv: KeyValue, events: readonly StoredEvent[]): number {
  const value = encodeSegment(events) as Bytes;
  if (value === "") tx.delete(kv.key);
  else tx.put(kv.key, value);
  return kv.value.length - value.length;
}
