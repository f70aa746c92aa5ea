/** Reads one partition from a group's stored position: as a loop, or one page for each call. */
import { fail, type QuorateError } from "../../../../base/errors.ts";
import { onAbort } from "../../../../base/ports/on-abort.ts";
import { requireCallOptions, requireKnownOptions } from "../../../../contract/call-options.ts";
import type { CallOptions } from "../../../../contract/keyspace.ts";
import { groupHolding } from "../../../assignment/group/partitions.ts";
import { requireId } from "../../../kit/values/arguments.ts";
import { CallTime } from "../../../kit/object/call-time.ts";
import { keepingAlive, type WaitOptions } from "../../../kit/object/follow.ts";
import {
  finishBeforeClose,
  type PrimitiveObject,
  type Refused,
} from "../../../kit/object/object.ts";
import { type Accepted, notFound } from "../../../kit/object/results.ts";
import * as is from "../../../kit/records/schema.ts";
import type { TopicDefinition } from "../definition.ts";
import { applySchema, parseEvent, type TopicEvent } from "../events.ts";
import { type Fetched, fetchOrWait } from "../fetch.ts";
import { settingsKey } from "../layout.ts";
import { Cursor, followGroup } from "./cursor.ts";
import { consume } from "./procedures.ts";
import { Span } from "./span.ts";
import {
  openPartition,
  tryOpen,
  requireOwner,
  requirePosition,
  type Subscription,
  subscriptionOf,
} from "./start.ts";
import { fenceRefusal } from "./transaction.ts";
import type { FenceRefusal, GroupReadOptions, OwnerOptions, ReadEvent } from "./api.ts";

const READ_OPTIONS = { partition: 0, token: 0, group: 0, from: 0, signal: 0 };
/** `read` ignores these, so that it accepts the argument of a group's callback as it is. */
const OWNED_FIELDS = { partitions: 0, assertHeld: 0 };
export const CONSUME_LIMIT_MAX = 1_000;
/** A page ends after this many characters of payloads. */
const PAGE_LENGTH = 262_144;

/** See `read` in `TopicHandle`. */
export async function* readForGroup<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  options: GroupReadOptions,
): AsyncGenerator<ReadEvent<T>, void> {
  requireKnownOptions(on.object, options, { ...READ_OPTIONS, ...OWNED_FIELDS });
  requireCallOptions(on.object, { signal: options.signal }, {});
  requireOwner(on, options);
  if (options.signal?.aborted === true) return;
  const { group = groupHolding(on.layer, on.name, options) } = options;
  if (group === undefined)
    throw on.invalid(
      `no group of this connection owns partition ${options.partition} with this token`,
      "Give the option group.",
    );
  const subscription = subscriptionOf(on, definition, group, options.from);
  yield* keepingAlive(on.layer, readEvents(subscription, definition, options));
}

async function* readEvents<T>(
  subscription: Subscription,
  definition: TopicDefinition<unknown, T>,
  options: GroupReadOptions,
): AsyncGenerator<ReadEvent<T>, void> {
  const [{ on }, { partition, signal }] = [subscription, options];
  const cursor = new Cursor(subscription, options);
  const following = new AbortController();
  const stops = [signal, on.layer.closing].map((each) => onAbort(each, () => cursor.wake()));
  const isAborted = (): boolean => signal?.aborted === true;
  void followGroup(subscription, following.signal, (version) => cursor.notice(version));
  try {
    while (!isAborted()) {
      if (on.layer.closing.aborted) throw on.layer.closing.reason;
      if (cursor.isFenced) throw staleToken(on, partition);
      const [stored] = cursor.needsOpen ? [] : cursor.peek(1);
      if (cursor.needsOpen) await cursor.open(false, signal);
      else if (stored === undefined) await cursor.wait();
      else if (cursor.hasGapBefore(stored)) await cursor.reportGap(stored, signal);
      else {
        const parsed = parseEvent(partition, stored, cursor.next);
        const { fence } = cursor;
        cursor.next = stored.position + 1;
        if (parsed === undefined) continue;
        const ack: ReadEvent["ack"] = async (call) => {
          const step = { do: "commit", ...fence, position: stored.position + 1 } as const;
          const reply = await finishBeforeClose(on, on.urgent.step(consume, step, call));
          if (typeof reply !== "string") return { ok: true, duplicate: reply.isDuplicate };
          cursor.refused(reply, fence);
          return fenceRefusal(reply === "stale-token" ? reply : "reset");
        };
        const transact = new Span(on, cursor, stored.position).transactFor(parsed);
        yield { ...(await applySchema(on, definition, parsed)), token: fence.token, ack, transact };
      }
    }
  } catch (error) {
    if (!isAborted()) throw error;
  } finally {
    following.abort();
    cursor.close();
    for (const stop of stops) stop();
  }
}

