/**
 * The stored counts of a topic's groups.
 *
 * Invariants:
 * - I1 An event counts in the step that moves the position past it, or that ends its letter's attempt.
 * - I2 An owner sends the totals of its effort, so a step that is repeated adds nothing.
 */
import { requireCallOptions } from "../../../../contract/call-options.ts";
import type { Tx } from "../../../../contract/procedure.ts";
import { requireId } from "../../../kit/values/arguments.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import {
  addCounts,
  type Counts,
  type PeriodStats,
  readStats,
  type StatsOptions,
} from "../../../kit/records/stats.ts";
import { countsBase } from "../layout.ts";
import {
  type Effort,
  groupKey,
  NO_EFFORT,
  type PartitionRef,
  type PositionRecord,
  writePosition,
} from "./positions.ts";

export interface TopicStatsOptions extends StatsOptions {
  /** Adds what this group has done. Default: none, so that only `added` is counted. */
  readonly group?: string | undefined;
}

type Lane = PartitionRef & { readonly isBrief?: boolean | undefined };

export function countFor(tx: Tx, at: Lane, counts: Partial<Counts>): void {
  if (Object.values(counts).some((each) => each > 0))
    addCounts(tx, countsBase(at.prefix, at.group), String(at.partition), counts, {
      isBrief: at.isBrief,
    });
}

/** Stores a position that was `before`. The events in between count as done, apart from `failed` ones. */
export function writeProgress(
  tx: Tx,
  at: Lane & { readonly effort?: Effort | undefined },
  before: number,
  next: PositionRecord,
  failed = 0,
): void {
  const [passed, { gap = 0 }] = [next.position - before - failed, next];
  const counts = { ...NO_EFFORT, done: Math.max(0, passed - gap), failed };
  const effort = { ...(next.effort ?? NO_EFFORT) };
  for (const name of Object.keys(NO_EFFORT) as (keyof Effort)[]) {
    counts[name] = Math.max(0, Math.floor((at.effort?.[name] ?? 0) - effort[name]));
    effort[name] += counts[name];
  }
  writePosition(tx, at, { ...next, effort, gap: gap > passed ? gap - passed : undefined });
  countFor(tx, at, { ...counts, started: counts.attempts });
}

/** A group has no counts of its own for `added`. */
export function basesOf({ prefix }: PrimitiveObject, group?: string): readonly string[] {
  return [countsBase(prefix), ...(group === undefined ? [] : [countsBase(prefix, group)])];
}

/** See `stats` in `ConsumerMethods`. */
export async function topicStats(
  on: PrimitiveObject,
  options: TopicStatsOptions = {},
): Promise<PeriodStats[]> {
  requireCallOptions(on.object, options, { group: true, by: true });
  const { group, by, ...call } = options;
  if (group !== undefined) requireId(on, "group", group);
  const [periods, exists] = await Promise.all([
    readStats(on, basesOf(on, group), { by, ...call }),
    group === undefined ||
      on.read(groupKey({ prefix: on.prefix, group }), call).then(({ kv }) => kv),
  ]);
  return exists ? periods : [];
}
