/** Reads the segments of one partition, inside a transaction. */
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { endOfSegment, type Head, segmentKey, segmentsPrefix } from "./layout.ts";
import { SEGMENTS_PER_READ } from "./segment.ts";

/** A partition of a topic, in a transaction. */
export interface Partition {
  readonly tx: Tx;
  readonly prefix: string;
  readonly partition: number;
}

/** The result of one run of retention: the new head, and when it wants to run again. */
export interface Retained {
  readonly head: Head;
  readonly nextAt: number;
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
