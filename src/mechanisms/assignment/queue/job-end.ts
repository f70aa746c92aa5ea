/** Waits for the end of a job, and words the ends that have no result. */
import type { KeyValue } from "../../../contract/requests.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import { notFound } from "../../kit/object/results.ts";
import type { Ending } from "./endings.ts";
import type { FoundJob } from "./jobs.ts";
import { type Job, jobRecord, keys } from "./layout.ts";

/** Returns undefined after `waitMs`. "gone" means that the job's record was deleted. */
export async function awaitEnd(
  on: PrimitiveObject,
  { name, job }: FoundJob,
  options: WaitOptions,
): Promise<Job["end"] | "gone"> {
  const key = on.key(keys.job(name));
  const check = (kv: KeyValue | undefined): Job["end"] | "gone" => {
    const stored = kv && jobRecord.decode(kv);
    return stored?.addedAt === job.addedAt ? stored.end : "gone";
  };
  // Reading the record throws the error that explains what is wrong with it.
  if (job.isUnreadable === true) return await waitForKey(on, key, options, check);
  return job.end ?? (await waitForKey(on, key, options, check));
}

export function refusalOf(
  on: PrimitiveObject,
  id: string,
  ending: Pick<Ending, "is" | "why"> | undefined,
): Refused<Ending["is"] | "not-found"> {
  const item = `${on.itemName} ${id}`;
  if (ending === undefined) return notFound(item);
  const why = {
    failed: ending.why ?? "the job failed",
    cancelled: `${item} was cancelled: ${ending.why ?? ""}`,
    replaced: `${item} was replaced by a later one with its id`,
    expired: `${item} has expired: ${ending.why ?? ""}`,
  }[ending.is];
  return { ok: false, reason: ending.is, why };
}
