/** Finds the number of partitions of a group's topic. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { follow } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { relatedObject } from "../../kit/object/object.ts";
import { TOPIC, topicDefinitionOf, topicRefOf } from "../../ordering/topic/definition.ts";
import { settingsKey, settingsRecord } from "../../ordering/topic/layout.ts";
import { openTopic, waitForTopic } from "../../ordering/topic/open.ts";
import type { GroupOptions } from "./definition.ts";

/**
 * Returns the topic's stored number of partitions. If there is no such topic, a definition creates
 * it. A name does not say how, so the call then waits for the topic if it `mayWait`, and otherwise
 * throws INVALID.
 */
export async function topicPartitions(
  on: OnCommitment,
  given: GroupOptions["topic"] & {},
  { mayWait, ...call }: CallOptions & { readonly mayWait: boolean },
): Promise<number> {
  const definition = topicDefinitionOf(given as Name);
  const topic = relatedObject(on.commitment, TOPIC, definition.name);
  let { kv } = await topic.read(settingsKey(topic.prefix), call);
  if (kv === undefined && definition !== given) {
    if (!mayWait)
      throw topic.invalid("does not exist", "Publish to it first, or give its definition.");
    kv = await waitForTopic(topic, call);
  }
  return await openTopic(topic, topicRefOf(definition), kv && settingsRecord.decode(kv), call);
}

/** Resolves when the topic has another number of partitions, or `signal` aborts. */
export async function untilOtherNumber(
  on: OnCommitment,
  name: string,
  partitions: number,
  signal: AbortSignal,
): Promise<void> {
  const topic = relatedObject(on.commitment, TOPIC, name);
  for await (const { kv } of follow(topic, settingsKey(topic.prefix), { signal }))
    if (kv !== undefined && settingsRecord.decode(kv).partitions !== partitions) return;
}
