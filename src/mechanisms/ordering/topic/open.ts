/** Lets a worker create its topic, or wait for one that it cannot create. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { warn } from "../../kit/object/warn.ts";
import { waitForKey } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { type Settings, settingsKey, type TopicRef } from "./layout.ts";
import { partitionsOf, warnOfRetention, withDefinition } from "./policy.ts";
import { create } from "./procedures.ts";

/** Applies a definition unless the `stored` settings include it. Returns the number of partitions. */
export async function openTopic(
  on: PrimitiveObject,
  topic: TopicRef,
  stored: Settings | undefined,
  call?: CallOptions,
): Promise<number> {
  const isKnown = stored !== undefined && withDefinition(stored, topic) === stored;
  const settings = isKnown ? stored : await on.run(create, topic, call);
  warnOfRetention(on, topic, settings.retention);
  if (topic.slowMs !== undefined && topic.slowMs !== settings.slowMs)
    warnOfOtherPolicy(on, { slowMs: topic.slowMs }, { slowMs: settings.slowMs });
  return partitionsOf(on.object, topic, settings);
}

/** A worker often starts shortly before its publisher, which deserves no warning. */
const WARN_AFTER_MS = 30_000;

/**
 * Returns the topic's settings once they exist. Warns once if that takes long, because a worker with
 * a misspelled name would otherwise wait unnoticed.
 */
export async function waitForTopic(
  topic: PrimitiveObject,
  call: CallOptions,
): Promise<KeyValue | undefined> {
  const { clock, logger, standardError } = topic.layer;
  const cancel = clock.after(WARN_AFTER_MS, () => {
    const what = `a worker has waited ${WARN_AFTER_MS / 1_000} s for this topic to be created`;
    warn(topic, what, "check its name, or publish to it", logger ?? standardError);
  });
  try {
    return await waitForKey(topic, settingsKey(topic.prefix), call, (kv) => kv);
  } finally {
    cancel();
  }
}
