/**
 * Topic definitions. A definition is a plain value that producers and consumers share. It has no
 * connection and no handler.
 */
import { fail } from "../../../base/errors.ts";
import {
  formatValue,
  requireKnownOptions,
  type OptionNames,
} from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import {
  isDuration,
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
} from "../../../contract/retry-options.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import { type Name, nameText, prefixOf } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { requireSlowMs } from "../../kit/methods/slowness.ts";
import { PARTITIONS_MAX, type Retention, type TopicRef } from "./layout.ts";

export const TOPIC: Kind & { readonly name: "topic"; readonly keyPrefix: string } = {
  name: "topic",
  keyPrefix: "t",
  itemName: "event",
  isStaged: true,
  requires: { consistency: "linearizable" },
};

/** Which events a topic keeps. Readers have no influence on it. */
export type RetentionOptions =
  | {
      /** Removes events that are older. `Infinity` keeps them for ever. */
      readonly ageMs?: number | undefined;
      /** Removes the oldest events above this size. Each partition has an equal share of it. */
      readonly sizeBytes?: number | undefined;
      readonly latestPerKey?: undefined;
    }
  | {
      /** Removes an event once a later one has its key. The payload `null` deletes the key. */
      readonly latestPerKey: true;
      /** How long the event that deletes a key is kept for readers. Default: 1 day. */
      readonly keepDeletedMs?: number | undefined;
    };

/** The stored policy of a topic. */
export interface TopicPolicy {
  /** Absent while nobody has chosen it. The topic then has one partition. */
  readonly partitions?: number | undefined;
  /** `explain` shows an empty one if the topic keeps its events for ever. */
  readonly retention: RetentionOptions;
  /** Whether a caller without a definition must give each event a key. */
  readonly key: boolean;
  /** Absent while the default applies. */
  readonly slowMs?: number | undefined;
}

export interface TopicPolicyChange {
  /** Which events the topic keeps. An empty one keeps all. Default: as before. */
  readonly retention?: RetentionOptions | undefined;
  /** Whether a caller without a definition must give each event a key. Default: as before. */
  readonly needsKey?: boolean | undefined;
  /** A group with an older unhandled event is in trouble. Default: as before. */
  readonly slowMs?: number | undefined;
}

/** `T` is the payload type that readers receive. */
export interface TopicOptions<T> {
  /**
   * The number of partitions, from 1 to 1,024. Once it is stored, it cannot change. Default: the
   * stored number, or 1 until a definition states one or publishes a key.
   */
  readonly partitions?: number | undefined;
  /** Returns the key of an event. Events with the same key go to one partition, and keep their order. */
  readonly key?: ((payload: T) => string | number) | undefined;
  /**
   * A definition can only lengthen the stored retention. Use `setPolicy` for any other change.
   * Default: the stored retention, or 7 days for a new topic.
   */
  readonly retention?: RetentionOptions | undefined;
  /**
   * How `work` retries a handler that throws. Default: 5 attempts, with a delay that doubles from
   * `minMs` (1,000) up to `maxMs` (60,000). Unless you give `attempts`, an event that then stops its
   * partition is still retried.
   */
  readonly retry?: RetryOptions | undefined;
  /** The timeout of one attempt of a handler in `work`. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /**
   * What `work` does with an event whose attempts have all failed: stop its partition, or store the
   * event as a dead letter and continue. Default: `stop`.
   */
  readonly onFailure?: "stop" | "dead-letter" | undefined;
  /**
   * How long a payload that the worker's schema refuses holds its partition in `work`, or a windows
   * job, so that a deployment can bring a worker that accepts it. Then it fails. Default: 1 hour.
   */
  readonly schemaWaitMs?: number | undefined;
  /**
   * If a group or a windows job has an older unhandled event, `explain` reports trouble. A value
   * applies when a definition first states it. Default: the stored value, or 15 minutes.
   */
  readonly slowMs?: number | undefined;
}

/** `In` is the payload type that `publish` accepts. `Out` is the type that readers receive. */
export interface TopicDefinition<In = unknown, Out = In> extends TopicOptions<Out> {
  readonly kind: "topic";
  readonly name: string;
  /** The payload schema, from any library that implements Standard Schema. */
  readonly payload?: StandardSchema<In, Out> | undefined;
}

export const RETRY = { attempts: 5, minMs: 1_000, maxMs: 60_000 } as const;
const KEEP_DELETED_MS = 86_400_000;

const NAMES: OptionNames<TopicOptions<never> & { readonly payload: unknown }> = {
  payload: true,
  partitions: true,
  key: true,
  retention: true,
  retry: true,
  timeoutMs: true,
  onFailure: true,
  schemaWaitMs: true,
  slowMs: true,
};

/** Defines a topic. Throws INVALID for an invalid name or option. */
export function defineTopic<In, Out = In>(
  name: Name,
  options: TopicOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): TopicDefinition<In, Out>;
