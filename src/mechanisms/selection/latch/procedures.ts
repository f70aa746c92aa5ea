/** The backend side of the latch. Each latch is one record. */
import type { Bytes } from "../../../base/bytes.ts";
import { record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { procedure } from "../../kit/records/procedure.ts";

/** `count` is the remaining count, and `of` is the initial count. */
export const state = record("latch", is.shape({ count: is.integer, of: is.integer }));

/** `count` is the initial count, used only if the latch is new. */
const argsSchema = is.shape({ key: is.key, count: is.count, by: is.count });

/**
 * Subtracts `by`, stopping at 0, and returns the remaining count. Cost: reads and writes one key.
 */
export const countDown = procedure(
  "selection/latch/count-down@1",
  argsSchema,
  (tx, { key, count: first, by }): { readonly count: number } => {
    const kv = tx.get(key as Bytes);
    const before = kv === undefined ? { count: first, of: first } : state.decode(kv);
    const count = Math.max(0, before.count - by);
    if (before.count > 0) tx.put(key as Bytes, state.encode({ ...before, count }));
    return { count };
  },
  ({ key }) => key,
);
