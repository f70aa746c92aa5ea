/** Sizes and delays the pages of a reader, so that renewals do not wait behind them on a slow link. */
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { BatchLimit, SendWindow } from "../../../contract/send-window.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { endOfSegment, type Head } from "./layout.ts";
import { SEGMENT_BYTES } from "./segment.ts";

/** Calls `read` with the size of a page when there is room, or when the reader has stopped. */
export type Pacer = <Page extends { readonly kvs: readonly KeyValue[] }>(
  wanted: { readonly head: Head; readonly from: number; readonly limit: number },
  read: (segments: number, bytes?: number) => Promise<Page>,
) => Promise<Page>;

export const PAGE_BYTES: number = 2 << 20;

const LINKS = new WeakMap<Keyspace, readonly [SendWindow, BatchLimit]>();

export function createPacer({ layer }: PrimitiveObject, signal: AbortSignal | undefined): Pacer {
  const { clock, keyspace } = layer;
  const link = LINKS.get(keyspace) ?? [new SendWindow(clock, Infinity), new BatchLimit(clock)];
  // An edge runtime may drop a reader, which then never frees its room.
  if (keyspace.spansRequests !== true) LINKS.set(keyspace, link);
  const [window, batch] = link;
  let largestBytes = SEGMENT_BYTES;
  let recentEventBytes = 0;
  return async ({ head, from, limit }, read) => {
    // etcd cannot limit a page in bytes, so the number of segments must fit too.
    const eventBytes = Math.max(recentEventBytes, head.bytes / Math.max(1, head.next - head.first));
    const segmentBytes = Math.max(1, largestBytes, eventBytes);
    const fitting = head.bytes <= batch.bytes ? limit : Math.ceil(batch.bytes / segmentBytes);
    const segments = Math.min(
      limit,
      fitting,
      Math.ceil(PAGE_BYTES / Math.min(segmentBytes, SEGMENT_BYTES)),
    );
    const bytes = Math.ceil(Math.min(segments * segmentBytes, (head.next - from) * eventBytes));
    const call = { bytes, isWanted: () => signal?.aborted !== true, send: (): void => {} };
    const room = new Promise<void>((resolve) => (call.send = resolve));
    window.add(call, clock.monotonicMs());
    if (call.isWanted()) await room.then(onAbort(signal, call.send));
    const sentAtMs = clock.monotonicMs();
    let bulk: number | undefined;
    try {
      const page = await read(segments, bytes);
      const sizes = page.kvs.map(({ value }) => value.length);
      bulk = sizes.reduce((sum, size) => sum + size, 0);
      const [before = from, end = from] = [from, ...page.kvs.map(endOfSegment)].slice(-2);
      recentEventBytes = end > before ? (sizes.at(-1) ?? 0) / (end - before) : 0;
      // Large segments may follow a few small ones, so the estimate falls slowly.
      largestBytes = Math.max(largestBytes / 2, ...sizes);
      return page;
    } finally {
      // The page may have timed out because its segments are larger than estimated.
      if (bulk === undefined) largestBytes = Math.max(largestBytes, SEGMENT_BYTES);
      batch.note(bulk ?? 0, clock.monotonicMs() - sentAtMs, bulk !== undefined);
      // A page that left most of its room unused must not grow the window.
      window.remove(call, bulk !== undefined && 2 * bulk >= bytes);
    }
  };
}
