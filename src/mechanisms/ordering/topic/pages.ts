/** Reads a bounded part of a topic, for callers that cannot keep a loop open. */
import type { Bytes } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import type { WaitOptions } from "../../kit/object/follow.ts";
import {
  decodeCursor,
  encodeCursor,
  type Listed,
  type ListOptions,
} from "../../kit/object/list.ts";
import { parseNumbers } from "../../kit/records/numbers.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { interruptionError } from "../../kit/object/retry-waiting.ts";
import { parseEvent, requirePartitionNumber, type EventInfo, type TopicEvent } from "./events.ts";
import { fetchExisting, fetchOrWait, readState } from "./fetch.ts";
import { requirePartition } from "./log.ts";
import { findStart, type From, requireFrom } from "./replay.ts";

const PAGE_CHARACTERS = 1_048_576;

interface PageOptions extends WaitOptions {
  readonly partition: number;
  readonly from: From;
  readonly limit: number;
}

/**
 * Returns the next events of a partition, and the position after them. If there are none, it waits
 * for at most `waitMs`. Throws INVALID for a position that the partition has not reached.
 */
export async function readPage(
  on: PrimitiveObject,
  { partition, from, limit, waitMs, signal, timeoutMs }: PageOptions,
): Promise<{ readonly events: readonly TopicEvent[]; readonly nextPosition: number }> {
  const time = new CallTime(on.layer.clock, { waitMs, timeoutMs }, Infinity);
  const state = await readState(on, { partition, signal, timeoutMs });
  const positions = await findStart(on, {}, { partition, from, signal, timeoutMs }, state);
  const end = state.heads.get(partition)?.next ?? 0;
  // Waiting for that position would skip the events before it.
  if (typeof from === "number" && from > end)
    throw on.invalid(
      `from is ${from}, but the next event of partition ${partition} gets position ${end}`,
      'If the topic was deleted or the store has lost writes, read from "beginning" or from a time.',
    );
  const events: TopicEvent[] = [];
  let [next, characters] = [positions.get(partition) ?? 0, 0];
  const read = { partition, positions, wanted: limit, signal, timeoutMs };
  for await (const fetched of fetchOrWait(on, read, time)) {
    for (const stored of fetched.events) {
      const event = parseEvent(partition, stored, next);
      if (event === undefined) continue;
      next = event.position + 1;
      characters += stored.keyJson.length + stored.payloadJson.length;
      if (events.push(event) === limit || characters > PAGE_CHARACTERS) break;
    }
    if (events.length > 0) break;
  }
  return { events, nextPosition: next };
}

export interface ListEventsOptions extends Omit<ListOptions, "state"> {
  /** Default: one partition after the other. */
  readonly partition?: number | undefined;
  /** Where to start in each partition. Default: `beginning`. */
  readonly from?: From | undefined;
}

export type ListedEvent<T = unknown> = Listed<EventInfo<T>>;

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
  if (place === undefined) throw on.invalidValue("after", after, "Give the cursor of an event.");
  const [afterPartition = -1, afterPosition = 0] = place;
  const { settings, heads } = await readState(on, { partition: only, signal, timeoutMs });
  requirePartition(on.object, only ?? 0, settings?.partitions ?? Infinity);
  let count = 0;
  for (const partition of heads.keys()) {
    if (partition < afterPartition) continue;
    const start = partition === afterPartition ? afterPosition + 1 : from;
    const read = { partition, signal, timeoutMs };
    const positions = await findStart(on, {}, { ...read, from: start });
    for await (const { events } of fetchExisting(on, { ...read, positions, wanted: limit }))
      for (const stored of events) {
        if (signal?.aborted === true) throw interruptionError(on, signal);
        const event = parseEvent(partition, stored, 0);
        if (event === undefined) continue;
        const { missed: _, ...listed } = event;
        yield { ...listed, cursor: encodeCursor(`${partition} ${event.position}` as Bytes) };
        if (++count === limit) return;
      }
  }
}
