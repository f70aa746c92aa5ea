/**
 * The topic: an append-only log of events, ordered within each partition. Source: Kreps, Narkhede
 * and Rao, "Kafka: a Distributed Messaging System for Log Processing" (NetDB 2011).
 */
import { QuorateError } from "../../../base/errors.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { SqlTransaction } from "../../../contract/sql.ts";
import { deleteObject, type KeyRange, rangeOfPrefix } from "../../kit/object/delete-pages.ts";
import type { Name } from "../../kit/values/name.ts";
import { objectOf, type PrimitiveObject, type Refused } from "../../kit/object/object.ts";
import { type Deleted, deleteResult, notFound } from "../../kit/object/results.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { withRefusals } from "../../kit/object/sql-transaction.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { type ConsumerMethods, consumerMethods } from "./consumer/consumer.ts";
import { type GroupsExplanation, withGroups } from "./consumer/lag.ts";
import { LETTERS, REDRIVES } from "./consumer/letters.ts";
import { GROUPS } from "./consumer/positions.ts";
import { readForGroup } from "./consumer/read.ts";
import type { GroupReadOptions, ReadEvent } from "./consumer/api.ts";
import {
  TOPIC,
  type TopicDefinition,
  topicDefinitionOf,
  type TopicOptions,
  type TopicPolicy,
  type TopicPolicyChange,
  topicRefOf,
} from "./definition.ts";
import { type TopicEvent, typedEvents } from "./events.ts";
import { explainLog, type LogExplanation, policyOf } from "./explanation.ts";
import { readState } from "./fetch.ts";
import { COUNTS, producersPrefix, segmentKey, segmentsPrefix } from "./layout.ts";
import { type ListedEvent, listEvents, type ListEventsOptions } from "./pages.ts";
import { cancelUpkeep, create, DEADLINES_PER_CANCEL, setPolicy } from "./procedures.ts";
import {
  Producer,
  type Publishing,
  type EventToPublish,
  type TopicPublishOptions,
  type Staged,
  type TopicProducer,
} from "./producer.ts";
import { replay, type ReplayOptions } from "./replay.ts";

export interface TopicExplanation extends LogExplanation, GroupsExplanation {}

export interface InTransaction {
  /**
   * Your open PostgreSQL transaction. The events are appended if and only if it commits. They get
   * their positions shortly after the commit. On another backend, the call throws TX_ELSEWHERE.
   */
  readonly tx: SqlTransaction;
}

interface PublishingInTransaction<In> {
  publish(payload: In, options: TopicPublishOptions & InTransaction): Promise<Staged>;
  publishMany(
    events: readonly EventToPublish<In>[],
    options: CallOptions & InTransaction,
  ): Promise<Staged>;
}

