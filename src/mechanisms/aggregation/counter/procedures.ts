/** The counter's stored record and the procedure that updates it. */
import type { Bytes } from "../../../base/bytes.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";

/** A counter at 0 has no record. */
export const counterState = record("counter", is.shape({ value: is.integer }));

const addStep = is.shape({
  key: is.key,
  /** The amount to add, or undefined to reset the counter to 0. */
  by: is.optional(is.integer),
  min: is.integer,
  max: is.integer,
});
export type AddStep = is.Read<typeof addStep>;

export interface AddReply {
  /** The violated bound. If set, nothing was added. */
  readonly refused?: "min" | "max" | undefined;
  readonly before: number;
  readonly value: number;
}

/**
 * Adds to a counter within the bounds. Additions from many callers are batched into one call. Cost:
 * each addition reads and writes one key.
 */
export const add: BatchProcedure<AddStep, AddReply> = batchProcedure(
  "aggregation/counter/add@1",
  addStep,
  (tx, { key, by, min, max }) => {
    const kv = tx.get(key as Bytes);
    if (kv !== undefined) tx.useReserve("work");
    const state = kv === undefined ? { value: 0 } : counterState.decode(kv);
    const before = state.value;
    if (by === undefined) {
      if (kv !== undefined) tx.delete(kv.key);
      return { before, value: 0 };
    }
    const value = before + by;
    // The value may already be out of range, if an earlier call used different bounds. Always allow
    // a change that moves it towards the range.
    if (value > before && value > max) return { refused: "max", before, value: before };
    if (value < before && value < min) return { refused: "min", before, value: before };
    if (value === 0 && kv !== undefined) tx.delete(kv.key);
    if (value !== 0 && value !== before)
      tx.put(key as Bytes, counterState.encode({ ...state, value }));
    return { before, value };
  },
);
