/**
 * Runs the function that `onEnd` has added, as a job of its own. That job has a copy of all that the
 * function needs, so the run can be deleted meanwhile.
 *
 * Invariants:
 * - I1 The transaction that ends a run also adds this job, unless the saga's workers have no such function.
 * - I2 A worker that lacks the function leaves the job to another, as long as a live version has it.
 */
import { addNotice } from "../../assignment/queue/notices.ts";
import type { End, Jobs } from "../../assignment/queue/jobs.ts";
import type { Job, Tries } from "../../assignment/queue/layout.ts";
import { traceparentField } from "../../kit/object/diagnostics.ts";
import * as is from "../../kit/records/schema.ts";
import { causeOf, reasonSchema, type Run, runId, shortened, stepName } from "./layout.ts";
import type { Assignment } from "./assignment.ts";

export const STUCK_HOOKS = "X";
export const HOOK_NAME = "onEnd";

/** The payload of the job. */
export const runEndSchema = is.shape({
  id: runId,
  nonce: is.shortText,
  input: is.optional(is.json),
  traceparent: traceparentField,
  tracedAt: is.optional(is.instantMs),
  state: is.oneOf("done", "compensated", "deleted"),
  cause: is.optional(
    is.shape({ reason: reasonSchema, step: is.optional(stepName), error: is.text }),
  ),
});
export type RunEnd = is.Read<typeof runEndSchema>;

/** Describes a run that has finished, or an open one that is being deleted. */
export function runEndOf(id: string, run: Run): RunEnd {
  const { nonce, input, traceparent, tracedAt } = run;
  const state = run.state === "done" || run.state === "compensated" ? run.state : "deleted";
  return { id, nonce, input, traceparent, tracedAt, state, cause: causeOf(run) };
}

/** `isExpected` is true if a live version has the function. */
export function hookAssignmentOf({ state, ...end }: RunEnd, isExpected = false): Assignment {
  const hook = { state, isExpected };
  return { ...end, action: "end", step: { name: HOOK_NAME }, earlier: [], hook, mustFinish: true };
}

/** Reports the job once, when it has used up its attempts. */
export function markHookStuck(jobs: Jobs, end: RunEnd, name: string, job: Job, tries: Tries): void {
  if (jobs.get(STUCK_HOOKS + name) === undefined) notify(jobs, end, name, job, tries);
  jobs.putJson(STUCK_HOOKS + name, { id: end.id, error: shortened(tries.error ?? "") });
}

export const stuckHookSchema = is.shape({ id: runId, error: is.text });

export function hookEnded(
  jobs: Jobs,
  end: RunEnd,
  name: string,
  job: Job,
  tries: Tries,
  how: End,
): void {
  if (tries.error !== undefined) jobs.delete(STUCK_HOOKS + name);
  if (how.is === "failed") notify(jobs, end, name, job, tries);
}

function notify(jobs: Jobs, end: RunEnd, name: string, job: Job, tries: Tries): void {
  addNotice(jobs, name, { ...job, payload: hookAssignmentOf(end) }, tries);
}
