/** One call of a handler, with one event or a batch. The kit's `Attempt` runs it. */
import { must } from "../../../../base/assert.ts";
import type { Prepared, Task } from "../../../kit/worker/work-source.ts";
import { validateWithSchema } from "../../../kit/values/standard-schema.ts";
import type { FencingToken } from "../../../kit/holds/token.ts";
import type { TopicDefinition } from "../definition.ts";
import { parseEvent, type TopicEvent } from "../events.ts";
import type { StoredEvent } from "../segment.ts";
import type { Cursor } from "./cursor.ts";
import type { Span } from "./span.ts";
import type { RunningEvent } from "./api.ts";

export interface Delivery extends Task {
  readonly span: Span;
  readonly isLetter: boolean;
  readonly cursor: Cursor;
  /** A batch is cut before the first event that the worker cannot read. */
  events: readonly StoredEvent[];
  isBatch: boolean;
}

export function firstOf<E>(events: readonly E[]): E {
  return must(events[0], "a delivery has an event");
}

/** Builds the events for the handler. Each attempt gets its own copy of the payloads. */
export async function prepareDelivery<T>(
  { payload: schema }: Pick<TopicDefinition<unknown, T>, "payload">,
  delivery: Delivery,
  signal: () => AbortSignal,
): Promise<Prepared<RunningEvent<T>[], never> | { readonly problem: string }> {
  const { cursor, isLetter } = delivery;
  const events: RunningEvent<T>[] = [];
  let expected = Math.min(firstOf(delivery.events).position, isLetter ? Infinity : cursor.next);
  for (const stored of delivery.events) {
    let event = parseEvent(cursor.fence.partition, stored, expected);
    let problem = "the stored event is not JSON";
    if (event !== undefined && schema !== undefined) {
      const parsed = await validateWithSchema(schema, event.payload);
      if ("problem" in parsed)
        problem = `the payload does not match the worker's schema: ${parsed.problem}`;
      event = "value" in parsed ? { ...event, payload: parsed.value } : undefined;
    }
    if (event === undefined && events.length === 0) return { problem };
    if (event === undefined) break;
    events.push(new Running(event as TopicEvent<T>, delivery, signal));
    expected = stored.position + 1;
  }
  if (events.length < delivery.events.length)
    delivery.events = delivery.events.slice(0, events.length);
  delivery.isBatch = events.length > 1;
  return { argument: events };
}

/** Builds the first event of a delivery for `onError`, if the worker cannot read its payload. */
export function withoutPayload(
  delivery: Delivery,
  signal: () => AbortSignal,
): RunningEvent<undefined>[] {
  const stored = { ...firstOf(delivery.events), payloadJson: "" };
  const eventOf = (keyJson: string): TopicEvent | undefined =>
    parseEvent(delivery.cursor.fence.partition, { ...stored, keyJson }, stored.position);
  const event = must(eventOf(stored.keyJson) ?? eventOf(""), "an event without JSON is readable");
  return [new Running({ ...event, payload: undefined }, delivery, signal)];
}

/** `signal` is created on first use. It is an own property, so that `{ ...event }` has it. */
class Running<T> implements RunningEvent<T> {
  readonly partition: number;
  readonly position: number;
  readonly key: string | undefined;
  readonly payload: T;
  readonly publishedAt: Date;
  readonly missed: number;
  readonly attempt: number;
  readonly token: FencingToken;
  readonly transact: RunningEvent["transact"];
  declare readonly traceparent?: string;
  declare readonly signal: AbortSignal;
  readonly #signal: () => AbortSignal;

  static readonly #SIGNAL = {
    enumerable: true,
    get(this: Running<unknown>): AbortSignal {
      return this.#signal();
    },
  };

  constructor(event: TopicEvent<T>, delivery: Delivery, signal: () => AbortSignal) {
    this.partition = event.partition;
    this.position = event.position;
    this.key = event.key;
    this.payload = event.payload;
    this.publishedAt = event.publishedAt;
    this.missed = event.missed;
    if (event.traceparent !== undefined) this.traceparent = event.traceparent;
    this.attempt = delivery.attempt;
    this.token = delivery.cursor.fence.token;
    this.transact = delivery.span.transactFor(event, signal);
    this.#signal = signal;
    Object.defineProperty(this, "signal", Running.#SIGNAL);
  }
}
