/**
 * The keys and records of a windows job. All keys are below `windows/<name>/`.
 *
 * | key | value |
 * |---|---|
 * | `job` | the definition, the fence and the checkpoint |
 * | `p/<number>` | a page of the open windows (`changelog.ts`) |
 * | `flush` | a request to close all windows |
 *
 * Invariant: only the pages in the checkpoint's range count. A later one belongs to a commit that
 * was not completed, and the next commit overwrites it.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { prefixOf } from "../../kit/values/name.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { TOPIC } from "../../ordering/topic/definition.ts";
import { PARTITIONS_MAX } from "../../ordering/topic/layout.ts";
import type { PageRange } from "./changelog.ts";
import type { Progress } from "./operator.ts";
import type { Window } from "./shapes.ts";
import type { PartitionState, WatermarkPolicy } from "./watermark.ts";

/** The parts of a definition that give the stored state its meaning. They cannot change. */
export const formSchema = is.shape({
  /** The name of the topic. */
  source: is.where(is.text, "the name of a topic", (name) => name !== ""),
  window: is.variants<Window, "type">(
    "type",
    {},
    {
      tumbling: { sizeMs: is.positive },
      hopping: { sizeMs: is.positive, everyMs: is.positive },
      sliding: { sizeMs: is.positive },
      session: { gapMs: is.positive },
    },
  ),
  /** The names and kinds of the aggregates. */
  aggregates: is.text,
  hasKey: is.flag,
  hasTime: is.flag,
});
export type Form = is.Read<typeof formSchema>;

/** What a job has done since it was created. */
export interface WindowsTotals {
  /** The events that it has read. */
  readonly events: number;
  readonly results: number;
  readonly late: number;
  /** The events and windows in the topic `failed`. */
  readonly failed: number;
  /** The events that retention deleted before the job had read them. */
  readonly missed: number;
}

/** The last event that a worker's schema has refused. */
const refusalSchema = is.shape({
  partition: is.count,
  position: is.count,
  why: is.shortText,
  /** When the job began to wait for a worker that accepts it, and when that wait ends. */
  since: is.instantMs,
  until: is.instantMs,
  /** When the event went to `failed`. Absent while the job waits. */
  failedAt: is.optional(is.instantMs),
});
export type Refusal = is.Read<typeof refusalSchema>;

const timeMs = is.integerBetween(0, 1e15);

export const policySchema: is.Schema<WatermarkPolicy> = is.struct<WatermarkPolicy>({
  delayMs: is.count,
  idleMs: is.optional(is.count),
  whenQuiet: is.oneOf("wait", "advance"),
});

export const checkpointSchema = is.shape({
  pages: is.struct<PageRange>({ first: is.count, next: is.count }),
  progress: is.struct<Progress>({ endMs: timeMs, key: is.optional(is.shortText) }),
  watermarkMs: timeMs,
  partitions: is.list(
    is.struct<PartitionState>({ position: is.count, highestMs: timeMs, activeAt: is.number }),
    PARTITIONS_MAX,
  ),
  openKeys: is.count,
  stateBytes: is.count,
  totals: is.struct<WindowsTotals>({
    events: is.count,
    results: is.count,
    late: is.count,
    failed: is.count,
    missed: is.count,
  }),
  lastFailure: is.optional(is.shape({ at: is.instantMs, why: is.shortText })),
  refusal: is.optional(refusalSchema),
});
export type Checkpoint = is.Read<typeof checkpointSchema>;

/** The part of a job that exists once a worker has found the source. */
const runSchema = is.shape({
  /** The revision that created the source. It tells a new topic from the old one of its name. */
  sourceCreated: is.count,
  /** The highest token that has opened the job. */
  token: is.count,
  /** Grows whenever the job is opened, even with the same token. */
  epoch: is.count,
  /** The number of commits in this epoch. */
  sequence: is.count,
  policy: policySchema,
  checkpoint: checkpointSchema,
});
export type Run = is.Read<typeof runSchema>;

export const jobRecord = record(
  "windows",
  is.shape({
    form: formSchema,
    run: is.optional(runSchema),
  }),
);
export type Job = RecordOf<typeof jobRecord>;

/** `id` grows with each request that finds an earlier one still waiting. */
export const flushRecord = record("windows", is.shape({ id: is.count }));

export const PAGES = "p/";

export const jobKey = (prefix: string): Bytes => `${prefix}job` as Bytes;
export const flushKey = (prefix: string): Bytes => `${prefix}flush` as Bytes;

export function pageKey(prefix: string, page: number): Bytes {
  return (prefix + PAGES + String(page).padStart(16, "0")) as Bytes;
}

export function sourcePrefix({ source }: Form): Bytes {
  return prefixOf(TOPIC.keyPrefix, source);
}

/** Returns the name of the group that elects a job's active worker, and shows its lag. */
export function groupName(job: string): string {
  return `windows/${job}`;
}

/** `positions` has the first position of each partition. */
export function firstCheckpoint(positions: readonly number[], nowMs: number): Checkpoint {
  return {
    pages: { first: 0, next: 0 },
    progress: { endMs: 0 },
    watermarkMs: 0,
    partitions: positions.map((position) => ({ position, highestMs: 0, activeAt: nowMs })),
    openKeys: 0,
    stateBytes: 0,
    totals: { events: 0, results: 0, late: 0, failed: 0, missed: 0 },
  };
}
