/**
 * The keys and values of a fan-out: the items of one `each` step, or the only item of a `child` step.
 * All keys start with `E<nonce>/<step>/`, so a later run with the same id has other keys.
 *
 * - No further part: the counts and settings of the fan-out.
 * - `p<index>`: a page of the list. The index is that of its last item.
 * - `i<index>`: an item that has begun.
 * - `o<rank><index>`: an item that is open or stuck. The value is its state. Those that
 *   need attention sort first.
 * - `f<index>`: an item that has failed.
 * - `x<index>`: the unreadable record of an item.
 */
import { utf8 } from "../../../base/bytes.ts";
import { jobName, tenantFields } from "../../assignment/queue/layout.ts";
import { traceparentField } from "../../kit/object/diagnostics.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import {
  CONCURRENCY_MAX,
  type FanOutRef,
  familyFields,
  itemRefSchema,
  ITEMS_MAX,
  type Mutable,
  priorityField,
  progressFields,
  reasonSchema,
  runRefSchema,
  stepName,
  STEP_STATES,
} from "./layout.ts";

/**
 * Only an item that is a child run is stored as "waiting" or "needs-attention". Users also see a
 * running item as "waiting" while no worker has claimed it.
 */
export const ITEM_STATES = [...STEP_STATES, "needs-attention"] as const;
export type ItemState = (typeof ITEM_STATES)[number];

/** The limits for a list, for one item of it and for the results of all its items, as JSON. */
export const LIST_BYTES_MAX = 1_000_000;
export const ITEM_BYTES_MAX = 65_536;
export const RESULTS_BYTES_MAX = 8_388_608;

export const OPEN_RANKS: Partial<Record<ItemState, string>> = {
  "compensation-failed": "a",
  failed: "b",
  "needs-attention": "b",
  running: "c",
  waiting: "c",
  compensating: "c",
  pending: "d",
};

const [flag, count] = [is.optional(is.flag), is.optional(is.count)];
const index = is.integerBetween(0, ITEMS_MAX);

export const itemRecord = record(
  "saga",
  is.shape({
    index,
    state: is.oneOf(...ITEM_STATES),
    value: is.optional(is.json),
    job: is.optional(is.key),
    /** Set while a worker has claimed `job` to run the item. */
    isClaimed: flag,
    /** How often a worker was given the item to run. Above 0, it may have had an effect. */
    claims: count,
    result: is.optional(is.json),
    /** With `onFailure: "collect"`: set if the item has succeeded. Compensation leaves it set. */
    isOk: flag,
    error: is.optional(is.text),
    stack: is.optional(is.text),
    child: is.optional(runRefSchema),
    /** Set if the child is compensated or gone. */
    isSpent: flag,
    /** The latest command for the child, and how many there have been. */
    command: is.optional(is.oneOf("undo", "retry", "skip")),
    commands: count,
    /** Set if an operator has chosen not to compensate a child that is past its pivot. */
    isKept: flag,
    /** Set if the item replaces a record that was missing or unreadable. */
    isLost: flag,
  }),
);
export type Item = Mutable<RecordOf<typeof itemRecord>>;

export const fanOutRecord = record(
  "saga",
  is.shape({
    ...progressFields,
    ...tenantFields,
    priority: priorityField,
    ...familyFields,
    rank: is.optional(is.count),
    traceparent: traceparentField,
    tracedAt: is.optional(is.instantMs),
    concurrency: is.integerBetween(1, CONCURRENCY_MAX),
    /** The items below this index have begun. */
    begun: index,
    hasCompensation: flag,
    isPastPivot: flag,
    /** The item that waits for the run, if the run is a child. */
    parent: is.optional(itemRefSchema),
    /** The saga of the latest child. */
    childPrefix: is.optional(is.prefix),
    /** Why the items are compensated. It is never cleared. */
    cause: is.optional(is.text),
    /** The rest of the `RunCause`. Both are absent if an item has failed. */
    reason: is.optional(reasonSchema),
    causeStep: is.optional(stepName),
    /** How many items the compensation has reached. It starts at the last one. */
    undone: count,
    isForced: flag,
    /** Set by an operator: skip each item that fails, or all that remain. */
    skips: is.optional(is.oneOf("failed", "all")),
    /** A pass over the open items, and the entry that it has reached. */
    sweep: is.optional(
      is.shape({ do: is.oneOf("stop", "retry", "skip", "resume"), after: is.bytes }),
    ),
    /** The items that were missing or unreadable, until they are replaced. */
    damaged: is.optional(is.list(index)),
  }),
);
export type FanOutRecord = Mutable<RecordOf<typeof fanOutRecord>>;

/** Returns the start of the keys of all fan-outs of a run. */
export function fanOutsPart(nonce: string): string {
  return `E${utf8(nonce)}/`;
}

export function fanOutPart({ nonce, step }: Pick<FanOutRef, "nonce" | "step">): string {
  return `${fanOutsPart(nonce)}${step}/`;
}

/** Returns the key of an item's record, relative to its fan-out. */
export function itemPart(at: number): string {
  return `i${jobName(at)}`;
}

/** The job of a child item first computes the child's input, and later fetches its results. */
export function itemActionOf(item: Item, hasChildren = false): "prepare" | "run" | "compensate" {
  if (item.state.startsWith("compensat")) return "compensate";
  return hasChildren && item.child === undefined ? "prepare" : "run";
}
