/**
 * Fires a schedule that adds jobs to a queue. A deadline triggers this
 * procedure, so no user process needs to be running.
 *
 * Invariants:
 * - I1 One transaction adds the job, advances the schedule and sets the next deadline.
 * - I2 The procedure writes only to the queue named in its deadline. The caller who set that
 *   deadline had permission to write to that queue.
 *
 * Cost: about 8 reads and 8 writes per job.
 */
import { assert } from "../../../base/assert.ts";
import { utf8, type Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { unwrapStep } from "../../kit/records/batch.ts";
import { jobsOf, queueSteps } from "../queue/procedures.ts";
import { cronTimes } from "./cron.ts";
import { putSchedule } from "./expiry.ts";
import { expectLastJob, queuePrefix } from "./last-job.ts";
import {
  FIRE,
  isWaitingForJob,
  markJob,
  POLL_MS_MAX,
  skipStranded,
  stateOfJob,
  withDeadline,
  type FireArgs,
} from "./procedures.ts";
import { type Added, type Plan, scheduleState, type ScheduleState, type Target } from "./state.ts";
import { decide, jobId, markStarted, owedTimes, type OwedTimes } from "./times.ts";
import * as is from "../../kit/records/schema.ts";
import { PAGE_BYTES, procedure } from "../../kit/records/procedure.ts";

/** The maximum number of jobs added per transaction, which may read and write only 96 keys. */
const PAGE = 6;
/**
 * The minimum polling interval while an overdue job waits for the schedule's previous job to end.
 * The interval starts short, so that a schedule with short jobs can catch up. It grows with the age
 * of the previous job, up to `POLL_MS_MAX`.
 */
const POLL_MS_MIN = 50;

export const fire: Procedure<FireArgs, void> = {
  ...procedure(
    FIRE.name,
    is.struct<FireArgs>({ key: is.key, queue: is.text }),
    addDueJobs,
    (args) => FIRE.contention(args),
  ),
  // Not a `deadlineProcedure`: its jobs are new data, so it must not use the reserve.
  isDeadline: true,
  ignoresRevisions: true,
};

function addDueJobs(tx: Tx, { key, queue }: FireArgs): void {
  const kv = tx.get(key as Bytes);
  if (kv === undefined) return;
  let state = scheduleState.decode(kv);
  const { target } = state.plan;
  if (target?.queue !== queue || state.paused === true) return;
  const times = owedTimes(state, cronTimes);
  let dueAt: number | undefined = tx.now;
  // Each job holds a copy of the payload, which is part of the schedule's record.
  const page = Math.min(PAGE, Math.ceil(PAGE_BYTES / kv.value.length));
  for (let left = page; left > 0 && dueAt === tx.now; left--)
    [state, dueAt] = advance(tx, times, state, target);
  putSchedule(tx, kv.key, withDeadline(tx, key, state, dueAt));
}

/**
 * Adds the schedule's next job, or skips runs as its policy requires. Returns the new state and the
 * time at which to fire again.
 */
function advance(
  tx: Tx,
  times: OwedTimes,
  before: ScheduleState,
  target: Target,
): readonly [ScheduleState, number | undefined] {
  const [{ now }, { added, plan, run }] = [tx, before];
  // A run from before the change to `addTo` may have no worker left to take it over.
  if (run !== undefined && run.until <= now) {
    const job = addJob(tx, plan, target, run.at, run.backfill === true);
    return [{ ...before, run: undefined, added: job }, now];
  }
  if (run !== undefined && plan.overlap !== "allow") return [before, run.until];
  const mayOverlap = plan.overlap === "allow" || added === undefined;
  const previous = mayOverlap ? "ended" : stateOfJob(tx, added, plan);
  const isBusy = !mayOverlap && (previous === "open" || previous === "queued");
  const wasBusy = !mayOverlap && isWaitingForJob(before, now);
  let state: ScheduleState = { ...before, waitedAt: undefined };
  if (isBusy || wasBusy) state = markJob(state, now, previous === "queued");
  const decision = decide(times, state, now);
  if (decision.do === "wait") {
    const until = Math.min(decision.until ?? Infinity, run?.until ?? Infinity);
    return [state, until < Infinity ? until : undefined];
  }
  if (decision.do === "skip")
    return [{ ...state, last: decision.skipped.to, skipped: decision.skipped }, now];
  if (isBusy) {
    const pollMs = Math.min(Math.max(now - added.addedAt, POLL_MS_MIN), POLL_MS_MAX);
    // A job that an extra run has delayed causes a skip only if it lasts a whole interval. So poll
    // just before that interval ends, and again when it ends.
    const longAt = added.backfill ? Infinity : added.addedAt + decision.at - state.last;
    const checks = [now + pollMs, longAt - 1, longAt].filter((at) => at > now);
    return [{ ...state, waitedAt: now }, Math.min(...checks)];
  }
  const { at, backfill } = decision;
  const started = markStarted(skipStranded(tx, state), at, backfill);
  return [{ ...started, added: addJob(tx, plan, target, at, backfill) }, now];
}

/** Adds the job for a planned time, unless it is already waiting or running. */
function addJob(tx: Tx, { times }: Plan, target: Target, at: number, backfill: boolean): Added {
  const recurs = (times.cron ?? times.everyMs) !== undefined || undefined;
  const prefix = queuePrefix(target.queue);
  const job = {
    ...target.job,
    // The schedule's copy of the policy may be stale, so send it only if the queue has no policy.
    policy: jobsOf(tx, prefix).stored.policy ? undefined : target.job.policy,
    id: utf8(jobId(target, at)),
    plannedAt: at,
    recurs,
    mayRefuse: false,
  };
  expectLastJob(tx, target);
  const [outcome] = queueSteps.run(tx, [{ do: "add", prefix, job, delayMs: 0 }]);
  const added = unwrapStep(outcome);
  assert("name" in added, "an added job has a name");
  return { at, queue: target.queue, job: added.name, addedAt: tx.now, backfill };
}
