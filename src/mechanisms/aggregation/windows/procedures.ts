/**
 * The procedures that change a windows job.
 *
 * Invariants:
 * - I1 The checkpoint, which has the positions and the range of pages, is written in the same
 *   transaction as the results, the late events and the failures.
 * - I2 Only the worker that opened the job last can write, and each of its commits applies once.
 * - I3 A job is opened only with the form that it was created with.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { hasLost } from "../../../contract/epoch.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { canonicalJson } from "../../kit/values/fingerprint.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import * as is from "../../kit/records/schema.ts";
import { changeGroup, groupFields, readGroup } from "../../ordering/topic/consumer/positions.ts";
import { countFor } from "../../ordering/topic/consumer/counts.ts";
import { settingsKey, topicRef } from "../../ordering/topic/layout.ts";
import { appendEvents } from "../../ordering/topic/log.ts";
import { readSettings } from "../../ordering/topic/policy.ts";
import { DROPS_MAX } from "./changelog.ts";
import * as layout from "./layout.ts";
import { OUTPUTS } from "./outputs.ts";
import { readHeads, readJob, requireSource } from "./reads.ts";

const declareFields = { prefix: is.prefix, form: layout.formSchema };

const declareArgs = is.shape(declareFields);
type DeclareArgs = is.Read<typeof declareArgs>;

/** Creates the job, or checks that it has this form. Throws INVALID if it has another. */
export const declare: Procedure<DeclareArgs, void> = procedure(
  "aggregation/windows/declare@1",
  declareArgs,
  (tx, args) => void declared(tx, args),
  byPrefix,
);

/**
 * Fences all earlier workers, deletes the pages that they have staged in vain, and returns the run.
 * Returns `again` if more such pages may be left, and null while the source does not exist.
 */
export const open = procedure(
  "aggregation/windows/open@1",
  is.shape({ ...declareFields, token: is.positive, policy: layout.policySchema }),
  (tx, { prefix, form, token, policy }): layout.Run | "again" | null => {
    const job = declared(tx, { prefix, form });
    if (job.run !== undefined) tx.useReserve("work");
    const before = job.run ?? firstRun(tx, form);
    if (before === undefined) return null;
    // The source may have gained partitions.
    const partitions = Array.from(
      { length: requireSource(tx, form, before).partitions },
      (_, at) =>
        before.checkpoint.partitions[at] ?? {
          position: 0,
          highestMs: 0,
          activeAt: Math.floor(tx.now),
        },
    );
    if (token < before.token) throw staleToken();
    const checkpoint = { ...before.checkpoint, partitions };
    const run = { ...before, checkpoint, token, epoch: before.epoch + 1, sequence: 0, policy };
    tx.put(layout.jobKey(prefix), layout.jobRecord.encode({ ...job, run }));
    const start = layout.pageKey(prefix, run.checkpoint.pages.next);
    const staged = tx.range(start, prefixEnd((prefix + layout.PAGES) as Bytes), {
      limit: DROPS_MAX,
    });
    for (const { key } of staged) tx.delete(key);
    return staged.length < DROPS_MAX ? run : "again";
  },
  byPrefix,
);

/** Identifies a commit. `token` and `epoch` are those of the run that `open` returned. */
const fenceFields = { prefix: is.prefix, token: is.count, epoch: is.count, sequence: is.positive };
export type Fence = is.Shape<typeof fenceFields>;

/** Writes a page of a commit that has several. It counts only once that commit is applied. */
export const stage = procedure(
  "aggregation/windows/stage@1",
  is.shape({ ...fenceFields, number: is.count, page: is.text }),
  (tx, { number, page, ...fence }): void => {
    const { run } = fenced(tx, fence);
    if (fence.sequence !== run.sequence + 1) throw staleToken();
    tx.put(layout.pageKey(fence.prefix, number), utf8(page));
  },
  byPrefix,
);

const commitArgs = is.shape({
  ...fenceFields,
  checkpoint: layout.checkpointSchema,
  /** The last page of the checkpoint, if it is new. */
  page: is.optional(is.text),
  outputs: is.list(is.shape({ topic: topicRef, lines: is.text }), OUTPUTS.length),
  /** The group of the source that shows the positions. */
  group: groupFields.group,
  /** The id of the request to flush that this commit completes. */
  flushed: is.optional(is.count),
  /** The revision of the poll whose events the checkpoint includes. */
  readAt: is.optional(is.count),
});
export type CommitArgs = is.Read<typeof commitArgs>;

