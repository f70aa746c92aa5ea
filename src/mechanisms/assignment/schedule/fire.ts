/**
 * Fires a schedule that adds jobs to a queue. A deadline triggers this
 * procedure, so no user process needs to be running.
 *
 * Invariants:
 * - I1 One transaction adds the job, advances the schedule and sets the next deadline.
 * - I2 The procedure writes only to the queue named in its deadline. The caller who set that
 *   record had permission to write to that queue.
 *
 * Cost: about 8 reads and 8 writes per job.
 */
import { assert } from "../../../base/assert.ts";
import { utf8, type Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { unwrapStep } from "../../kit/batch.ts";
import { jobRecord, keys } from "../queue/layout.ts";
import { queueSteps } from "../queue/procedures.ts";
import { cronTimes } from "./cron.ts";
import { FIRE, queuePrefix, withDeadline, type FireArgs } from "./procedures.ts";
import { scheduleState, type ScheduleState, type Target } from "./state.ts";
import { decide, jobId, latestTime, markStarted, plannedTimes, type NextTime } from "./times.ts";
import * as is from "../../kit/schema.ts";
import { PAGE_BYTES, procedure } from "../../kit/procedure.ts";

/** The maximum number of jobs added per transaction, which may read and write only 96 keys. */
const PAGE = 6;
/** The polling interval while an overdue job waits for the schedule's previous job to end. */
const OVERLAP_POLL_MS = 1_000;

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
  const { times, target } = state.plan;
  if (target?.queue !== queue || state.paused === true) return;
  const next = plannedTimes(times, state.since, cronTimes);
  let dueAt: number | undefined = tx.now;
  // Each job holds a copy of the payload, which is part of the schedule's record.
  const page = Math.min(PAGE, Math.ceil(PAGE_BYTES / kv.value.length));
  for (let left = page; left > 0 && dueAt === tx.now; left--)
    [state, dueAt] = advance(tx, next, state, target);
  tx.put(kv.key, scheduleState.encode(withDeadline(tx, key, state, dueAt)));
}

/**
 * Adds the schedule's next job, or skips runs as its policy requires. Returns the new state and the
 * time at which to fire again.
 */
function advance(
  tx: Tx,
  next: NextTime,
  state: ScheduleState,
  target: Target,
): readonly [ScheduleState, number | undefined] {
  const { now } = tx;
  const decision = decide(next, state, now);
  if (decision.do === "wait") return [state, decision.until];
  if (decision.do === "skip")
    return [{ ...state, last: decision.skipped.to, skipped: decision.skipped }, now];
  const { at, backfill } = decision;
  const { added, plan } = state;
  if (plan.overlap === "allow" || added?.queue !== target.queue || hasEnded(tx, added)) {
    const job = { at, queue: target.queue, job: addJob(tx, target, at), addedAt: now, backfill };
    return [{ ...markStarted(state, at, backfill), added: job }, now];
  }
  // A run counts as overlapping only if it became due after the previous job was added. Backfill
  // jobs are never skipped and never cause a skip.
  const overlaps = at > added.addedAt && !backfill && !added.backfill;
  if (plan.overlap === "wait" || !overlaps) return [state, now + OVERLAP_POLL_MS];
  const skipped = { from: at, to: latestTime(next, at, now), why: "overlap" } as const;
  return [{ ...state, last: skipped.to, skipped }, now];
}

/** Adds the job for a planned time, unless it is already waiting or running. Returns its name. */
function addJob(tx: Tx, target: Target, at: number): string {
  const job = { ...target.job, id: utf8(jobId(target, at)), plannedAt: at };
  const prefix = queuePrefix(target.queue);
  const [outcome] = queueSteps.run(tx, [{ do: "add", prefix, job, delayMs: 0 }]);
  const added = unwrapStep(outcome);
  assert("name" in added, "an added job has a name");
  return added.name;
}

function hasEnded(tx: Tx, { queue, job }: NonNullable<ScheduleState["added"]>): boolean {
  const kv = tx.get((queuePrefix(queue) + keys.job(job)) as Bytes);
  // An unreadable job will not run, so the schedule must not wait for it.
  const found = kv && jobRecord.read(kv);
  return found === undefined || found.end !== undefined;
}
