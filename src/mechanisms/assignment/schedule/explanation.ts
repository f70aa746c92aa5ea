/** Explains a schedule: its times, its runs, and what needs a person. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import {
  type Explanation,
  explanationOf,
  formatDuration,
  joinFacts,
} from "../../kit/methods/explanation.ts";
import { findNoRoom } from "../../kit/methods/full-store.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { parseEnd } from "../queue/history.ts";
import { type EndedRun, runOfJob } from "./history.ts";
import { findOverrun } from "./overrun.ts";
import { policyOf, type SchedulePolicy } from "./plan.ts";
import type { ScheduleReply } from "./procedures.ts";
import type { ScheduleState } from "./state.ts";
import { type ScheduleStatus, statusOf } from "./status.ts";
import {
  jobId,
  LATE_MS,
  loadOwedTimes,
  loadPlannedTimes,
  type NextTime,
  pausedUntil,
  wasMoved,
} from "./times.ts";

/** The holder is the worker that has claimed the current run. */
export interface ScheduleExplanation extends Explanation<"schedule">, ScheduleStatus {
  /** The policy in force, with `at` in place of a delay. Undefined if the schedule does not exist. */
  readonly policy?: SchedulePolicy<Date, number> | undefined;
  /** The queue that the schedule adds jobs to. */
  readonly queue?: string | undefined;
  /** With `addTo`: how the latest job that has ended did so. */
  readonly lastJob?: EndedRun | undefined;
  /** The next five planned times. Empty while the schedule is paused. */
  readonly next: readonly { readonly plannedAt: Date }[];
}

type Details = Omit<ScheduleExplanation, keyof Explanation>;

export async function explainSchedule(
  on: PrimitiveObject,
  { state, now, lacks, lastJob: stored }: ScheduleReply,
  call: CallOptions | undefined,
): Promise<ScheduleExplanation> {
  const status = statusOf(state);
  if (state === undefined)
    return { ...explanationOf("schedule", on, "nothing is stored"), next: [], ...status };
  const { plan, run, paused } = state;
  const nextTime = await loadPlannedTimes(plan.times, state.since);
  const next: { plannedAt: Date }[] = [];
  const mayRun = !paused && !wasMoved(state);
  for (let at = nextTime(now); mayRun && at !== undefined && next.length < 5; at = nextTime(at))
    next.push({ plannedAt: dateOf(at) });
  const { target } = plan;
  const overrun = findOverrun(state, nextTime, now);
  const isSkipping = overrun !== undefined && plan.overlap === "skip";
  const skipped = isSkipping
    ? ({ firstAt: dateOf(overrun.from), lastAt: dateOf(overrun.to), why: "overlap" } as const)
    : status.skipped;
  const policy = policyOf(plan, state.since);
  const lastJob = runOfJob(on.name, stored && parseEnd(stored));
  const details = {
    policy,
    queue: target?.queue,
    next,
    ...status,
    skipped,
    ...(lastJob && { lastJob }),
  };
  const lateMs = now - dueSince(state, (await loadOwedTimes(state)).regular);
  const cause = target === undefined ? "no worker has started the run" : "no job was added";
  const [purpose, what] = target ? (["data", "its job"] as const) : (["work", "its run"] as const);
  const hasLaterJob = (state.added?.addedAt ?? 0) > (state.ended?.endedAt ?? 0);
  const trouble = joinFacts(
    overrun?.what,
    lateMs > LATE_MS && `overdue by ${formatDuration(lateMs)}: ${cause}`,
    lateMs > LATE_MS && (await findNoRoom(on, purpose, what, call)),
    lacks !== undefined &&
      `its jobs lack the ${lacks} that queue ${target?.queue} needs: call addTo with the queue's current definition`,
    formerJobTrouble(on.name, state),
    status.last?.ok === false && !hasLaterJob && `the last run failed: ${status.last.error}`,
  );
  const shared = explanationOf("schedule", on, summarize(details, run?.claim === ""), trouble);
  if (run === undefined || run.claim === "") return { ...shared, ...details };
  const holders = [{ who: run.by, sinceMs: Math.max(0, Math.round(now - run.claimedAt)) }];
  return { ...shared, since: dateOf(run.startedAt), holders, ...details };
}

/** Reports skips caused by a job in the schedule's former queue, which might be unmonitored. */
function formerJobTrouble(
  schedule: string,
  { added, plan, skipped }: ScheduleState,
): string | false {
  if (added === undefined || added.queue === plan.target?.queue) return false;
  if (skipped?.why !== "overlap" || skipped.to - added.addedAt < LATE_MS) return false;
  return `runs were skipped because job ${jobId({ schedule }, added.at)} of queue ${added.queue} had not ended`;
}

/** Returns the time from which the next run or attempt could have started. It may be Infinity. */
function dueSince(state: ScheduleState, nextTime: NextTime): number {
  const { paused, run, last, since, resumedAt = -Infinity, ended, added, backfill } = state;
  if (paused === true) return Infinity;
  let planned = nextTime(last) ?? Infinity;
  for (let left = state.pauses?.length ?? 0; left >= 0; left--)
    if (planned <= pausedUntil(state, planned))
      planned = nextTime(pausedUntil(state, planned)) ?? Infinity;
  const dueAt = run?.until ?? Math.min(planned, backfill?.requestedAt ?? Infinity);
  // Waiting for the previous job is not lateness, unless that job is in a former queue. Such a
  // queue might be unmonitored.
  const waitedAt = added?.queue === state.plan.target?.queue ? (state.waitedAt ?? 0) : 0;
  // A schedule that is catching up is making progress.
  return Math.max(dueAt, since, resumedAt, waitedAt, ended?.endedAt ?? 0, added?.addedAt ?? 0);
}

/** Returns a line such as `cron 0 2 * * * (UTC); adds to queue reports; next 2026-03-02T02:00:00.000Z`. */
function summarize(details: Details, isBetweenAttempts: boolean): string {
  const { policy: times, queue, paused, next, running, last, added, skipped, backfill } = details;
  const { lastJob } = details;
  const at = (date: Date | undefined): string => date?.toISOString() ?? "none";
  const facts = [
    times && "cron" in times && `cron ${times.cron} (${times.timeZone})`,
    times && "everyMs" in times && `every ${formatInterval(times.everyMs)}`,
    times && "at" in times && `once at ${at(times.at)}`,
    queue && `adds to queue ${queue}`,
    paused ? "paused" : `next ${at(next[0]?.plannedAt)}`,
    running &&
      isBetweenAttempts &&
      `${at(running.plannedAt)} waits for attempt ${running.attempt + 1}`,
    running &&
      !isBetweenAttempts &&
      `${running.by} runs ${at(running.plannedAt)}, attempt ${running.attempt}`,
    last && `last ${at(last.plannedAt)} ${last.ok ? "done" : `failed: ${last.error}`}`,
    added && `last job ${added.id}${lastJob?.id === added.id ? ` (${lastJob.state})` : ""}`,
    skipped && `skipped ${at(skipped.firstAt)} to ${at(skipped.lastAt)} (${skipped.why})`,
    backfill && `backfill ${at(backfill.reachedAt ?? backfill.firstAt)} to ${at(backfill.lastAt)}`,
  ];
  return facts.filter(Boolean).join("; ");
}

const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
] as const;

/** Formats an interval without rounding it, such as `90 min` or `1500 ms`. */
function formatInterval(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms % each === 0) ?? ["ms", 1];
  return `${ms / size} ${unit}`;
}