export function defineTopic<T = unknown>(
  name: Name,
  options?: TopicOptions<JsonOf<T>>,
): TopicDefinition<T, JsonOf<T>>;
export function defineTopic(name: Name, options: TopicOptions<never> = {}): object {
  const definition = { ...options, kind: "topic", name: nameText(name, "topic") } as const;
  const object = `topic ${definition.name}`;
  requireKnownOptions(object, options, NAMES);
  const { partitions = 1, key, onFailure = "stop", schemaWaitMs = 0 } = definition;
  if (!(Number.isInteger(partitions) && partitions >= 1 && partitions <= PARTITIONS_MAX))
    throw invalid(object, "partitions", partitions, "Give a whole number from 1 to 1,024.");
  if (key !== undefined && typeof key !== "function")
    throw invalid(object, "key", key, "Give a function, such as (payload) => payload.userId.");
  if (!["stop", "dead-letter"].includes(onFailure))
    throw invalid(object, "onFailure", onFailure, 'Use "stop" or "dead-letter".');
  if (!isDuration(schemaWaitMs))
    throw invalid(object, "schemaWaitMs", schemaWaitMs, "Give milliseconds, 0 or more.");
  parseRetry(object, RETRY, definition.retry);
  requireHandlerTimeout(object, definition.timeoutMs);
  topicRefOf(definition);
  return definition;
}

/** The definitions that stand for a name without options. */
const NAME_ONLY = new WeakSet<object>();

/** Returns `given` if it is a definition. Otherwise defines a topic with that name and `options`. */
export function topicDefinitionOf(
  given: Pick<TopicDefinition, "kind" | "name"> | Name,
  options?: TopicOptions<unknown>,
): TopicDefinition {
  if (isDefinition("topic", given, options)) return given as TopicDefinition;
  const definition = defineTopic(given as Name, options);
  if (options === undefined) NAME_ONLY.add(definition);
  return definition;
}

/** Returns what a procedure needs to know of a definition. */
export function topicRefOf(
  definition: Pick<TopicDefinition, "name" | "partitions" | "retention" | "slowMs"> & {
    readonly key?: unknown;
  },
): TopicRef {
  const { name, partitions, retention, key, slowMs } = definition;
  requireSlowMs(`topic ${name}`, slowMs);
  return {
    prefix: prefixOf(TOPIC.keyPrefix, name),
    partitions,
    retention: retention === undefined ? undefined : parseRetention(`topic ${name}`, retention),
    hasKey: NAME_ONLY.has(definition) ? undefined : key !== undefined,
    slowMs,
  };
}

/** Returns a retention in the words of the option. It is empty if it keeps every event. */
export function retentionOptionsOf({
  ageMs,
  sizeBytes,
  keepDeletedMs,
}: Retention): RetentionOptions {
  if (keepDeletedMs !== undefined) return { latestPerKey: true, keepDeletedMs };
  return { ...(ageMs !== undefined && { ageMs }), ...(sizeBytes !== undefined && { sizeBytes }) };
}

/** Throws INVALID for an invalid retention. */
export function parseRetention(object: string, given: RetentionOptions): Retention {
  if (given?.latestPerKey === true) {
    requireKnownOptions(`${object}, retention`, given, { latestPerKey: 0, keepDeletedMs: 0 });
    const { keepDeletedMs = KEEP_DELETED_MS } = given;
    if (isDuration(keepDeletedMs)) return { keepDeletedMs };
    throw invalid(object, "keepDeletedMs", keepDeletedMs, "Give milliseconds, up to 100 years.");
  }
  requireKnownOptions(`${object}, retention`, given, { ageMs: 0, sizeBytes: 0, latestPerKey: 0 });
  const { ageMs, sizeBytes, latestPerKey } = given;
  if (latestPerKey !== undefined)
    throw invalid(object, "latestPerKey", latestPerKey, "Give true, or leave it out.");
  if (ageMs === undefined && sizeBytes === undefined)
    throw invalid(object, "ageMs", ageMs, "Give retention an ageMs, sizeBytes or latestPerKey.");
  if (ageMs !== undefined && ageMs !== Infinity && !(isDuration(ageMs) && ageMs > 0))
    throw invalid(object, "ageMs", ageMs, "Give milliseconds above 0, or Infinity.");
  if (sizeBytes !== undefined && !(Number.isSafeInteger(sizeBytes) && sizeBytes > 0))
    throw invalid(object, "sizeBytes", sizeBytes, "Give a positive whole number.");
  return { ageMs: ageMs === Infinity ? undefined : ageMs, sizeBytes };
}

function invalid(object: string, name: string, given: unknown, remedy: string): Error {
  return fail("INVALID", { object, what: `${name} is ${formatValue(given)}`, remedy });
}
