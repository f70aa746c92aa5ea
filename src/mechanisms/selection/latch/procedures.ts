/** The backend side of the latch. Each latch is one record. */
import type { Bytes } from "../../../base/bytes.ts";
import { type Procedure, procedure } from "../../../contract/procedure.ts";
import { record, type StoredRecord } from "../../kit/record.ts";
import { integer, shape } from "../../kit/schema.ts";

/** `count` is the remaining count, and `of` is the initial count. */
type State = { readonly count: number; readonly of: number };
export const state: StoredRecord<State> = record("latch", shape({ count: integer, of: integer }));

/** `count` is the initial count, used only if the latch is new. */
type Args = { readonly key: string; readonly count: number; readonly by: number };

/**
 * Subtracts `by`, stopping at 0, and returns the remaining count. Cost: reads and writes one key.
 */
export const countDown: Procedure<Args, { readonly count: number }> = procedure(
  "selection/latch/count-down@1",
  (tx, { key, count: first, by }) => {
    const kv = tx.get(key as Bytes);
    const before = kv === undefined ? { count: first, of: first } : state.decode(kv);
    const count = Math.max(0, before.count - by);
    if (before.count > 0) tx.put(key as Bytes, state.encode({ ...before, count }));
    return { count };
  },
  ({ key }) => key,
);
