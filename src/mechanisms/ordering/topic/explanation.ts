/** Describes a topic for `explain` and `watch`. */
import { dateOf } from "../../kit/values/date-of.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  joinFacts,
} from "../../kit/methods/explanation.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import {
  retentionOptionsOf,
  topicRefOf,
  type TopicDefinition,
  type TopicPolicy,
} from "./definition.ts";
import type { TopicState } from "./fetch.ts";
import { EMPTY_HEAD, type Retention, type Settings } from "./layout.ts";
import { withDefinition } from "./policy.ts";

export interface PartitionInfo {
  readonly partition: number;
  /** Retention by age or size has removed all events before this position. */
  readonly first: number;
  /** The position of the next event. */
  readonly next: number;
  /** The size of its events as stored. */
  readonly bytes: number;
  readonly lastPublishedAt?: Date | undefined;
}

export interface LogExplanation extends Explanation<"topic"> {
  /** The number of events that were ever published. */
  readonly published: number;
  readonly bytes: number;
  readonly policy: TopicPolicy;
  readonly partitions: readonly PartitionInfo[];
}

/** A topic that does not exist is shown as the definition would create it. */
export function explainLog(
  on: PrimitiveObject,
  definition: TopicDefinition,
  { settings, heads }: TopicState,
): LogExplanation {
  const stated = settings ?? withDefinition(undefined, topicRefOf(definition));
  const { retention } = stated;
  const partitions = Array.from({ length: stated.partitions }, (_, partition) => {
    const { first, next, bytes, lastMs } = heads.get(partition) ?? EMPTY_HEAD;
    return { partition, first, next, bytes, ...(next > 0 && { lastPublishedAt: dateOf(lastMs) }) };
  });
  const published = partitions.reduce((sum, { next }) => sum + next, 0);
  const bytes = partitions.reduce((sum, each) => sum + each.bytes, 0);
  const summary = joinFacts(
    `${published} published`,
    partitions.length > 1 && `${partitions.length} partitions`,
    `${formatBytes(bytes)} stored`,
    describeRetention(retention),
  );
  const partial =
    "its definition's retention could delete earlier events: confirm it with setPolicy";
  return {
    ...explanationOf("topic", on, summary, stated.isPartial ? partial : ""),
    published,
    bytes,
    policy: policyOf(stated),
    partitions,
  };
}

export function policyOf({
  partitions,
  isOpen,
  retention,
  keyedAt,
  slowMs,
}: Settings): TopicPolicy {
  const key = keyedAt !== undefined;
  return {
    ...(!isOpen && { partitions }),
    retention: retentionOptionsOf(retention),
    key,
    ...(slowMs && { slowMs }),
  };
}

function describeRetention({ ageMs, sizeBytes, keepDeletedMs }: Retention): string {
  if (keepDeletedMs !== undefined) return "keeps the latest per key";
  const limits = [
    ...(ageMs === undefined ? [] : [formatDuration(ageMs)]),
    ...(sizeBytes === undefined ? [] : [formatBytes(sizeBytes)]),
  ];
  return limits.length === 0 ? "keeps everything" : `keeps at most ${limits.join(" and ")}`;
}

function formatBytes(bytes: number): string {
  if (bytes < 10_000) return `${bytes} B`;
  return bytes < 10_000_000 ? `${Math.round(bytes / 1e3)} kB` : `${Math.round(bytes / 1e6)} MB`;
}
