/** Converts between the payloads of a program and the stored form of events, in the client. */
import { utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { formatValue } from "../../../contract/call-options.ts";
import { notJsonError, toJsonData } from "../../../contract/json-data.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { currentTraceparent } from "../../kit/object/diagnostics.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { validateWithSchema } from "../../kit/values/standard-schema.ts";
import { type Mismatch, withSchemas } from "../../kit/values/typed-values.ts";
import type { TopicDefinition } from "./definition.ts";
import { partitionNumber } from "./layout.ts";
import type { EventLines } from "./log.ts";
import { encodeEvent, EVENT_BYTES_MAX, type StoredEvent, withTraceparent } from "./segment.ts";

/** Where an event goes. Without both, the topic chooses a partition. */
export interface EventRouting {
  /**
   * Events with the same key go to one partition. Default: the result of `key` of the definition.
   */
  readonly key?: string | number | undefined;
  /**
   * The partition, from 0. It overrides the partition of the key. Default: that of the key, or any
   * without a key.
   */
  readonly partition?: number | undefined;
}

export interface TopicEvent<T = unknown> {
  readonly partition: number;
  /** The event's number in its partition, from 0. It never changes. */
  readonly position: number;
  readonly key: string | undefined;
  readonly payload: T;
  /** When the event was appended, by the backend's clock. */
  readonly publishedAt: Date;
  /** How many events directly before this one were removed before this reader reached them. */
  readonly missed: number;
  /** The W3C trace context of the publisher, if it has one. */
  readonly traceparent?: string | undefined;
}

/** An event in a listing, which goes on after an event that the schema refuses. */
export interface EventInfo<T = unknown> extends Omit<TopicEvent<T | undefined>, "missed"> {
  /** The stored payload, if the schema of the definition refuses it. `payload` is then undefined. */
  readonly mismatch?: { readonly payload?: Mismatch } | undefined;
}

type Named = Pick<PrimitiveObject, "object" | "invalid">;

const KEY_LENGTH_MAX = 1_024;

/**
 * Checks and encodes one event. Throws INVALID or TOO_LARGE, both definite. Without a schema it is
 * synchronous, which saves a promise per event.
 */
export function prepareEvent<Out>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, Out>,
  given: unknown,
  { key: givenKey, partition }: EventRouting = {},
): EventLines | Promise<EventLines> {
  const copy = toJsonData(given, "payload");
  if ("problem" in copy) throw notJsonError(on.object, copy);
  const traceparent = currentTraceparent(on.layer);
  const encode = (parsed: Out): EventLines => {
    const chosen = givenKey === undefined ? definition.key?.(parsed) : givenKey;
    const key = (Number.isSafeInteger(chosen) ? String(chosen) : chosen) as string | undefined;
    const needsKey = key !== undefined || definition.key !== undefined;
    if (needsKey && !(typeof key === "string" && key.length <= KEY_LENGTH_MAX))
      throw on.invalid(
        `key is ${formatValue(key).slice(0, 80)}`,
        "Give text of at most 1,024 characters.",
      );
    requirePartitionNumber(on, partition);
    const line = encodeEvent(key, copy.value);
    const traced = withTraceparent(line, traceparent);
    // A tracer must not make a call fail, so the largest events go without their context.
    return { lines: fits(traced) ? traced : requireSize(on, line), partition };
  };
  if (definition.payload === undefined) return encode(copy.value as Out);
  return validateWithSchema(definition.payload, copy.value).then((parsed) => {
    if ("value" in parsed) return encode(parsed.value);
    const what = `the payload does not match the schema: ${parsed.problem}`;
    throw on.invalid(what, "Fix the payload or the schema.");
  });
}

/** Throws INVALID unless `given` is undefined, or could be the number of a partition. */
export function requirePartitionNumber(on: Named, given: unknown): void {
  if (given === undefined || partitionNumber.read(given) !== undefined) return;
  throw on.invalid(`partition is ${formatValue(given)}`, "Give a whole number from 0 to 1,023.");
}

function fits(line: string): boolean {
  // A UTF-16 code unit takes at most three bytes.
  return 3 * line.length <= EVENT_BYTES_MAX || utf8(line).length <= EVENT_BYTES_MAX;
}

function requireSize({ object }: Named, line: string): string {
  if (fits(line)) return line;
  throw fail("TOO_LARGE", {
    object,
    what: `the event has ${Math.ceil(utf8(line).length / 1_024)} KiB; the limit is 256 KiB`,
    remedy: "Store the data elsewhere, and put its address in the event.",
  });
}

/** Joins neighbours that name the same partition, or none. This shortens a request. */
export function joinEvents(events: readonly EventLines[]): EventLines[] {
  const joined: { lines: string; readonly partition: number | undefined }[] = [];
  for (const { lines, partition } of events) {
    const last = joined.at(-1);
    if (last !== undefined && last.partition === partition) last.lines += lines;
    else joined.push({ lines, partition });
  }
  return joined;
}

/**
 * Parses a stored event, without the topic's schema. Returns undefined if it is not JSON.
 * `expected` is the position after the reader's previous event.
 */
export function parseEvent(
  partition: number,
  { position, timeMs, keyJson, payloadJson, traceparent }: StoredEvent,
  expected: number,
): TopicEvent | undefined {
  try {
    const key = keyJson === "" ? undefined : String(JSON.parse(keyJson));
    const payload: unknown = payloadJson === "" ? undefined : JSON.parse(payloadJson);
    const missed = position - expected;
    const event = { partition, position, key, payload, publishedAt: dateOf(timeMs), missed };
    return traceparent === undefined ? event : { ...event, traceparent };
  } catch {
    return undefined;
  }
}

/** Returns the event with the output of the topic's schema. Throws INVALID if the schema refuses it. */
export async function applySchema<Out>(
  on: Named,
  definition: Pick<TopicDefinition<unknown, Out>, "payload">,
  event: TopicEvent,
): Promise<TopicEvent<Out>> {
  const parsed = await validateWithSchema(definition.payload, event.payload);
  if ("value" in parsed) return { ...event, payload: parsed.value };
  const { position, partition } = event;
  throw on.invalid(
    `event ${position} of partition ${partition} does not match the schema: ${parsed.problem}`,
    `Widen the schema, or read this partition from position ${position + 1}.`,
  );
}

/** Applies the topic's schema to the events of a listing. */
export async function* typedEvents<Typed>(
  { payload }: Pick<TopicDefinition, "payload">,
  events: AsyncIterable<EventInfo>,
): AsyncGenerator<Typed, void> {
  for await (const event of events) yield await withSchemas<Typed>(event, { payload });
}
