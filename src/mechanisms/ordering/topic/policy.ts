/**
 * What a definition may change in the stored policy of a topic. Many services share a topic, and none
 * of them is its worker. So every definition has the same rights, and they destroy nothing.
 *
 * Invariants:
 * - I1 A definition's retention applies only if it keeps every event that the stored one keeps.
 *   To replace a default that nobody has chosen, it only has to keep the stored events.
 * - I2 It applies only when it first appears, so that a restart does not undo `setPolicy`. So does `slowMs`.
 * - I3 A topic that is open has one partition, and has accepted no key. Further partitions
 *   therefore break no order.
 * - I4 The first stated number of partitions, or the first key, ends that state for good.
 */
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import {
  definitionId,
  Definitions,
  DEFINITIONS_MAX,
  warnOfOtherPolicy,
} from "../../kit/records/stored-policy.ts";
import { retentionOptionsOf } from "./definition.ts";
import {
  DEFAULT_RETENTION,
  headRecord,
  headsPrefix,
  type Retention,
  type Settings,
  settingsKey,
  settingsRecord,
  type TopicRef,
} from "./layout.ts";
import { shareOf } from "./trim.ts";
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
  const settings = withDefinition(stored, topic, tx);
  partitionsOf("topic", topic, settings);
  writeSettings(tx, topic.prefix, stored, settings);
  return settings;
}

const UNCHOSEN = { partitions: 1, isOpen: true, retention: DEFAULT_RETENTION, isDefault: true };

/**
 * Returns the settings after a call with `topic`. That is the object `stored` if nothing changes.
 * Without `tx`, it assumes that the topic has no events.
 */
export function withDefinition(stored: Settings | undefined, topic: TopicRef, tx?: Tx): Settings {
  const [{ prefix, partitions, retention, hasKey, slowMs }, now] = [topic, tx?.now ?? 0];
  // Only an open topic has all its events in its first head.
  const firstBytes = (): number | undefined => {
    const heads = headsPrefix(prefix);
    const [kv] = (stored && tx?.range(heads, prefixEnd(heads), { limit: 1 })) ?? [];
    return kv && headRecord.decode(kv).bytes;
  };
  let next: Settings = stored ?? UNCHOSEN;
  const id = retention && definitionId(retention);
  if (retention && id && !next.definitions?.some((each) => each.id === id)) {
    const definitions = new Definitions(next.definitions, now);
    definitions.arrive({ id });
    const age = { ageMs: retention.ageMs };
    if (keepsAllOf(retention, next.retention)) next = { ...next, retention, isPartial: undefined };
    else if (next.isDefault) {
      const [bytes, isLonger] = [firstBytes(), keepsAllOf(age, next.retention)];
      const share = shareOf({ retention, partitions: partitions ?? 1 });
      // An open topic has no keys, so `latestPerKey` removes none of its events.
      if (bytes === undefined || (next.isOpen && isLonger && bytes <= share))
        next = { ...next, retention };
      else if (isLonger) next = { ...next, retention: age, isPartial: true };
    }
    next = { ...next, isDefault: undefined, definitions: definitions.all };
  }
  const { statedSlowMs = [] } = next;
  if (slowMs !== undefined && !statedSlowMs.includes(slowMs))
    next = { ...next, slowMs, statedSlowMs: [...statedSlowMs, slowMs].slice(-DEFINITIONS_MAX) };
  if (next.isOpen && partitions !== undefined) {
    const fits = (firstBytes() ?? 0) <= shareOf({ ...next, partitions });
    next = { ...next, partitions: fits ? partitions : 1, isOpen: undefined };
  }
  return hasKey && now - (next.keyedAt ?? -Infinity) >= KEYED_MS ? { ...next, keyedAt: now } : next;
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
