/**
 * Gives a worker a job that must run alone. A busy worker does not claim such a job. It takes no
 * more jobs, and the job is delayed until the worker's handlers have ended or have run for `aloneMs`.
 *
 * Invariants:
 * - I1 The job is claimed when it can start, so a pause and the rates apply to it as to any job.
 * - I2 The delay ends by itself if the worker stops reporting.
 * - I3 Meanwhile the job reserves one slot and one start of its tenant. Otherwise the tenant's other
 *   jobs could starve it.
 */
import { awaitWorker, claimJobs, type ClaimResult } from "./claiming.ts";
import type { Jobs } from "./jobs.ts";
import { aloneMsOf } from "./layout.ts";
import type { Turn } from "./turn.ts";

/** Claims the jobs of a turn. `awaited` is `awaits` of the worker's previous turn. */
export function claimForWorker(
  jobs: Jobs,
  turn: Turn & Pick<ClaimResult, "passedTo">,
  awaited: string | undefined,
): ClaimResult {
  const found = awaited === undefined ? undefined : jobs.find(awaited);
  const aloneMs = found && aloneMsOf(found.tries);
  if ((found?.state !== "ready" && found?.state !== "delayed") || aloneMs === undefined)
    return claimJobs(jobs, turn);
  const { name, job, tries } = found;
  jobs.removeEntry(found);
  if ((turn.busyMs ?? Infinity) < aloneMs) {
    awaitWorker(jobs, name, tries);
    return { taken: [], isCutShort: false, awaits: name };
  }
  jobs.admit(name, job, { ...tries, slot: true });
  const result = claimJobs(jobs, turn, { ...found, tries: { ...tries, slot: undefined } });
  return result.pauseMs === undefined ? result : { ...result, awaits: name };
}
