/**
 * Connects a `job` step with the job that it has added to another queue. The step's own job is the
 * parent of that one, as in a flow. So it is blocked, holds no worker, and becomes ready when its child
 * has ended. A worker then turns the child's outcome into that of the step.
 *
 * Invariant: the step ends only after the job has ended, also when the run compensates.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { addParts, childSchema, type Outcome } from "../../assignment/queue/flows.ts";
import { cancel } from "../../assignment/queue/job-steps.ts";
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { keys, queueOf } from "../../assignment/queue/layout.ts";
import { missingParts } from "../../assignment/queue/policy.ts";
import type { NewJob, Step } from "./layout.ts";
import type { Runs } from "./runs.ts";

const MISSING: Outcome = { state: "failed", error: "its outcome is missing or unreadable" };

/** Returns why the queue refuses the job, if it does. */
export function refusalOf(jobs: Jobs, { prefix, job }: NewJob): string | undefined {
  if (!jobs.tx.may("write", prefix as Bytes))
    return `FORBIDDEN: the saga's worker may not write ${queueOf({ prefix })}`;
  const lack = jobs.other(prefix).lackOf(missingParts([job]));
  return lack && `INVALID: ${lack.what}. ${lack.remedy}`;
}

/** Adds `job` as the only child of the step's new job `own`. */
export function handOver(
  jobs: Jobs,
  own: string,
  job: NewJob,
  stepKey: string,
): Pick<Step, "job" | "handed"> {
  const single = { ...job.job, id: undefined, isParent: undefined, stepKey };
  const part = { ...job, job: single, onFailure: "ignore" } as const;
  addParts(jobs, [{ prefix: jobs.prefix, name: own }], [part, "end"]);
  const child = jobs.getJson(keys.child(own, 0), childSchema);
  return { job: own, handed: child && { prefix: child.prefix, name: child.name } };
}

export function handedOutcome(jobs: Jobs, { job = "" }: Step): Outcome {
  const { state, result, error } = jobs.getJson(keys.child(job, 0), childSchema) ?? MISSING;
  return { state, result, error };
}

/** See `Effects.stopHanded`. */
export function stopHanded(
  runs: Runs,
  id: string,
  step: Step,
  reason: string,
): Outcome | undefined {
  const [{ jobs }, { job, handed }] = [runs, step];
  const outcome = handedOutcome(jobs, step);
  if (outcome.state !== "pending" || handed === undefined) return outcome;
  if (runs.handsOver({ prefix: jobs.prefix, id }, [handed.prefix])) return undefined;
  const queue = jobs.other(handed.prefix);
  const { parent } = queue.job(handed.name) ?? {};
  if (parent?.prefix !== jobs.prefix || parent.name !== job) return MISSING;
  if (!queue.isCancelled(handed.name)) cancel(queue, handed.name, reason);
  const after = handedOutcome(jobs, step);
  return after.state === "pending" ? undefined : after;
}
