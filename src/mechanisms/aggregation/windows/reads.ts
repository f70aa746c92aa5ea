/**
 * The procedures that read a windows job and its source. They return the backend's time with the
 * heads, because idleness compares the two.
 */
import { text } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import * as topic from "../../ordering/topic/layout.ts";
import { readSegments } from "../../ordering/topic/partition.ts";
import { SEGMENTS_PER_READ } from "../../ordering/topic/segment.ts";
import * as layout from "./layout.ts";

/** A poll ends with the segment that reaches this size. */
const POLL_BYTES = 524_288;

export interface Polled {
  readonly nowMs: number;
  readonly heads: readonly number[];
  readonly flush?: number | undefined;
  /** True if the source keeps the latest event per key. A gap in it is then no loss. */
  readonly isCompacted: boolean;
  /** A partition without segments has no event left before its head. */
  readonly batches: readonly {
    readonly partition: number;
    readonly segments: readonly (readonly [text: string, end: number])[];
  }[];
}

/** Reads the next events of several partitions. Throws CANCELLED if the source was deleted. */
export const poll = procedure(
  "aggregation/windows/poll@1",
  is.shape({
    prefix: is.prefix,
    form: layout.formSchema,
    sourceCreated: is.count,
    /** The position of each partition. */
    positions: is.list(is.count, topic.PARTITIONS_MAX),
    /** The partitions to read, the most urgent first. */
    wanted: is.list(topic.partitionNumber, topic.PARTITIONS_MAX),
  }),
  (tx, { prefix, form, sourceCreated, positions, wanted }): Polled => {
    const { retention, partitions } = requireSource(tx, form, { sourceCreated });
    const source = layout.sourcePrefix(form);
    const heads = readHeads(tx, source, partitions).map(({ next }) => next);
    const isBehind = (at: number): boolean => (positions[at] ?? Infinity) < (heads[at] ?? 0);
    // The partitions share one read's worth of segments. That also bounds the worker's buffers.
    const behind = heads.filter((_, partition) => isBehind(partition)).length;
    const limit = Math.max(1, Math.floor(SEGMENTS_PER_READ / behind));
    const batches: Polled["batches"][number][] = [];
    let bytes = 0;
    for (const partition of wanted.filter(isBehind).slice(0, SEGMENTS_PER_READ)) {
      if (bytes >= POLL_BYTES) break;
      const at = { tx, prefix: source, partition };
      const kvs = readSegments(at, positions[partition] ?? 0, POLL_BYTES - bytes, limit);
      for (const { value } of kvs) bytes += value.length;
      const segments = kvs.map((kv) => [text(kv.value), topic.endOfSegment(kv)] as const);
      batches.push({ partition, segments });
    }
    const request = tx.get(layout.flushKey(prefix));
    const flush = request && (layout.flushRecord.read(request)?.id ?? 0);
    const isCompacted = retention.keepDeletedMs !== undefined;
    return { nowMs: Math.floor(tx.now), heads, flush, isCompacted, batches };
  },
  byPrefix,
);

export interface Survey {
  readonly nowMs: number;
  readonly job?: layout.Job | undefined;
  readonly heads: readonly number[];
  readonly isFlushing: boolean;
  readonly slowMs?: number | undefined;
}

/** Reads a job for `explain`. */
export const survey = procedure(
  "aggregation/windows/survey@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): Survey => {
    const job = readJob(tx, prefix);
    const partitions = job?.run?.checkpoint.partitions.length ?? 0;
    const heads = job === undefined ? [] : readHeads(tx, layout.sourcePrefix(job.form), partitions);
    const isFlushing = tx.get(layout.flushKey(prefix)) !== undefined;
    const source = job && tx.get(topic.settingsKey(layout.sourcePrefix(job.form)));
    const [nowMs, slowMs] = [
      Math.floor(tx.now),
      source && topic.settingsRecord.read(source)?.slowMs,
    ];
    return { nowMs, job, heads: heads.map(({ next }) => next), isFlushing, slowMs };
  },
  byPrefix,
);

export function readJob(tx: Tx, prefix: string): layout.Job | undefined {
  const kv = tx.get(layout.jobKey(prefix));
  return kv && layout.jobRecord.decode(kv);
}

/** Returns the head of each partition. Cost: one read. */
export function readHeads(tx: Tx, source: string, partitions: number): readonly topic.Head[] {
  const start = topic.headsPrefix(source);
  const kvs = tx.range(start, prefixEnd(start), { limit: topic.PARTITIONS_MAX });
  const byKey = new Map(kvs.map((kv) => [kv.key, kv]));
  return Array.from({ length: partitions }, (_, partition) => {
    const kv = byKey.get(topic.headKey(source, partition));
    return kv === undefined ? topic.EMPTY_HEAD : topic.headRecord.decode(kv);
  });
}

/** Throws CANCELLED unless the source is still the topic whose positions the job has stored. */
export function requireSource(
  tx: Tx,
  form: layout.Form,
  { sourceCreated }: Pick<layout.Run, "sourceCreated">,
): topic.Settings {
  const kv = tx.get(topic.settingsKey(layout.sourcePrefix(form)));
  if (kv?.createRevision === sourceCreated) return topic.settingsRecord.decode(kv);
  throw fail("CANCELLED", {
    object: "windows",
    what: `cannot continue, because the topic ${form.source} was deleted`,
    remedy: "Stop the job, and delete it. It can then start again on a new topic.",
  });
}
