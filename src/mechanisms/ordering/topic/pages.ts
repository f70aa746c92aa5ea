/** Reads a bounded part of a topic, for callers that cannot keep a loop open. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { interruptionError } from "../../kit/retry-waiting.ts";
import { parseEvent, type TopicEvent } from "./events.ts";
import { fetchEvents, readState } from "./fetch.ts";
import { findStart, type From, replay } from "./replay.ts";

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
): Promise<{ readonly events: readonly TopicEvent[]; readonly next: number }> {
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
    const cancel = on.layer.clock.after(waitMs, () => waitMs < Infinity && elapsed.abort());
    await fill({ signal: waiting.signal, follow: true }).finally(cancel).finally(waiting.stop);
  }
  if (signal?.aborted === true) throw interruptionError(on, signal);
  return { events, next };
}

interface ListOptions extends CallOptions {
  readonly partition?: number | undefined;
  readonly from?: From | undefined;
  /** The `cursor` of an event: `<partition>/<position>`. */
  readonly after?: string | undefined;
}

/** Yields the events that exist, one partition after the other. */
export async function* listEvents(
  on: PrimitiveObject,
  { partition: only, from, after, signal, timeoutMs }: ListOptions,
): AsyncGenerator<Omit<TopicEvent, "missed"> & { readonly cursor: string }, void> {
  const [afterPartition = -1, afterPosition = 0] = after?.split("/").map(Number) ?? [];
  const { heads } = await readState(on, { partition: only, signal, timeoutMs });
  for (const partition of heads.keys()) {
    if (partition < afterPartition) continue;
    const start = partition === afterPartition ? afterPosition + 1 : from;
    const options = { partition, from: start, follow: false, signal, timeoutMs };
    for await (const { missed: _, ...event } of replay(on, {}, options))
      yield { ...event, cursor: `${partition}/${event.position}` };
  }
  if (signal?.aborted === true) throw interruptionError(on, signal);
}
