/**
 * Applies an outcome that a store of data format 2 can hold. A worker on etcd then stored the reports
 * of a job under a key of their own, with a deadline. Nothing writes such a key any more.
 */
import * as is from "../../kit/records/schema.ts";
import type { Jobs } from "./jobs.ts";
import { keys, workerOf } from "./layout.ts";
import { applyReport, reportSchema } from "./reports.ts";

/** The progress of one job, if any, and its outcome. */
const reportsSchema = is.list(reportSchema, 2);

export function applyHandedOver(jobs: Jobs, worker: string, job: string): void {
  const key = keys.handedOver(worker, job);
  const record = workerOf(jobs.get(keys.worker(worker)));
  const claim = jobs.get(keys.claim(worker, job));
  const reports = claim && jobs.getJson(key, reportsSchema);
  jobs.delete(key);
  if (claim === undefined || record === undefined) return;
  for (const report of reports ?? []) {
    if (report.job !== job || report.claim !== claim.modRevision) return;
    if (!applyReport(jobs, report, claim, record.by)) continue;
    jobs.putJson(keys.worker(worker), { ...record, claims: Math.max(0, record.claims - 1) });
    return jobs.wakeIfReady();
  }
}
