/**
 * Lets other clients store an outcome. On etcd, a commit conflicts with whatever they write
 * while it is on its way. So a worker whose turn keeps losing stores the job's reports under a key of their
 * own, which cannot conflict. A deadline then applies them, and any client can fire it.
 *
 * Invariant: the worker goes on with its turn, and keeps its claim. Only the first of the two finds
 * that claim, so the outcome counts once. After the deadline, the turn has little left to write.
 */
import * as is from "../../kit/schema.ts";
import type { Jobs } from "./jobs.ts";
import { keys, workerId, workerOf } from "./layout.ts";
import { applyReport, reportSchema } from "./reports.ts";

/** The progress of one job, if any, and its outcome. */
const reportsSchema = is.list(reportSchema, 2);

export const handOverSchema = is.shape({
  prefix: is.prefix,
  worker: workerId,
  job: is.key,
  reports: reportsSchema,
});
export type HandOver = is.Read<typeof handOverSchema>;

export function handOver(jobs: Jobs, { prefix, worker, job, reports }: HandOver): true {
  const [{ tx, deadlines }, key] = [jobs, keys.handedOver(worker, job)];
  jobs.putJson(key, reports);
  tx.setDeadline(tx.now, prefix + key, deadlines.expire, { prefix, worker, handedOver: job });
  return true;
}

export function applyHandedOver(jobs: Jobs, worker: string, job: string): void {
  const [key, record] = [keys.handedOver(worker, job), workerOf(jobs.get(keys.worker(worker)))];
  const claim = jobs.get(keys.claim(worker, job));
  const reports = claim && jobs.getJson(key, reportsSchema);
  jobs.delete(key);
  if (claim === undefined || record === undefined) return;
  // The worker's turn then gets the notice of a final failure, and can report the original error.
  jobs.reporter = { worker, failures: [], claims: record.claims };
  for (const report of reports ?? []) {
    if (report.job !== job || report.claim !== claim.modRevision) return;
    if (!applyReport(jobs, report, claim, record.by)) continue;
    jobs.putJson(keys.worker(worker), { ...record, claims: Math.max(0, record.claims - 1) });
    return jobs.wakeIfReady();
  }
}
