/** Replaces the payload of a failed or delayed job, in the transaction that retries it. */
import type { FoundJob, Jobs } from "./jobs.ts";
import { freeSlot } from "./key-slots.ts";
import { jobRecord, type JobRequest, keys } from "./layout.ts";

/** An edit that adds up to this many bytes may use the reserve, to help a full store drain. */
const CORRECTION_BYTES = 1_024;
/** Extra allowance for the `editedAt` field, which the backend adds. */
const STAMP_BYTES = 32;

/** Stores and returns the edited job. The caller has deleted its state entry, and adds the next one. */
export function editJob(
  jobs: Jobs,
  { name, job: old, tries }: FoundJob,
  edit: JobRequest,
): Pick<FoundJob, "job" | "tries"> {
  // An edit needs no key or tenant, because the old ones stay.
  const given = jobs.withPolicy({ ...edit, mayRefuse: false });
  jobs.backlog.requireRoom(given.tenant, old);
  const { payload, key = old.key, tenant = old.tenant, slots, rate } = given;
  const { weight = tenant === old.tenant ? old.weight : undefined } = given;
  const ordering = key !== old.key && { key, slots, rate };
  const editedAt = Math.max(jobs.tx.now, (old.editedAt ?? 0) + 1);
  const { payloadBytes, ...rest } = old;
  const job = { ...rest, payload, editedAt, tenant, weight, ...ordering, end: undefined };
  const oldBytes = (jobs.get(keys.job(name))?.value.length ?? 0) + (payloadBytes ?? 0);
  if (jobRecord.encode(job).length - oldBytes <= CORRECTION_BYTES + STAMP_BYTES)
    jobs.tx.useReserve("work");
  if (payloadBytes !== undefined) jobs.delete(keys.payload(name));
  jobs.putWithPayload(name, job);
  if (tenant !== old.tenant) jobs.tenants.track(old.tenant, name, "");
  if (ordering && tries.slot && old.key !== undefined) freeSlot(jobs, name, old.key);
  // A late outcome of the old payload must not end the job.
  const slot = ordering ? undefined : tries.slot;
  return { job, tries: { ...tries, tenant, slot, lostClaim: undefined } };
}
