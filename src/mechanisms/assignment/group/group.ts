/**
 * The group: its members share numbered partitions, and each partition has at most one owner.
 *
 * Each member has one record, which lists what it holds (`members.ts`). Every member computes the
 * same target from these records (`assignor.ts`), and moves towards it in atomic steps (`step.ts`).
 * A partition moves only after its owner has released it or lost its session. The other partitions
 * are not interrupted.
 *
 * No session can stop a paused owner from writing late. Pass `token` to the resource, and have the
 * resource reject lower tokens.
 *
 * Source: Kafka's consumer group protocol (KIP-848), without its coordinator.
 */
import { requireCallback } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import type { Name } from "../../kit/values/name.ts";
import { requireGuarantee } from "../../kit/object/object.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import type { Work } from "../../kit/worker/worker.ts";
import { defineGroup, type GroupDefinition, type GroupOptions, topicNameOf } from "./definition.ts";
import { explainGroup, type GroupExplanation } from "./explanation.ts";
import { groupLeases, type GroupLeases } from "./lease.ts";
import type { GroupMemberOptions } from "./member.ts";
import { GROUP, groupObject, type OwnedPartition, workPartitions } from "./partitions.ts";
import { survey } from "./procedures.ts";
import { topicPartitions } from "./topic-partitions.ts";

export interface GroupHandle extends GroupLeases {
  readonly name: string;
  /**
   * Joins the group, and calls `callback` once for each partition that this member gets. The callback
   * should run until its `signal` aborts. When it ends, the partition is released.
   *
   * If it throws or returns before that, it is called again with a new token, after a pause that
   * grows to 10 s. After a lost session, the member joins again by itself.
   *
   * Throws INVALID. Cost: one watch; a move takes two flushes of the old owner and one of the new.
   */
  work(
    callback: (owned: OwnedPartition) => unknown,
    options?: GroupMemberOptions<OwnedPartition>,
  ): Work;
  /** Returns the members, and each partition's owner and token. Cost: one round trip. */
  explain(options?: CallOptions): Promise<GroupExplanation>;
  /** Yields the explanation, and then a new one at most once a second if it has changed. */
  watch(options?: CallOptions): AsyncGenerator<GroupExplanation, void>;
}

/** Returns a handle for a group, without I/O. Throws INVALID for an invalid name or option. */
export function group(
  on: OnCommitment,
  given: GroupDefinition | Name,
  options?: GroupOptions,
): GroupHandle {
  const definition = isDefinition("group", given, options)
    ? (given as GroupDefinition)
    : defineGroup(given as Name, options);
  const { name, partitions } = definition;
  const topic = topicNameOf(definition);
  const object = groupObject(on, name, topic);
  requireGuarantee(object.layer, GROUP.requires, object.object);
  const requirePartitions = (): number => {
    if (partitions !== undefined) return partitions;
    throw object.invalid("has no partitions to share", "Give the option partitions or topic.");
  };
  const counting = (mayWait: boolean) => async (call: CallOptions) =>
    definition.topic === undefined
      ? requirePartitions()
      : await topicPartitions(on, definition.topic, { ...call, mayWait });
  const explain: GroupHandle["explain"] = async (call) =>
    explainGroup(object, await object.run(survey, { prefix: object.prefix }, call));
  return {
    name: object.name,
    work: (callback, given = {}) => {
      requireCallback(object.object, callback);
      if (topic === undefined) requirePartitions();
      const partitioning = { group: name, topic, count: counting(true), followsTopic: true };
      return workPartitions(on, partitioning, (owned) => callback(owned), given);
    },
    ...groupLeases(object, counting(false)),
    explain,
    watch: (call) => watchExplanation(object, call, () => explain(call)),
  };
}
