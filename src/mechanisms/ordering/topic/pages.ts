/** Reads a bounded part of a topic, for callers that cannot keep a loop open. */
import type { Bytes } from "../../../base/bytes.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { decodeCursor, encodeCursor, type Listed, type ListOptions } from "../../kit/list.ts";
import { parseNumbers } from "../../kit/numbers.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { interruptionError } from "../../kit/retry-waiting.ts";
import { parseEvent, requirePartitionNumber, type TopicEvent } from "./events.ts";
import { fetchEvents, readState } from "./fetch.ts";
import { findStart, type From, replay, requireFrom } from "./replay.ts";

const PAGE_CHARACTERS = 1_048_576;

interface PageOptions extends WaitOptions {
  readonly partition: number;
  readonly from: From;
  readonly limit: number;
}

/**
 * Returns the next events of a partition, and the position after them. If there are none, it waits
 * for at most `waitMs`.
 */
export async function readPage(
  on: PrimitiveObject,
  { partition, from, limit, waitMs = Infinity, signal, timeoutMs }: PageOptions,
): Promise<{ readonly events: readonly TopicEvent[]; readonly nextPosition: number }> {
  const positions = await findStart(on, {}, { partition, from, signal, timeoutMs });
  const events: TopicEvent[] = [];
  let [next, characters] = [positions.get(partition) ?? 0, 0];
  const fill = async (options: CallOptions & { readonly follow: boolean }): Promise<void> => {
    for await (const fetched of fetchEvents(on, { partition, positions, timeoutMs, ...options })) {
      for (const stored of fetched.events) {
        const event = parseEvent(partition, stored, next);
        if (event === undefined) continue;
        next = event.position + 1;
        characters += stored.keyJson.length + stored.payloadJson.length;
        if (events.push(event) === limit || characters > PAGE_CHARACTERS) return;
      }
      if (events.length > 0) return;
    }
  };
  await fill({ signal, follow: false });
  if (events.length === 0 && waitMs > 0) {
    const elapsed = new AbortController();
    const waiting = on.layer.anySignal([signal, elapsed.signal]);
    const cancel =
      waitMs < Infinity ? on.layer.clock.after(waitMs, () => elapsed.abort()) : undefined;
    await fill({ signal: waiting.signal, follow: true }).finally(cancel).finally(waiting.stop);
  }
  if (signal?.aborted === true) throw interruptionError(on, signal);
  return { events, nextPosition: next };
}

export interface ListEventsOptions extends Omit<ListOptions, "state"> {
  /** Default: one partition after the other. */
  readonly partition?: number | undefined;
  /** Where to start in each partition. Default: `beginning`. */
  readonly from?: From | undefined;
}

export type ListedEvent = Listed<Omit<TopicEvent, "missed">>;

/** See `events` in `TopicHandle`. */
export async function* listEvents(
  on: PrimitiveObject,
  options: ListEventsOptions = {},
): AsyncGenerator<ListedEvent, void> {
  requireCallOptions(on.object, options, { partition: true, from: true, limit: true, after: true });
  const { partition: only, from = "beginning", limit, after, signal, timeoutMs } = options;
  requirePartitionNumber(on, only);
  requireFrom(on, from);
  on.requireCount("limit", limit ?? 1);
  const place = after === undefined ? [] : parseNumbers(decodeCursor(after) ?? "", 2);
  if (place === undefined)
    throw on.invalid(`after is ${formatValue(after)}`, "Give the cursor of an event.");
  const [afterPartition = -1, afterPosition = 0] = place;
  const { heads } = await readState(on, { partition: only, signal, timeoutMs });
  let count = 0;
  for (const partition of heads.keys()) {
    if (partition < afterPartition) continue;
    const start = partition === afterPartition ? afterPosition + 1 : from;
    const reading = replay(on, {}, { partition, from: start, follow: false, signal, timeoutMs });
    for await (const { position, key, payload, publishedAt } of reading) {
      const cursor = encodeCursor(`${partition} ${position}` as Bytes);
      yield { partition, position, key, payload, publishedAt, cursor };
      if (++count === limit) return;
    }
  }
  if (signal?.aborted === true) throw interruptionError(on, signal);
}
