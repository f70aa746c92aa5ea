/** What an operator can do to a run whose work has snoozed. Such a run does not need attention. */
import { retry } from "../../assignment/queue/job-steps.ts";
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { isRetrying, type Step } from "./layout.ts";
import { isPastPivot, type Machine } from "./machine.ts";

/** One request ends the snoozes of at most this many items of a step, to stay within its reads. */
const ITEMS_MAX = 16;

/** Ends the snoozes of the run's steps and items. Returns false if it has none. */
export function endSnoozes(jobs: Jobs, machine: Machine): boolean {
  const work = machine.run.steps.flatMap((step) => {
    const { items } = (step.state === "done" ? undefined : machine.fanOutOf(step)) ?? {};
    const open = items?.scan("o", ITEMS_MAX).map(({ index }) => items.get(index)?.job);
    return open ?? step.job;
  });
  const snoozing = work.filter((job) => job !== undefined).filter((job) => isSnoozing(jobs, job));
  return snoozing.filter((job) => retry(jobs, job).is === "ok").length > 0;
}

/**
 * If the step `name` must finish and is snoozing, makes it need attention, so that `skip` applies to it.
 * `skip` waits for parallel steps, so they must be snoozing or stuck too.
 */
export function giveUpSnoozing(jobs: Jobs, machine: Machine, name: string): void {
  const { run } = machine;
  const active = run.steps.filter((step) => step.job !== undefined && !isRetrying(step));
  const canGiveUp = ({ state, job = "" }: Step): boolean =>
    (state === "compensating" || (!run.cause && isPastPivot(run))) && isSnoozing(jobs, job);
  if (active.some((step) => step.name === name) && active.every(canGiveUp))
    for (const step of active) machine.markStuck(step, "it has snoozed");
}

function isSnoozing(jobs: Jobs, job: string): boolean {
  const found = jobs.find(job);
  return found?.tries.snoozed !== undefined && found.state !== "running";
}