/** Stores a checkpoint with its outputs. A repetition does nothing. Throws STALE_TOKEN. */
export const commit: Procedure<CommitArgs, void> = {
  ...procedure(
    "aggregation/windows/commit@1",
    commitArgs,
    (tx, { checkpoint, page, outputs, group, flushed, readAt, ...fence }) => {
      const { prefix, sequence } = fence;
      const job = fenced(tx, fence);
      if (sequence === job.run.sequence) return;
      if (sequence !== job.run.sequence + 1 || hasLost(tx, readAt)) throw staleToken();
      requireSource(tx, job.form, job.run);
      const { first, next } = checkpoint.pages;
      const dropFrom = Math.max(job.run.checkpoint.pages.first, first - DROPS_MAX);
      for (let old = dropFrom; old < first; old++) tx.delete(layout.pageKey(prefix, old));
      if (page !== undefined) tx.put(layout.pageKey(prefix, next - 1), utf8(page));
      for (const { topic, lines } of outputs) appendEvents(tx, topic, [{ lines }]);
      const run = { ...job.run, sequence, checkpoint };
      tx.put(layout.jobKey(prefix), layout.jobRecord.encode({ ...job, run }));
      // The group's record only shows the positions. One write covers any number of partitions.
      const at = { prefix: layout.sourcePrefix(job.form), group };
      const positions = checkpoint.partitions.map(({ position }) => position);
      changeGroup(tx, at, readGroup(tx, at), positions);
      const done = checkpoint.totals.events - job.run.checkpoint.totals.events;
      countFor(tx, { ...at, partition: 0 }, { done });
      const request = layout.flushKey(prefix);
      if (flushed !== undefined && flushed === flushId(tx, request)) tx.delete(request);
    },
    byPrefix,
  ),
  // On a store that is nearly full, it also deletes the counts of four topics.
  isBatch: true,
};

type Requested = "requested" | "no-source" | "not-found";

/** Asks the active worker to close all windows. Its commit deletes the request. */
export const requestFlush = procedure(
  "aggregation/windows/request-flush@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): Requested => {
    const job = readJob(tx, prefix);
    if (job === undefined) return "not-found";
    if (job.run === undefined && tx.get(settingsKey(layout.sourcePrefix(job.form))) === undefined)
      return "no-source";
    tx.useReserve("work");
    const key = layout.flushKey(prefix);
    tx.put(key, layout.flushRecord.encode({ id: flushId(tx, key) + 1 }));
    return "requested";
  },
  byPrefix,
);

function flushId(tx: Tx, key: Bytes): number {
  const kv = tx.get(key);
  return (kv && layout.flushRecord.read(kv)?.id) ?? 0;
}

function declared(tx: Tx, { prefix, form }: DeclareArgs): layout.Job {
  const job = readJob(tx, prefix);
  if (job === undefined) {
    tx.put(layout.jobKey(prefix), layout.jobRecord.encode({ form }));
    return { form };
  }
  for (const part of Object.keys(form) as (keyof layout.Form)[]) {
    const [stored, given] = [canonicalJson(job.form[part]), canonicalJson(form[part])];
    if (stored === given) continue;
    throw fail("INVALID", {
      object: "windows",
      what: `was created with ${part}: ${stored}, but this definition has ${given}`,
      remedy: "Give the changed job a new name. Or stop the old one, and delete it.",
    });
  }
  return job;
}

/** A new job starts at the oldest event. Returns undefined if the source does not exist. */
function firstRun(tx: Tx, form: layout.Form): Omit<layout.Run, "policy" | "sequence"> | undefined {
  const source = layout.sourcePrefix(form);
  const [kv, settings] = [tx.get(settingsKey(source)), readSettings(tx, source)];
  if (kv === undefined || settings === undefined) return undefined;
  const firsts = readHeads(tx, source, settings.partitions).map(({ first }) => first);
  const checkpoint = layout.firstCheckpoint(firsts, Math.floor(tx.now));
  return { sourceCreated: kv.createRevision, token: 0, epoch: 0, checkpoint };
}

function fenced(tx: Tx, fence: Fence): layout.Job & { readonly run: layout.Run } {
  const job = readJob(tx, fence.prefix);
  if (job?.run?.token !== fence.token || job.run.epoch !== fence.epoch) throw staleToken();
  return { ...job, run: job.run };
}

function staleToken(): Error {
  const what = "refused a worker, because another has taken over or the job was deleted";
  return fail("STALE_TOKEN", { object: "windows", what, remedy: "Nothing needs to be done." });
}
