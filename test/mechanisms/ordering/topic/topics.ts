/** Helpers for the tests of topics. */
import type { TopicEvent } from "../../../../src/mechanisms/ordering/topic/events.ts";
import type { ReplayOptions } from "../../../../src/mechanisms/ordering/topic/replay.ts";
import { withTraceContext } from "../../../../src/protocol/trace-context.ts";
import { Primitives } from "../../../../src/sdk/quorate.ts";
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

export function traceparentOf(span: number): string {
  return `00-${"a".repeat(32)}-b${String(span).padStart(15, "0")}-01`;
}

/** Returns the connection as a request with this trace context sees it. */
export function inTrace(q: Primitives, traceparent: string | undefined): Primitives {
  const headers = new Headers(traceparent === undefined ? {} : { traceparent });
  return new Primitives(withTraceContext(q.commitment, { method: "POST", url: "", headers }));
}
