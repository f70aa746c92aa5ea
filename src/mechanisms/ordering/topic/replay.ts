/** Reads a topic without a stored position. */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { keepingAlive } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { instantMs, type Instant } from "../../kit/values/when.ts";
import type { TopicDefinition } from "./definition.ts";
import { applySchema, parseEvent, requirePartitionNumber, type TopicEvent } from "./events.ts";
import { fetchEvents, positionAt, readState, type TopicState } from "./fetch.ts";
import { requirePartition } from "./log.ts";
import { partitionsOf } from "./policy.ts";

/** The oldest event that is kept, the next new event, the first event since a time, or a position. */
export type From = "beginning" | "end" | Exclude<Instant, string> | number;

export interface ReplayOptions extends CallOptions {
  /** Default: all partitions. There is no order between the events of different partitions. */
  readonly partition?: number | undefined;
  /** A position needs `partition`, unless the topic has only one. Default: `beginning`. */
  readonly from?: From | undefined;
  /** If false, the loop ends at the events that existed when it began. Default: true. */
  readonly follow?: boolean | undefined;
}

/** Throws INVALID unless `from` is valid. */
export function requireFrom(on: PrimitiveObject, from: unknown): void {
  if (from === "beginning" || from === "end") return;
  if (Number.isSafeInteger(from) && (from as number) >= 0) return;
  if (typeof from === "object" && from !== null) return void instantMs(on.object, "from", from);
  const remedy = 'Give "beginning", "end", a Date or a position.';
  throw on.invalidValue("from", from, remedy);
}

/**
 * Returns the position that `from` means in each partition of `state` that has a head. In the other
 * partitions it means 0. Only a `Date` costs round trips.
 */
export async function resolveFrom(
  on: PrimitiveObject,
  state: TopicState,
  from: Exclude<From, number>,
  options?: CallOptions,
): Promise<Map<number, number>> {
  const positions = new Map<number, number>();
  for (const [partition, head] of state.heads) {
    if (typeof from === "string") positions.set(partition, from === "end" ? head.next : head.first);
    else {
      const fromMs = instantMs(on.object, "from", from);
      positions.set(partition, await positionAt(on, partition, head, fromMs, options));
    }
  }
  return positions;
}

/** See `read` in `TopicHandle`. */
export async function* replay<Out>(
  on: PrimitiveObject,
  definition: Pick<TopicDefinition<unknown, Out>, "payload" | "partitions">,
  options: ReplayOptions,
): AsyncGenerator<TopicEvent<Out>, void> {
  requireCallOptions(on.object, options, { partition: true, from: true, follow: true });
  const { from = "beginning", follow = true, signal } = options;
  requireFrom(on, from);
  requirePartitionNumber(on, options.partition);
  if (typeof follow !== "boolean") throw on.invalidValue("follow", follow, "Give true or false.");
  const isAborted = (): boolean => signal?.aborted === true;
  const positions = await findStart(on, definition, options).catch((error: unknown) => {
    if (!isAborted()) throw error;
  });
  if (positions === undefined) return;
  // The position after the previous event of each partition.
  const expected = new Map(positions);
  const fetching = fetchEvents(on, { ...options, positions });
  for await (const { partition, events, from: start } of keepingAlive(on.layer, fetching)) {
    let next = Math.min(expected.get(partition) ?? 0, start);
    for (const stored of events) {
      if (isAborted()) return;
      const event = parseEvent(partition, stored, next);
      if (event === undefined) continue;
      next = event.position + 1;
      yield definition.payload === undefined
        ? (event as TopicEvent<Out>)
        : await applySchema(on, definition, event);
    }
    expected.set(partition, next);
  }
}

/** Checks the partition, and returns the position at which each partition starts. */
export async function findStart(
  on: PrimitiveObject,
  definition: Pick<TopicDefinition, "partitions">,
  options: ReplayOptions,
  known?: TopicState,
): Promise<Map<number, number>> {
  const { partition, from = "beginning", signal, timeoutMs } = options;
  const state = known ?? (await readState(on, options));
  const { settings } = state;
  const partitions = settings
    ? partitionsOf(on.object, definition, settings)
    : definition.partitions;
  if (partitions !== undefined) requirePartition(on.object, partition ?? 0, partitions);
  if (typeof from !== "number") return await resolveFrom(on, state, from, { signal, timeoutMs });
  if (partition !== undefined || (partitions ?? 1) === 1) return new Map([[partition ?? 0, from]]);
  throw on.invalid(
    `has ${partitions} partitions, and each has its own positions`,
    "Give partition together with the position.",
  );
}
