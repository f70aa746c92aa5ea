/** The mark of a queue's deletion that is under way. `deletion.ts` describes it. */
import type { Jobs } from "./jobs.ts";
import { jobNumber, keys, SNOOZED } from "./layout.ts";

export function markOf(jobs: Jobs): readonly string[] {
  const value = jobs.get(keys.paused)?.value;
  return value === undefined || value === SNOOZED ? [] : value.split("/");
}

/** Reports whether a deletion that is under way will remove a job. */
export function isToBeDeleted(jobs: Jobs, name: string): boolean {
  return jobNumber(name) <= Number.parseFloat(markOf(jobs)[0] ?? "");
}

/** Tells a deletion that is under way to leave a key. Returns false if that changes nothing. */
export function keepThroughDeletion(jobs: Jobs, key: string): boolean {
  const parts = markOf(jobs);
  if (!parts[0] || parts.includes(key)) return false;
  jobs.put(keys.paused, [...parts, key].join("/"));
  return true;
}
