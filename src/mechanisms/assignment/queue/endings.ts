/**
 * Remembers how a deleted job has ended, so that `result` and `follow` can name every end.
 *
 * Invariant: for `ENDING_MS` after its end, a deleted job has an ending unless it is done, or
 * its queue was deleted.
 */
import { abridge } from "../../kit/values/error-text.ts";
import * as is from "../../kit/records/schema.ts";
import type { Jobs } from "./jobs.ts";
import { type Job, keys } from "./layout.ts";

export const ENDING_MS = 60_000;
const WHY_LENGTH_MAX = 200;

const endingSchema = is.shape({
  is: is.oneOf("failed", "cancelled", "replaced", "expired"),
  /** The error, or the reason of the cancellation. */
  why: is.optional(is.text),
  id: is.optional(is.bytes),
  addedAt: is.instantMs,
  endedAt: is.instantMs,
});
export type Ending = is.Read<typeof endingSchema>;
export type HowEnded = Pick<Ending, "is" | "why" | "endedAt">;

export function endingOf(jobs: Jobs, name: string): Ending | undefined {
  return jobs.getJson(keys.ending(name), endingSchema);
}

/** Stores the ending of a job that is being deleted. Returns false if it is too old to be kept. */
export function storeEnding(jobs: Jobs, name: string, job: Job, how: HowEnded): boolean {
  const { id, addedAt, keep } = job;
  const until = how.endedAt + Math.max(ENDING_MS, how.is === "failed" ? 0 : (keep[0] ?? 0));
  // A `JobOwner`, such as a saga, keeps its own record of how its jobs ended.
  if (jobs.owner !== undefined || jobs.isDeleting || until <= jobs.tx.now) return false;
  const why = how.why && abridge(how.why, WHY_LENGTH_MAX);
  jobs.putJson(keys.ending(name), { ...how, why, id, addedAt } satisfies Ending);
  jobs.put(keys.timed("ending", until, name), "");
  jobs.scheduleRipen("ending", until);
  return true;
}

export function deleteEnding(jobs: Jobs, name: string): void {
  jobs.dropId(name, endingOf(jobs, name)?.id);
  jobs.delete(keys.ending(name));
}
