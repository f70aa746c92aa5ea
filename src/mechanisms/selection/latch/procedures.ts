/** The backend side of the latch. Each latch is one record. */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure } from "../../../contract/procedure.ts";
import { record, type StoredRecord } from "../../kit/record.ts";
import * as is from "../../kit/schema.ts";
import { procedure } from "../../kit/procedure.ts";

/** `count` is the remaining count, and `of` is the initial count. */
type State = { readonly count: number; readonly of: number };
export const state: StoredRecord<State> = record(
  "latch",
  is.shape({ count: is.integer, of: is.integer }),
);

/** `count` is the initial count, used only if the latch is new. */
type Args = { readonly key: string; readonly count: number; readonly by: number };

/**
 * Subtracts `by`, stopping at 0, and returns the remaining count. Cost: reads and writes one key.
 */
export const countDown: Procedure<Args, { readonly count: number }> = procedure(
  "selection/latch/count-down@1",
  is.struct<Args>({ key: is.key, count: is.count, by: is.count }),
  (tx, { key, count: first, by }) => {
    const kv = tx.get(key as Bytes);
    const before = kv === undefined ? { count: first, of: first } : state.decode(kv);
    const count = Math.max(0, before.count - by);
    if (before.count > 0) tx.put(key as Bytes, state.encode({ ...before, count }));
    return { count };
  },
  ({ key }) => key,
);
