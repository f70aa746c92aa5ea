/**
 * Turns polled segments into the input of a computation. This is where the schema and the functions
 * of a definition see an event.
 *
 * Invariant: whatever they throw or return affects only that event.
 */
import { formatValue } from "../../../contract/call-options.ts";
import { classOf } from "../../../contract/json-data.ts";
import { ID_LENGTH_MAX } from "../../kit/values/arguments.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { errorText } from "../../kit/values/error-text.ts";
import * as is from "../../kit/records/schema.ts";
import { validateWithSchema } from "../../kit/values/standard-schema.ts";
import { decodeSegment, type StoredEvent } from "../../ordering/topic/segment.ts";
import type { Input, InputBatch, InputEvent, Reading } from "./computation.ts";
import type { ParsedDefinition, WindowsDefinition } from "./definition.ts";
import type { Polled } from "./reads.ts";

type Reader = ParsedDefinition & Pick<WindowsDefinition, "options">;

/** The year 5000. A window that ends a year later still has a valid date. */
const TIME_MS_MAX = 95_617_584_000_000;

/** `positions` are those that the poll was given. */
export async function inputOf(
  reader: Reader,
  positions: readonly number[],
  { batches, isCompacted, ...polled }: Polled,
): Promise<Input> {
  const read: InputBatch[] = [];
  for (const { partition, segments } of batches) {
    const from = positions[partition] ?? 0;
    const events: InputEvent[] = [];
    let next = segments.length > 0 ? from : (polled.heads[partition] ?? from);
    for (const [segment, end] of segments) {
      for (const event of decodeSegment(segment, next, end))
        events.push(await readEvent(reader, event));
      next = end;
    }
    read.push({ partition, events, next, missed: isCompacted ? 0 : next - from - events.length });
  }
  return { ...polled, batches: read };
}

async function readEvent(reader: Reader, stored: StoredEvent): Promise<InputEvent> {
  const { position, timeMs: publishedAt, payloadJson } = stored;
  let payload: unknown;
  let reading: Reading;
  try {
    payload = payloadJson === "" ? undefined : JSON.parse(payloadJson);
    const parsed = await validateWithSchema(reader.options.source.payload, payload);
    if ("value" in parsed) reading = readPayload(reader, parsed.value, publishedAt);
    else {
      const problem = errorText(`the payload does not match the schema: ${parsed.problem}`);
      // An event without a payload, such as the deletion of a key, is not of a newer schema.
      reading = { problem, isRefused: payload !== undefined };
    }
  } catch (error) {
    reading = { problem: errorText(error) };
  }
  return { position, publishedAt, payload, reading };
}

function readPayload(reader: Reader, payload: never, publishedAt: number): Reading {
  const { options, maxAheadMs, aggregate } = reader;
  const key: unknown = options.key === undefined ? "" : options.key(payload);
  if (typeof key !== "string") return { problem: errorText(`its key is ${formatValue(key)}`) };
  if (key.length > ID_LENGTH_MAX)
    return { problem: `its key has ${key.length} characters, and ${ID_LENGTH_MAX} are allowed` };
  const time: unknown = options.time === undefined ? publishedAt : options.time(payload);
  const timeMs = millisecondsOf(time);
  if (!(timeMs >= 0 && timeMs <= TIME_MS_MAX))
    return { problem: errorText(`its time is ${formatValue(time)}`) };
  if (timeMs - publishedAt > maxAheadMs) {
    const at = dateOf(timeMs).toISOString();
    return { problem: `its time ${at} is more than maxAheadMs after it was published` };
  }
  return { key, timeMs, value: aggregate.read(payload) };
}

/** Returns NaN for anything that is not a time. */
function millisecondsOf(time: unknown): number {
  if (typeof time === "number") return Math.floor(time);
  return Number(classOf(time) === "Date" ? time : is.date.read(time));
}
