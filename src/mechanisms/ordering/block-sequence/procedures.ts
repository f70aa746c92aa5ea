/** The record of a block sequence, and the procedure that reserves a block. */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { type BatchProcedure, batchProcedure } from "../../kit/records/batch.ts";
import { record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

/** At this size, the safe integers last for 9 million blocks. */
export const BLOCK_SIZE_MAX = 1_000_000_000;

/** `last` is the highest number in any block. It never decreases. */
export const reservedRecord = record("block-sequence", is.shape({ last: is.count }));

export interface ReserveStep {
  readonly key: string;
  readonly count: number;
  readonly min: number;
}

/** Reserves `count` consecutive numbers that are at least `min`. Returns the first. */
export const reserve: BatchProcedure<ReserveStep, number> = batchProcedure(
  "ordering/block-sequence/reserve@1",
  is.shape({ key: is.key, count: is.integerBetween(1, BLOCK_SIZE_MAX), min: is.positive }),
  (tx, { key, count, min }) => {
    const kv = tx.get(key as Bytes);
    if (kv !== undefined) tx.useReserve("work");
    const stored = kv === undefined ? { last: 0 } : reservedRecord.decode(kv);
    const before = Math.max(stored.last, min - 1);
    if (!Number.isSafeInteger(before + count))
      throw fail("INVALID", {
        object: "block-sequence",
        what: `has no ${count} safe integers left after ${before}`,
        remedy: "Use a sequence with another name.",
      });
    tx.put(key as Bytes, reservedRecord.encode({ ...stored, last: before + count }));
    return before + 1;
  },
);