function staleToken({ object }: PrimitiveObject, partition: number): QuorateError {
  const what = `partition ${partition} was opened by a later owner`;
  return fail("STALE_TOKEN", { object, what, remedy: "Stop reading this partition." });
}

export interface ConsumeOptions extends OwnerOptions, WaitOptions {
  /** The maximum number of events, up to 1,000. Default: 100. */
  readonly limit?: number | undefined;
}

export type Consumed<T = unknown> =
  | {
      readonly ok: true;
      /** Pass it to `ack`. It changes when the group is reset, or the store may have lost writes. */
      readonly generation: number;
      /** Empty if `waitMs` has passed. */
      readonly events: readonly TopicEvent<T>[];
    }
  | Refused<"stale-token" | "not-found">;

export interface AckOptions extends Omit<OwnerOptions, "from">, CallOptions {
  /** The `generation` that `consume` has returned. */
  readonly generation: number;
  /** The position of the last event that is done. */
  readonly position: number;
}

/** See `consume` in `ConsumerMethods`. */
export async function consumePage<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  group: string,
  options: ConsumeOptions,
): Promise<Consumed<T>> {
  const names = { partition: true, token: true, from: true, limit: true, waitMs: true };
  requireCallOptions(on.object, options, names);
  requireOwner(on, options);
  const { partition, token, limit = 100, signal, timeoutMs } = options;
  if (is.integerBetween(1, CONSUME_LIMIT_MAX).read(limit) === undefined)
    throw on.invalidValue("limit", limit, "Give a whole number from 1 to 1,000.");
  const subscription = subscriptionOf(on, definition, group, options.from);
  const time = new CallTime(on.layer.clock, options, Infinity);
  const call = { signal, timeoutMs };
  let standing = await tryOpen(subscription, options, false, call);
  if (standing === "reset") {
    // `openPartition` would wait for the topic without a limit.
    const { kv } = await on.read(settingsKey(on.prefix), call);
    if (kv === undefined && definition.partitions === undefined) return notFound(on.object);
    standing = await openPartition(subscription, options, false, call);
  }
  if (standing === "stale-token") return { ...fenceRefusal(standing), reason: standing };
  const { generation, position: from } = standing;
  const positions = new Map([[partition, from]]);
  let events: TopicEvent<T>[] = [];
  for await (const fetched of fetchOrWait(
    on,
    { partition, positions, wanted: limit, ...call },
    time,
  )) {
    events = await pageOf(on, definition, { ...fetched, from }, limit);
    if (events.length > 0) break;
  }
  const until = events[0]?.position ?? from;
  if (until > from && standing.opened?.isCompacted === false) {
    const fence = { prefix: on.prefix, group, partition, token, generation };
    await on.step(consume, { do: "miss", ...fence, position: 0, from, until }, { signal });
  }
  return { ok: true, generation: generation + (standing.opened?.epoch ?? 0), events };
}

/**
 * Parses the start of `stored`. The page ends before an event that the schema refuses, so that the
 * events before it can be handled. If that event is the first, this throws INVALID.
 */
async function pageOf<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  { partition, from, events: stored }: Fetched,
  limit: number,
): Promise<TopicEvent<T>[]> {
  const events: TopicEvent<T>[] = [];
  let length = 0;
  for (const each of stored) {
    if (events.length === limit || length > PAGE_LENGTH) break;
    const parsed = parseEvent(partition, each, (events.at(-1)?.position ?? from - 1) + 1);
    if (parsed === undefined) continue;
    try {
      events.push(await applySchema(on, definition, parsed));
    } catch (error) {
      if (events.length === 0) throw error;
      break;
    }
    length += each.payloadJson.length;
  }
  return events;
}

/** See `ack` in `ConsumerMethods`. */
export async function ackPosition(
  on: PrimitiveObject,
  group: string,
  options: AckOptions,
): Promise<Accepted | FenceRefusal | Refused<"not-found">> {
  const names = { partition: true, token: true, generation: true, position: true };
  requireCallOptions(on.object, options, names);
  requireId(on, "group", group);
  requireOwner(on, options);
  const { partition, token, generation, position, signal, timeoutMs } = options;
  on.requireCount("generation", generation);
  requirePosition(on, position);
  const fence = { prefix: on.prefix, group, partition, token, generation };
  const step = { do: "ack", ...fence, position: position + 1 } as const;
  const reply = await on.urgent.step(consume, step, { signal, timeoutMs });
  if (reply === "not-found") return notFound(`event ${position} in partition ${partition}`);
  return typeof reply === "string"
    ? fenceRefusal(reply)
    : { ok: true, duplicate: reply.isDuplicate };
}
