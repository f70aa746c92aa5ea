/**
 * The records of a gap-free sequence, and the procedures that issue and trim numbers.
 *
 * Invariants:
 * - I1 Every number from `first` to `last` has an entry, which names its key.
 * - I2 A key has a record if and only if an entry names it, and the record has that entry's number.
 * - I3 One step raises `last` and writes both records. So no number exists without its key.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { ID_LENGTH_MAX } from "../../kit/values/arguments.ts";
import { type BatchProcedure, batchProcedure } from "../../kit/records/batch.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import { record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

const DATA_BYTES_MAX = 16_384;
/** Trimming deletes two keys for each entry. */
const TRIM_PAGE = 40;

export const HEAD = "head";
export const ENTRIES = "n/";
export const entryPart = (number: number): string => ENTRIES + String(number).padStart(16, "0");
export const numberPart = (key: string): string => `k/${key}`;

export const headRecord = record(
  "sequence",
  is.shape({
    start: is.positive,
    /** The lowest number that has not been trimmed. It is `last` + 1 if all have been. */
    first: is.positive,
    last: is.positive,
  }),
);

const key = is.where(
  is.text,
  `text of 1 to ${ID_LENGTH_MAX} characters`,
  ({ length }) => length >= 1 && length <= ID_LENGTH_MAX,
);

export const entryRecord = record(
  "sequence",
  is.shape({ key, atMs: is.instantMs, data: is.optional(is.json) }),
);

export const keyRecord = record("sequence", is.shape({ number: is.positive }));

const issueStep = is.shape({
  prefix: is.prefix,
  key,
  data: is.optional(is.json),
  start: is.optional(is.positive),
});
export type IssueStep = is.Read<typeof issueStep>;

export interface Issued {
  readonly number: number;
  /** True if an earlier call had already given this key its number. */
  readonly duplicate: boolean;
}

/** Returns the number of a key, and issues the next one if it has none. Writes three keys. */
export const issue: BatchProcedure<IssueStep, Issued> = batchProcedure(
  "ordering/sequence/issue@1",
  issueStep,
  (tx, step) => {
    const at = (part: string): Bytes => (step.prefix + utf8(part)) as Bytes;
    const known = tx.get(at(numberPart(step.key)));
    if (known !== undefined) return { number: keyRecord.decode(known).number, duplicate: true };
    requireSmall(step.data);
    const kv = tx.get(at(HEAD));
    const { start = 1 } = step;
    const head = kv ? headRecord.decode(kv) : { start, first: start, last: start - 1 };
    if (step.start !== undefined && step.start !== head.start)
      throw invalid(`started at ${head.start}, not at ${start}`, "Leave start out, or correct it.");
    const number = head.last + 1;
    if (number >= Number.MAX_SAFE_INTEGER)
      throw invalid("has issued its last number", "Use a sequence with another name.");
    const entry = { key: step.key, atMs: tx.now, data: step.data };
    tx.put(at(HEAD), headRecord.encode({ ...head, last: number }));
    tx.put(at(entryPart(number)), entryRecord.encode(entry));
    tx.put(at(numberPart(step.key)), keyRecord.encode({ number }));
    return { number, duplicate: false };
  },
);

/** Deletes the next page of the entries up to `through`. It passes over an unreadable entry. */
export const trim = procedure(
  "ordering/sequence/trim@1",
  is.shape({ prefix: is.prefix, through: is.count }),
  (tx, { prefix, through }): { readonly count: number; readonly more: boolean } => {
    tx.useReserve("work");
    const at = (part: string): Bytes => (prefix + utf8(part)) as Bytes;
    const kv = tx.get(at(HEAD));
    const head = kv && headRecord.decode(kv);
    const last = Math.min(through, head?.last ?? 0);
    if (head === undefined || last < head.first) return { count: 0, more: false };
    const end = Math.min(last + 1, head.first + TRIM_PAGE);
    let count = 0;
    const page = tx.range(at(entryPart(head.first)), at(entryPart(end)), { limit: TRIM_PAGE });
    for (const each of page) {
      const entry = entryRecord.read(each);
      if (entry === undefined) continue;
      tx.delete(each.key);
      tx.delete(at(numberPart(entry.key)));
      count++;
    }
    tx.put(at(HEAD), headRecord.encode({ ...head, first: end }));
    return { count, more: end <= last };
  },
  byPrefix,
);

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "sequence", what, remedy });
}

function requireSmall(data: unknown): void {
  const { length } = utf8(JSON.stringify(data) ?? "");
  if (length <= DATA_BYTES_MAX) return;
  throw fail("TOO_LARGE", {
    object: "sequence",
    what: `data has ${length} bytes, and the limit is ${DATA_BYTES_MAX}`,
    remedy: "Store it elsewhere, under the same key.",
  });
}
