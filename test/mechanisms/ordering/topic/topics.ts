/** Helpers for the tests of topics. */
import type { TopicEvent } from "../../../../src/mechanisms/ordering/topic/events.ts";
import type { ReplayOptions } from "../../../../src/mechanisms/ordering/topic/replay.ts";
import { take } from "../../../support/shorthands.ts";

interface Readable<T> {
  read(options?: ReplayOptions): AsyncIterable<TopicEvent<T>>;
}

/** Returns the events that a topic has now. */
export function eventsOf<T>(topic: Readable<T>, options?: ReplayOptions): Promise<TopicEvent<T>[]> {
  return take(topic.read({ ...options, follow: false }));
}

export async function payloadsOf<T>(topic: Readable<T>, options?: ReplayOptions): Promise<T[]> {
  return (await eventsOf(topic, options)).map(({ payload }) => payload);
}
