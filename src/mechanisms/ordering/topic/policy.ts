/**
 * What a definition may change in the stored policy of a topic. Many services share a topic, and none
 * of them is its worker. So every definition has the same rights, and they destroy nothing.
 *
 * Invariants:
 * - I1 A definition's retention applies only if it keeps every event that the stored one keeps.
 * - I2 It applies only when it first appears, so that a restart does not undo `setPolicy`.
 * - I3 A topic that is open has one partition, and has accepted no key. Further partitions
 *   therefore break no order.
 * - I4 The first stated number of partitions, or the first key, ends that state for good.
 */
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { definitionId, Definitions, warnOfOtherPolicy } from "../../kit/stored-policy.ts";
import { retentionOptionsOf } from "./definition.ts";
import {
  DEFAULT_RETENTION,
  type Retention,
  type Settings,
  settingsKey,
  settingsRecord,
  type TopicRef,
} from "./layout.ts";
import { reviewLater } from "./upkeep.ts";

/** The use of a definition with `key` is stored this often, and counts for twice as long. */
export const KEYED_MS = 30_000;

/** Returns undefined if the topic does not exist. */
export function readSettings(tx: Tx, prefix: string): Settings | undefined {
  const kv = tx.get(settingsKey(prefix));
  return kv && settingsRecord.decode(kv);
}

/** Stores `settings`, unless they are the object `stored`. */
export function writeSettings(
  tx: Tx,
  prefix: string,
  stored: Settings | undefined,
  settings: Settings,
): void {
  if (settings === stored) return;
  tx.put(settingsKey(prefix), settingsRecord.encode(settings));
  // The number of partitions decides each one's share of `sizeBytes`.
  const { retention, partitions } = stored ?? settings;
  if (retention !== settings.retention || partitions !== settings.partitions)
    reviewLater(tx, prefix);
}

/** Creates the topic if it does not exist, and applies the definition. Throws as `partitionsOf`. */
export function ensureTopic(tx: Tx, topic: TopicRef): Settings {
  const stored = readSettings(tx, topic.prefix);
  if (stored !== undefined) partitionsOf("topic", topic, stored);
  const settings = withDefinition(stored, topic, tx.now);
  writeSettings(tx, topic.prefix, stored, settings);
  return settings;
}

/** Returns the settings after a call with `topic`. That is the object `stored` if nothing changes. */
export function withDefinition(stored: Settings | undefined, topic: TopicRef, now = 0): Settings {
  const { partitions, retention, hasKey } = topic;
  let next = stored ?? { partitions: 1, isOpen: true, retention: retention ?? DEFAULT_RETENTION };
  if (next.isOpen && partitions !== undefined) next = { ...next, partitions, isOpen: undefined };
  if (hasKey && now - (next.keyedAt ?? -Infinity) >= KEYED_MS) next = { ...next, keyedAt: now };
  if (retention === undefined || isSameRetention(retention, next.retention)) return next;
  const [id, definitions] = [definitionId(retention), new Definitions(next.definitions, now)];
  if (definitions.find(id) !== undefined) return next;
  definitions.arrive({ id });
  const kept = keepsAllOf(retention, next.retention) ? retention : next.retention;
  return withRetention({ ...next, definitions: definitions.all }, kept);
}

/** Replaces the retention, and remembers that the former one has appeared. */
export function withRetention(settings: Settings, retention: Retention): Settings {
  const definitions = new Definitions(settings.definitions, 0);
  definitions.arrive({ id: definitionId(settings.retention) });
  return { ...settings, retention, definitions: definitions.all };
}

/** Returns the number of partitions for a caller. Throws INVALID if it states one that cannot apply. */
export function partitionsOf(
  object: string,
  { partitions: stated }: Pick<TopicRef, "partitions">,
  { partitions, isOpen }: Settings,
): number {
  if (stated === undefined || stated === partitions || isOpen) return stated ?? partitions;
  throw fail("INVALID", {
    object,
    what: `was given partitions: ${stated}, but was created with ${partitions}`,
    remedy: `Give partitions: ${partitions}. To change the number, publish to a new topic.`,
  });
}

/** Warns once if the caller has stated another retention than the one in force. */
export function warnOfRetention(on: PrimitiveObject, topic: TopicRef, inForce: Retention): void {
  if (topic.retention === undefined || isSameRetention(topic.retention, inForce)) return;
  const shown = (each: Retention): object => ({ retention: retentionOptionsOf(each) });
  warnOfOtherPolicy(on, shown(topic.retention), shown(inForce));
}

function keepsAllOf(a: Retention, b: Retention): boolean {
  const limits = ["ageMs", "sizeBytes", "keepDeletedMs"] as const;
  return limits.every((limit) => (a[limit] ?? Infinity) >= (b[limit] ?? Infinity));
}

function isSameRetention(a: Retention, b: Retention): boolean {
  return keepsAllOf(a, b) && keepsAllOf(b, a);
}
