/** Explains a windows job: its watermark, the partition that holds it, its lag and its workers. */
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { explainGroup } from "../../assignment/group/explanation.ts";
import { groupObject } from "../../assignment/group/partitions.ts";
import { survey as surveyGroup } from "../../assignment/group/procedures.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  joinFacts,
} from "../../kit/methods/explanation.ts";
import { relatedObject, type PrimitiveObject } from "../../kit/object/object.ts";
import { slowWaitMs, waitOf } from "../../kit/methods/slowness.ts";
import { findOldest } from "../../ordering/topic/consumer/lag.ts";
import { TOPIC } from "../../ordering/topic/definition.ts";
import { firstCheckpoint, groupName, type Refusal, type WindowsTotals } from "./layout.ts";
import { survey } from "./reads.ts";
import type { Window } from "./shapes.ts";
import { estimateWatermark, idleAt } from "./watermark.ts";

export interface WindowsPartition {
  readonly partition: number;
  /** `holding`: it holds the watermark back. `idle`: it does not count. */
  readonly state: "holding" | "active" | "idle";
  /** The number of its events that the job has not processed. */
  readonly lag: number;
  /** The highest event time that the job has processed, or the time of its publishing if that is earlier. */
  readonly highestAt?: Date | undefined;
}

/** The holder is the active worker, and the waiters stand by. */
export interface WindowsExplanation extends Explanation<"windows">, WindowsTotals {
  /** The name of the topic. This and `window` are absent if the job does not exist. */
  readonly source?: string | undefined;
  readonly window?: Window | undefined;
  /** Windows that end at or before it are closed. Absent until it has moved. */
  readonly watermarkAt?: Date | undefined;
  /** The partition that holds the watermark back. Absent if all are idle. */
  readonly heldByPartition?: number | undefined;
  readonly lag: number;
  /** The number of keys with an open window. */
  readonly openKeys: number;
  /** The size of the open windows. The store holds up to twice as much. */
  readonly stateBytes: number;
  readonly workers: number;
  readonly lastFailure?: { readonly at: Date; readonly why: string } | undefined;
  readonly partitions: readonly WindowsPartition[];
}

/** A failure counts as trouble for this long. */
const TROUBLE_MS = 3_600_000;
const NO_POLICY = { delayMs: 0, whenQuiet: "wait" } as const;

/** Cost: two round trips, and a third if the job lags. */
export async function explainWindows(
  on: PrimitiveObject,
  options: CallOptions | undefined,
): Promise<WindowsExplanation> {
  const surveyed = await on.run(survey, { prefix: on.prefix }, options);
  const { nowMs, job, heads, isFlushing, slowMs } = surveyed;
  const workers = await readWorkers(on, job?.form.source, options);
  const { checkpoint = firstCheckpoint([], 0), policy = NO_POLICY } = job?.run ?? {};
  const { watermarkMs, openKeys, stateBytes, totals, lastFailure, refusal } = checkpoint;
  const states = checkpoint.partitions.map((each, at) => ({ ...each, head: heads[at] ?? 0 }));
  const { heldBy } = estimateWatermark(states, policy, nowMs);
  const partitions = states.map((each, partition): WindowsPartition => {
    const other = idleAt(each, policy) <= nowMs ? "idle" : "active";
    return {
      partition,
      state: partition === heldBy ? "holding" : other,
      lag: Math.max(0, each.head - each.position),
      ...(each.highestMs > 0 && { highestAt: dateOf(each.highestMs) }),
    };
  });
  const lag = partitions.reduce((sum, each) => sum + each.lag, 0);
  const suspects = states
    .map((each, partition) => ({ ...each, partition, lag: each.head - each.position }))
    .toSorted((a, b) => a.highestMs - b.highestMs);
  const source = job && relatedObject(on.layer, TOPIC, job.form.source);
  const oldestAt = source && (await findOldest(source, suspects, options ?? {}));
  const wait = oldestAt && waitOf(nowMs - Number(oldestAt), slowMs);
  const watermarkAt = watermarkMs > 0 ? dateOf(watermarkMs) : undefined;
  const summary = joinFacts(
    watermarkAt === undefined ? "no watermark yet" : `watermark ${watermarkAt.toISOString()}`,
    heldBy === undefined ? "the source is idle" : `held by partition ${heldBy}`,
    plural(openKeys, "open key"),
    lag > 0 && `lag ${lag}`,
    totals.late > 0 && `${totals.late} late`,
    totals.failed > 0 && `${totals.failed} failed`,
    isFlushing && "flushing",
  );
  const trouble = joinFacts(
    workers.error,
    refusal !== undefined &&
      refusal.failedAt === undefined &&
      `${describeRefusal(refusal)} (${refusal.why})`,
    slowWaitMs(wait) > 0 && `${formatDuration(slowWaitMs(wait))} behind ${source?.object}`,
    workers.count === 0 && (lag > 0 || isFlushing) && "no worker",
    lastFailure !== undefined && nowMs - lastFailure.at < TROUBLE_MS && lastFailure.why,
  );
  return {
    ...explanationOf("windows", on, job?.run === undefined ? "not started" : summary, trouble),
    ...workers.parties,
    ...(wait && { wait }),
    ...(job !== undefined && { source: job.form.source, window: job.form.window }),
    ...(watermarkAt !== undefined && { watermarkAt }),
    ...(heldBy !== undefined && { heldByPartition: heldBy }),
    lag,
    openKeys,
    stateBytes,
    ...totals,
    workers: workers.count,
    ...(lastFailure && { lastFailure: { at: dateOf(lastFailure.at), why: lastFailure.why } }),
    partitions,
  };
}

export function describeRefusal({ partition, position, until }: Refusal): string {
  const end = dateOf(until).toISOString();
  return `waits until ${end} for a worker that accepts event ${position} of partition ${partition}`;
}

interface Workers {
  readonly count: number;
  readonly parties: Pick<Explanation, "holders" | "waiters">;
  /** Why the active worker keeps failing. */
  readonly error?: string | undefined;
}

/** Reads the members of the job's group. A job without a source does not exist, and has none. */
export async function readWorkers(
  on: PrimitiveObject,
  source: string | undefined,
  options: CallOptions | undefined,
): Promise<Workers> {
  if (source === undefined) return { count: 0, parties: { holders: [], waiters: [] } };
  const group = groupObject({ commitment: on.layer }, groupName(on.name), source);
  const surveyed = await on.run(surveyGroup, { prefix: group.prefix }, options);
  const { members, assignment } = explainGroup(group, surveyed);
  const { owner, token } = assignment[0] ?? {};
  const holders = members.filter(({ id }) => id === owner).map(({ who }) => ({ who, token }));
  const waiters = members
    .filter(({ id }) => id !== owner)
    .map(({ who }) => ({ who, why: "stands by" }));
  const error = members.find((member) => member.error !== undefined)?.error;
  return { count: members.length, parties: { holders, waiters }, error };
}
