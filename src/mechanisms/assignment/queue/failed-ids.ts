/**
 * Any number of failed jobs can have the same id, and `replace` deletes only the latest holder.
 *
 * Invariant: while a failed job is kept, the queue knows whether a later job has replaced it.
 */
import type { Jobs } from "./jobs.ts";
import { type Job, jobName, jobNumber, keys } from "./layout.ts";

/** Call this when a job begins or ceases to be kept as failed. */
export function countFailed(jobs: Jobs, { id }: Job, by: 1 | -1): void {
  if (id === undefined) return;
  const [count = 0, replacement = 0] = jobs.numbers(keys.failedWithId(id));
  if (count + by > 0) jobs.put(keys.failedWithId(id), `${count + by} ${replacement}`);
  else jobs.delete(keys.failedWithId(id));
}

/** Records that the job `name` replaces all failed jobs with its id. */
export function replaceFailed(jobs: Jobs, name: string, id: string): void {
  const [count] = jobs.numbers(keys.failedWithId(id));
  if (count !== undefined) jobs.put(keys.failedWithId(id), `${count} ${jobNumber(name)}`);
}

/** Returns the name of the job that has replaced a failed job, if any. */
export function replacementOf(jobs: Jobs, name: string, { id }: Job): string | undefined {
  const [, replacement = 0] = id === undefined ? [] : jobs.numbers(keys.failedWithId(id));
  return replacement > jobNumber(name) ? jobName(replacement) : undefined;
}
