/**
 * The backend side of a document. Compaction and deletion remove ranges of keys, which a procedure
 * cannot do. They are transactions, in `snapshots.ts` and `document.ts`.
 *
 * Invariants:
 * - I1 A writer numbers its requests. A repetition of the last one gets the stored result, and an
 *   earlier one is refused. This holds across a deletion of the document.
 * - I2 An upload's value is the number of its stored pages. So a blob is complete if the two match.
 * - I3 Each page belongs to an upload, which has a deadline, or to exactly one record. The step
 *   that stores the record deletes the upload.
 */
import { fromBase64 } from "../../../base/base64.ts";
import { type Bytes, toArray, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { latestSkip } from "../../../contract/epoch.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { type BatchProcedure, batchProcedure } from "../../kit/records/batch.ts";
import { byPrefix, deadlineProcedure, procedure } from "../../kit/records/procedure.ts";
import { readJson, record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import * as layout from "./layout.ts";

/** How long the record of an idle writer is kept. */
export const KEEP_WRITER_MS = 600_000;
/** How long an upload may take. Then its pages are deleted. */
export const UPLOAD_MS = 600_000;
const PAGES_PER_EXPIRY = 16;

const keyOf = (prefix: string, part: string): Bytes => (prefix + utf8(part)) as Bytes;

const appendStep = is.shape({
  prefix: is.prefix,
  writer: layout.id,
  sequence: is.positive,
  /** True if an earlier attempt may still arrive. A refusal is then stored, so that it is final. */
  isRepeat: is.optional(is.flag),
  generation: is.optional(is.count),
  ifPosition: is.optional(is.count),
  /** The latest skip that the caller knows. After another, other updates may end at `ifPosition`. */
  ifSkip: is.optional(is.count),
  /** The number of updates. */
  count: is.integerBetween(1, layout.BLOB_BYTES_MAX),
  /** The packed updates in base64, or the blob that has them. */
  entry: is.either(is.text, layout.blob),
});
export type AppendStep = is.Read<typeof appendStep>;

/** The generation and position after an append, or why the append was refused. */
const appendOutcomeSchema = is.shape({
  generation: is.count,
  position: is.count,
  refused: is.optional(is.oneOf("conflict", "deleted")),
});
export type AppendOutcome = is.Read<typeof appendOutcomeSchema>;

const writerRecord = record(
  "document",
  is.shape({
    sequence: is.count,
    endsAt: is.instantMs,
    last: appendOutcomeSchema,
  }),
);

export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "convergence/document/sweep@1",
  (kv) => writerRecord.read(kv)?.endsAt,
);

export const append: BatchProcedure<AppendStep, AppendOutcome> = {
  ...batchProcedure("convergence/document/append@1", appendStep, (tx, step) => {
    const { prefix, sequence } = step;
    const key = keyOf(prefix, layout.WRITERS + step.writer);
    const kv = tx.get(key);
    const stored = kv && writerRecord.decode(kv);
    if (stored?.sequence === sequence) return stored.last;
    if (sequence < (stored?.sequence ?? 0)) throw overtaken();
    const last = appendEntry(tx, step);
    if (last.refused !== undefined && step.isRepeat !== true) return last;
    const endsAt = Math.ceil(tx.now + KEEP_WRITER_MS);
    tx.put(key, writerRecord.encode({ ...stored, sequence, endsAt, last }));
    if (stored === undefined) sweepLater(tx, sweep, prefix + layout.WRITERS, endsAt);
    return last;
  }),
  ignoresRevisions: true,
};

function appendEntry(tx: Tx, step: AppendStep): AppendOutcome {
  const { prefix, count, entry } = step;
  const generation = layout.generationOf(tx.get(keyOf(prefix, layout.DELETIONS)));
  const kv = tx.get(keyOf(prefix, layout.HEAD));
  const head = kv === undefined ? layout.EMPTY_HEAD : layout.headRecord.decode(kv);
  const before = { generation, position: head.position };
  if ((step.generation ?? generation) !== generation) return { ...before, refused: "deleted" };
  const hasSkipped = step.ifSkip !== undefined && step.ifSkip !== latestSkip(tx.skips);
  if (hasSkipped || (step.ifPosition ?? head.position) !== head.position)
    return { ...before, refused: "conflict" };
  const isInline = typeof entry === "string";
  const value = isInline ? inlineEntry(entry, count) : layout.blobRecord.encode(entry);
  if (!isInline) adopt(tx, prefix, entry);
  const position = head.position + count;
  const logBytes = head.logBytes + (isInline ? value.length - 1 : entry.bytes);
  tx.put(keyOf(prefix, layout.entryPart(position)), value);
  tx.put(keyOf(prefix, layout.HEAD), layout.headRecord.encode({ ...head, position, logBytes }));
  return { generation, position };
}

function inlineEntry(base64: string, count: number): Bytes {
  const packed = decode(base64, layout.ENTRY_BYTES_MAX);
  if (layout.unpackUpdates(toArray(packed))?.length !== count)
    throw invalid(`was not given ${count} packed updates`);
  return (layout.INLINE + packed) as Bytes;
}

/** Ends the upload of a blob, because the caller stores a record that refers to it. */
function adopt(tx: Tx, prefix: string, blob: layout.Blob): void {
  const key = keyOf(prefix, layout.uploadPart(blob.id));
  if (tx.get(key)?.value !== layout.completeUpload(blob)) throw uploadEnded();
  tx.delete(key);
}

const upload = { prefix: is.prefix, id: layout.id };

function storedPages(tx: Tx, key: Bytes): number {
  const kv = tx.get(key);
  return (kv && readJson(kv.value, is.integerBetween(0, layout.PAGES_MAX))) ?? 0;
}

/** Stores the next page of a blob. It is safe to repeat. */
export const putPage = procedure(
  "convergence/document/put-page@1",
  is.shape({
    ...upload,
    page: is.integerBetween(0, layout.PAGES_MAX - 1),
    base64: is.text,
    /** A snapshot frees the log that it replaces, so a full store accepts it. */
    isSnapshot: is.flag,
  }),
  (tx, { prefix, id, page, base64, isSnapshot }): void => {
    const key = keyOf(prefix, layout.uploadPart(id));
    const pageKey = keyOf(prefix, layout.pagePart(id, page));
    if (tx.get(pageKey) !== undefined) return;
    if (storedPages(tx, key) !== page) throw uploadEnded();
    if (isSnapshot) tx.useReserve("work");
    tx.put(pageKey, decode(base64, layout.PAGE_BYTES));
    tx.put(key, String(page + 1) as Bytes);
    if (page === 0)
      tx.setDeadline(Math.ceil(tx.now + UPLOAD_MS), key, expireUpload, { prefix, id });
  },
  ({ prefix, id }) => prefix + id,
);

/** Deletes the pages of an upload that nobody has finished, from the last page to the first. */
export const expireUpload = deadlineProcedure(
  "convergence/document/expire@1",
  is.shape(upload),
  (tx, { prefix, id }): void => {
    const key = keyOf(prefix, layout.uploadPart(id));
    const stored = storedPages(tx, key);
    if (stored === 0) return;
    const kept = Math.max(0, stored - PAGES_PER_EXPIRY);
    for (let page = kept; page < stored; page++)
      tx.delete(keyOf(prefix, layout.pagePart(id, page)));
    if (kept === 0) return tx.delete(key);
    tx.put(key, String(kept) as Bytes);
    tx.setDeadline(tx.now, key, expireUpload, { prefix, id });
  },
  byPrefix,
);

/** Stores a version whose blob is uploaded. Returns when it was saved, or why it was refused. */
export const saveVersion = procedure(
  "convergence/document/save-version@1",
  is.shape({
    prefix: is.prefix,
    name: is.shortText,
    generation: is.count,
    position: is.count,
    blob: layout.blob,
  }),
  (tx, { prefix, name, generation, position, blob }): number | "exists" | "deleted" => {
    if (layout.generationOf(tx.get(keyOf(prefix, layout.DELETIONS))) !== generation)
      return "deleted";
    const key = keyOf(prefix, layout.VERSIONS + name);
    if (tx.get(key) !== undefined) return "exists";
    adopt(tx, prefix, blob);
    const savedMs = Math.floor(tx.now);
    tx.put(key, layout.versionRecord.encode({ position, savedMs, blob }));
    return savedMs;
  },
  byPrefix,
);

function decode(base64: string, bytesMax: number): Bytes {
  const bytes = base64.length <= 2 * bytesMax ? fromBase64(base64) : undefined;
  if (bytes !== undefined && bytes.length <= bytesMax) return bytes;
  throw invalid(`was not given at most ${bytesMax} bytes in base64`);
}

function invalid(what: string): Error {
  return fail("INVALID", { object: "document", what, remedy: "Correct the call." });
}

export function uploadEnded(object = "document"): Error {
  const what = "lost an upload: the document was deleted, or the upload took over 10 minutes";
  return fail("CANCELLED", { object, what, remedy: "Load it, and try again." });
}

/** Only a request that its writer has given up can arrive after a later one. */
function overtaken(): Error {
  const what = "refused a request that arrived after a later one of its writer";
  return fail("STALE_TOKEN", { object: "document", what, remedy: "Nothing needs to be done." });
}
