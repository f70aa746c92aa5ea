/**
 * Runs the member loop on numbered partitions. It also records what each connection holds, so that
 * a reader of a topic can find its group from a partition and a token.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../../contract/layer.ts";
import { keyPart } from "../../kit/values/name.ts";
import { type Kind, PrimitiveObject } from "../../kit/object/object.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Work } from "../../kit/worker/worker.ts";
import { assignPartitions } from "./assignor.ts";
import { type GroupMemberOptions, startMember } from "./member.ts";
import { MEMBERS } from "./members.ts";
import { step } from "./procedures.ts";
import { untilOtherNumber } from "./topic-partitions.ts";
import type { Ownership, UnitSource } from "./unit-source.ts";

export const GROUP: Kind = {
  name: "group",
  itemName: "partition",
  requires: { consistency: "linearizable" },
};

/** A partition that this process owns until the callback ends. */
export interface OwnedPartition {
  /** From 0 to `partitions` - 1. */
  readonly partition: number;
  /** How many partitions the group has. */
  readonly partitions: number;
  /** Greater than the token of every earlier owner of this partition. */
  readonly token: FencingToken;
  /**
   * Aborts when the callback should end. After REVOKED and SHUTDOWN, the partition stays owned until
   * the callback has ended. After LOST and EXPIRED, another member may own it.
   */
  readonly signal: AbortSignal;
  /** The group's name, without its topic. */
  readonly group: string;
  /** Throws LOST, EXPIRED or CANCELLED (all definite) unless the partition is still owned. */
  readonly assertHeld: () => void;
}

/** Names a group and says how many partitions it has. */
export interface Partitioning {
  readonly group: string;
  readonly topic?: string | undefined;
  /** Runs before each join. */
  readonly count: (options: CallOptions) => Promise<number>;
  /** True if `count` returns the topic's number. The member then joins again when that changes. */
  readonly followsTopic?: boolean | undefined;
  readonly explainDelay?: UnitSource<OwnedPartition>["explainDelay"];
}

/**
 * Returns the object of a group. A topic's group is named `<topic>/<group>`. A `/` in `group` is
 * escaped, so that groups of different topics never share a name. It checks no guarantee.
 */
export function groupObject(on: OnCommitment, group: string, topic?: string): PrimitiveObject {
  return new PrimitiveObject(on, GROUP, topic === undefined ? group : `${topic}/${keyPart(group)}`);
}

interface Entry {
  readonly namespace: string;
  readonly topic: string | undefined;
  readonly owned: OwnedPartition;
}

/** The partitions that a connection owns, in all groups. */
class HeldPartitions extends Set<Entry> {}

/**
 * Returns the name of the group in which this connection owns a partition of `topic` with `token`.
 * Two groups can have the same token. `signal` then tells them apart, or the result is undefined.
 */
export function groupHolding(
  { state, prefix }: CommitmentLayer,
  topic: string,
  { partition, token, signal }: { partition: number; token: number; signal?: unknown },
): string | undefined {
  const found = [...state.of(HeldPartitions)]
    .filter((entry) => entry.namespace === prefix && entry.topic === topic)
    .map(({ owned }) => owned)
    .filter((owned) => owned.partition === partition && owned.token === token);
  return (found.length === 1 ? found[0] : found.find((owned) => owned.signal === signal))?.group;
}

/** Starts a member that calls `callback` for each partition that it owns. See `Ownership.overdue`. */
export function workPartitions(
  on: OnCommitment,
  { group, topic, count, followsTopic, explainDelay }: Partitioning,
  callback: (owned: OwnedPartition, overdue: Ownership["overdue"]) => unknown,
  options: GroupMemberOptions<OwnedPartition>,
): Work {
  const object = groupObject(on, group, topic);
  const namespace = object.layer.prefix;
  const held = object.layer.state.of(HeldPartitions);
  const overdueOf = new WeakMap<OwnedPartition, AbortSignal>();
  let partitions = 0;
  const source: UnitSource<OwnedPartition> = {
    unitName: "partition",
    follows: MEMBERS,
    prepare: async (call) => ({ partitions: (partitions = await count(call)) }),
    untilOutdated:
      followsTopic === true && topic !== undefined
        ? (signal) => untilOtherNumber(on, topic, partitions, signal)
        : undefined,
    step: (args, call) => object.run(step, args, call),
    plannerOf: () => assignPartitions,
    explainDelay,
    argumentOf: ({ unit, token, signal, overdue, assertHeld }) => {
      const owned = { partition: Number(unit), partitions, token, signal, group, assertHeld };
      overdueOf.set(owned, overdue);
      return owned;
    },
  };
  const run = async (owned: OwnedPartition): Promise<unknown> => {
    const entry = { namespace, topic, owned };
    held.add(entry);
    try {
      return await callback(owned, overdueOf.get(owned) ?? owned.signal);
    } finally {
      held.delete(entry);
    }
  };
  return startMember(object, source, run, options);
}