/** `In` is the payload type that `publish` accepts. `Out` is the type that readers receive. */
export interface TopicHandle<In = unknown, Out = In> extends ConsumerMethods<Out> {
  readonly name: string;
  /**
   * Appends an event, and resolves when it is stored durably. The events of one connection keep the
   * order of the calls. A lost reply causes no duplicate. After an indefinite error, the event may
   * be stored. Throws INVALID for a payload that the schema refuses, and TOO_LARGE above 256 KiB.
   */
  readonly publish: PublishingInTransaction<In>["publish"] & Publishing<In>["publish"];
  /**
   * Appends events in order. Without `tx`, it is not atomic: after an indefinite error, only the
   * first events may be stored.
   */
  readonly publishMany: PublishingInTransaction<In>["publishMany"] & Publishing<In>["publishMany"];
  /**
   * Returns a producer that fences all earlier producers of this name. Once this call has returned,
   * none of their events is appended, even if it is already on its way. Cost: one round trip.
   */
  producer(name: string, options?: CallOptions): Promise<TopicProducer<In>>;
  /**
   * Yields the events of an owned partition from its group's stored position, until `signal` aborts.
   * Call `ack` or `transact` of an event to move that position. After a reset, the loop continues at
   * the new position. Throws STALE_TOKEN once it learns of a later owner.
   */
  read(options: GroupReadOptions): AsyncGenerator<ReadEvent<Out>, void>;
  /**
   * Yields events, and waits for new ones until `signal` aborts. It stores no position. After its
   * first read, it outlasts outages. Throws INVALID at an event that the schema refuses, and
   * CANCELLED if the topic is deleted.
   */
  read(options?: ReplayOptions): AsyncGenerator<TopicEvent<Out>, void>;
  /** Lists the events that exist. One that the schema refuses has `mismatch`. */
  events(options?: ListEventsOptions): AsyncGenerator<ListedEvent<Out>, void>;
  /**
   * Creates the topic from its definition, as the first `publish` would, and returns the policy in force.
   * It is safe to repeat. Throws INVALID if the topic has another number of partitions.
   */
  create(options?: CallOptions): Promise<{ readonly ok: true; readonly policy: TopicPolicy }>;
  /**
   * Changes the given parts of the stored policy. Only this call shortens a retention or turns on
   * `latestPerKey`, which deletes events. It works on a full store.
   */
  setPolicy(
    policy: TopicPolicyChange,
    options?: CallOptions,
  ): Promise<{ readonly ok: true } | Refused<"not-found">>;
  /** Deletes the topic with its events and stored positions. A new topic starts at position 0. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Describes the partitions, and the lag of each group. Cost: about four round trips. */
  explain(options?: CallOptions): Promise<TopicExplanation>;
  /** Yields the explanation, and then each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<TopicExplanation, void>;
}

/** Returns a handle for a topic, without I/O. Throws INVALID for an invalid name or option. */
export function topic<In, Out>(
  on: OnCommitment,
  definition: TopicDefinition<In, Out>,
): TopicHandle<In, Out>;
export function topic<In, Out = In>(
  on: OnCommitment,
  name: Name,
  options: TopicOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): TopicHandle<In, Out>;
export function topic<T = unknown>(
  on: OnCommitment,
  name: Name,
  options?: TopicOptions<JsonOf<T>>,
): TopicHandle<T, JsonOf<T>>;
export function topic(
  connection: OnCommitment,
  given: TopicDefinition | Name,
  topicOptions?: TopicOptions<unknown>,
): TopicHandle {
  const definition = topicDefinitionOf(given, topicOptions);
  const on = objectOf(connection, TOPIC, definition.name);
  const producer = new Producer(on, definition);
  const explain: TopicHandle["explain"] = async (options) => {
    requireCallOptions(on.object, options, {});
    const log = explainLog(on, definition, await readState(on, options));
    return await withRefusals(on, await withGroups(on, log, options), options);
  };
  const read = (options: ReplayOptions | GroupReadOptions = {}): AsyncGenerator<TopicEvent, void> =>
    isForGroup(options) ? readForGroup(on, definition, options) : replay(on, definition, options);
  return {
    name: on.name,
    publish: producer.publish.bind(producer) as TopicHandle["publish"],
    publishMany: producer.publishMany.bind(producer) as TopicHandle["publishMany"],
    producer: (name, options) => producer.open(name, options),
    read: read as TopicHandle["read"],
    ...consumerMethods(on, definition),
    events: (options) => typedEvents(definition, listEvents(on, options)),
    create: async (options) => {
      const settings = await on.run(create, topicRefOf(definition), options);
      return { ok: true, policy: policyOf(settings) };
    },
    setPolicy: async (policy, options) => {
      requireKnownOptions(on.object, policy ?? null, {
        retention: true,
        needsKey: true,
        slowMs: true,
      });
      const { retention: stated, needsKey: hasKey, slowMs } = policy;
      // JSON has no Infinity, so this is how `explain` and the protocol say "for ever".
      const isEmpty = stated?.constructor === Object && Object.keys(stated).length === 0;
      const retention = isEmpty ? { ageMs: Infinity } : stated;
      if (hasKey !== undefined && typeof hasKey !== "boolean")
        throw on.invalidValue("needsKey", hasKey, "Give true or false.");
      const args = { ...topicRefOf({ name: on.name, retention, slowMs }), hasKey };
      return (await on.run(setPolicy, args, options)) ? { ok: true } : notFound(on.object);
    },
    delete: (options) => deleteTopic(on, options),
    explain,
    watch: (options) => watchExplanation(on, options, () => explain(options)),
  };
}

function isForGroup(options: unknown): options is GroupReadOptions {
  const isObject = typeof options === "object" && options !== null;
  return isObject && ("token" in options || "group" in options);
}

/**
 * The settings, the heads and the last segment of each partition are deleted in one step. So
 * publishers see a whole topic or none, and the watch of each reader gets an event.
 */
async function deleteTopic(on: PrimitiveObject, options: CallOptions = {}): Promise<Deleted> {
  requireCallOptions(on.object, options, {});
  // A topic whose records cannot be read can still be deleted.
  const state = await readState(on, options).catch((error: unknown) => {
    if (!QuorateError.is(error, "LAYOUT")) throw error;
  });
  const prefix = on.withNamespace(on.prefix);
  const segments = [...(state?.heads ?? [])].map(([partition, { next }]) => ({
    key: segmentsPrefix(prefix, partition),
    end: segmentKey(prefix, partition, Math.max(0, next - 1)),
  }));
  const rangeOf = (part: string): KeyRange => rangeOfPrefix(on, on.key(part));
  const producers = rangeOfPrefix(on, producersPrefix(on.prefix));
  const bulk = [
    ...[COUNTS, LETTERS, REDRIVES].map(rangeOf),
    ...segments,
    producers,
    rangeOf(GROUPS),
  ];
  const existed = await deleteObject(on, bulk, options);
  const all = [...(state?.heads ?? [])].flatMap(([partition, { dueAt }]) =>
    dueAt === undefined ? [] : [[partition, dueAt] as const],
  );
  while (all.length > 0) {
    const args = { prefix: on.prefix, deadlines: all.splice(0, DEADLINES_PER_CANCEL) };
    // A deadline that remains does nothing, so an error here does not fail the deletion.
    await on.run(cancelUpkeep, args, options).catch(() => (all.length = 0));
  }
  return deleteResult(on.object, existed);
}
