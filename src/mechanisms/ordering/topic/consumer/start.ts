/** Starts a group at the beginning, the end or a time, and opens its partitions. */
import type { CallOptions } from "../../../../contract/keyspace.ts";
import { requireId } from "../../../kit/values/arguments.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import { instantMs } from "../../../kit/values/when.ts";
import { type TopicDefinition, topicRefOf } from "../definition.ts";
import { requirePartitionNumber } from "../events.ts";
import { readState, type TopicState } from "../fetch.ts";
import { resolveFrom } from "../replay.ts";
import { openTopic, waitForTopic } from "../open.ts";
import type { Standing } from "./owner-steps.ts";
import { type Fenced, groupKey } from "./positions.ts";
import { consume, operate } from "./procedures.ts";
import type { GroupStart, OwnerOptions } from "./api.ts";

/** A group of a topic, as one client uses it. */
export interface Subscription {
  readonly on: PrimitiveObject;
  readonly definition: Pick<TopicDefinition, "name" | "partitions" | "retention" | "slowMs">;
  readonly group: string;
  readonly from: GroupStart;
}

/** Checks the group's name and its start. Throws INVALID. */
export function subscriptionOf(
  on: PrimitiveObject,
  definition: Subscription["definition"],
  group: string,
  from: GroupStart = "beginning",
): Subscription {
  requireId(on, "group", group);
  requireStart(on, "from", from);
  return { on, definition, group, from };
}

export function requireStart(on: PrimitiveObject, name: string, given: unknown): void {
  if (given === "beginning" || given === "end") return;
  if (typeof given === "object" && given !== null) return void instantMs(on.object, name, given);
  throw on.invalidValue(name, given, 'Give "beginning", "end" or a Date.');
}

/** Throws INVALID unless `given` is the number of a partition. */
export function requirePartitionGiven(on: PrimitiveObject, given: unknown): void {
  if (given === undefined) throw on.invalid("partition is undefined", "Give its number, from 0.");
  requirePartitionNumber(on, given);
}

export function requirePosition(on: PrimitiveObject, given: unknown): void {
  if (Number.isSafeInteger(given) && (given as number) >= 0) return;
  throw on.invalidValue("position", given, "Give a whole number, 0 or more.");
}

export function requireOwner(on: PrimitiveObject, { partition, token }: OwnerOptions): void {
  requirePartitionGiven(on, partition);
  on.requireCount("token", token);
}

/** Returns the position that `from` means in each of `partitions`. */
export async function startsOf(
  on: PrimitiveObject,
  state: TopicState,
  partitions: number,
  from: GroupStart,
  call: CallOptions,
): Promise<number[]> {
  const positions = await resolveFrom(on, state, from, call);
  return Array.from({ length: partitions }, (_, partition) => positions.get(partition) ?? 0);
}

/**
 * Starts the group unless it exists, and returns the number of partitions. A definition that states
 * this number creates the topic. Any other waits for the topic, and then misses none of its events.
 */
export async function startSubscription(
  { on, definition, group, from }: Subscription,
  call: CallOptions,
): Promise<number> {
  const state = await readState(on, call);
  if (state.settings === undefined && definition.partitions === undefined) {
    await waitForTopic(on, call);
    const since = from === "end" ? "beginning" : from;
    return await startSubscription({ on, definition, group, from: since }, call);
  }
  const partitions = await openTopic(on, topicRefOf(definition), state.settings, call);
  const at = { prefix: on.prefix, group };
  if ((await on.read(groupKey(at), call)).kv !== undefined) return partitions;
  const starts = await startsOf(on, state, partitions, from, call);
  await on.step(operate, { do: "start", ...at, starts }, call);
  return partitions;
}

/** A connection's unfinished calls of `startSubscription`, by the key of their group. */
class Starting extends Map<string, Promise<unknown>> {}

/**
 * Like `startSubscription`, for the owners of many partitions, which share one call. Another owner's
 * signal may end that call, so the caller must check that the group exists.
 */
async function startOnce(subscription: Subscription, call: CallOptions): Promise<void> {
  const { on, group } = subscription;
  const calls = on.layer.state.of(Starting);
  const key = on.withNamespace(groupKey({ prefix: on.prefix, group }));
  const shared = calls.get(key);
  if (shared !== undefined) return void (await shared.catch(() => {}));
  const own = startSubscription(subscription, call).finally(() => calls.delete(key));
  calls.set(key, own);
  await own;
}

/** Opens a partition. Returns `reset` if its group has not started. */
export async function tryOpen(
  { on, group }: Subscription,
  { partition, token }: OwnerOptions,
  isWorker: boolean,
  call: CallOptions,
): Promise<Standing | Fenced> {
  const step = { prefix: on.prefix, group, partition, token, generation: 0, isWorker };
  const reply = await on.step(consume, { do: "open", ...step }, call);
  return reply === "not-found" ? "reset" : reply;
}

/** Opens a partition, and starts its group if it is new. */
export async function openPartition(
  subscription: Subscription,
  owner: OwnerOptions,
  isWorker: boolean,
  call: CallOptions,
): Promise<Standing | "stale-token"> {
  for (;;) {
    const reply = await tryOpen(subscription, owner, isWorker, call);
    if (reply !== "reset") return reply;
    await startOnce(subscription, call);
  }
}
