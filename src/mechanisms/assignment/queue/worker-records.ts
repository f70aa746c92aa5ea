/** Stores the workers of a queue, and ends the claims of one that has stopped reporting. */
import { OUTAGE_MS, outageGraceMs } from "../../kit/worker/attempt-history.ts";
import * as is from "../../kit/records/schema.ts";
import { keys, ranges, triesOf, workerId, workerOf, type WorkerRecord } from "./layout.ts";
import { applyHandedOver } from "./hand-over.ts";
import type { ExpireArgs, Jobs } from "./jobs.ts";
import { wakeForNotices } from "./notices.ts";
import { loseClaim } from "./reports.ts";
import type { DefinedPolicy } from "./policy.ts";

export const expireArgs: is.Schema<ExpireArgs> = is.struct({
  prefix: is.prefix,
  worker: workerId,
  by: is.optional(is.shortText),
  definition: is.optional(is.shortText),
  handedOver: is.optional(is.key),
});

/**
 * The maximum number of jobs that a deadline ends in one transaction. Ending a job touches up to 30
 * keys, because it may release waiting jobs, unblock a parent or create a replacement job.
 */
export const ENDED_PAGE = 3;

/**
 * An outage can expire a worker that is still running. So its definition still counts as in use,
 * until this long after a worker with another definition reaches the backend.
 */
const RETURN_MS = 30_000;

/** Records that a worker with `policy` has called. Returns the id of its definition. */
export function arrive(jobs: Jobs, policy: DefinedPolicy | undefined): string | undefined {
  const [before, id] = [jobs.stored.policy, policy && jobs.stored.arrive(policy)];
  // The awaited worker may be waiting out a rate that no longer applies.
  if (!jobs.stored.isInForce(before)) jobs.idle.wakeAnother();
  return id;
}

/** Counts a worker whose record had the definition `before`, and now has `after`. */
export function countWorker(jobs: Jobs, before?: string, after?: string, mayReturn = false): void {
  if ((before ?? after) === undefined || jobs.stored.policy === undefined) return;
  jobs.stored.change((definitions) => {
    const newest = definitions.newerThan().at(-1);
    definitions.count(before, after);
    for (const each of definitions.all)
      if (each.id === after) each.aliveUntil = undefined;
      else if (each.id === before && mayReturn) each.aliveUntil = Number.MAX_SAFE_INTEGER;
      else if (after !== undefined)
        each.aliveUntil &&= Math.min(each.aliveUntil, jobs.tx.now + RETURN_MS);
    // In a rollback, wake an older worker, because its next turn restores its policy.
    const next = definitions.newerThan().at(-1);
    if (after === undefined && next !== undefined && next !== newest) jobs.idle.wakeAnother();
  });
}

/** Stores a worker. Its deadline, at `dueAt`, moves only if it would fire too late. */
export function storeWorker(
  jobs: Jobs,
  worker: string,
  record: Omit<WorkerRecord, "dueAt">,
  dueAt: number | undefined,
): void {
  const { tx, prefix } = jobs;
  if (dueAt !== undefined && dueAt <= record.until)
    return jobs.putJson(keys.worker(worker), { ...record, dueAt });
  if (dueAt !== undefined) tx.cancelDeadline(dueAt, prefix + keys.worker(worker));
  tx.setDeadline(record.until, prefix + keys.worker(worker), jobs.deadlines.expire, {
    prefix,
    worker,
    definition: record.definition,
  });
  jobs.putJson(keys.worker(worker), { ...record, dueAt: record.until });
}

export const heartbeatSchema = is.shape({
  prefix: is.prefix,
  worker: workerId,
  claimMs: is.durationMs,
});
export type Heartbeat = is.Read<typeof heartbeatSchema>;

/** Renews all claims of a worker. Returns false if they have ended. */
export function renewWorker(jobs: Jobs, { worker, claimMs }: Heartbeat): boolean {
  const record = workerOf(jobs.get(keys.worker(worker)));
  if (record === undefined) return false;
  const until = Math.max(record.until, Math.ceil(jobs.tx.now + claimMs));
  storeWorker(jobs, worker, { ...record, until, graceMs: outageGraceMs(claimMs) }, record.dueAt);
  return true;
}

export function removeWorker(jobs: Jobs, worker: string, record: WorkerRecord | undefined): void {
  if (record !== undefined) jobs.tx.cancelDeadline(record.dueAt, jobs.prefix + keys.worker(worker));
  jobs.delete(keys.worker(worker));
}

/** Removes a worker by force, but keeps its deadline. A worker that still runs registers again. */
export function dropWorker(
  jobs: Jobs,
  worker: string,
  record: Pick<WorkerRecord, "definition"> | undefined = workerOf(jobs.get(keys.worker(worker))),
): void {
  jobs.delete(keys.worker(worker));
  jobs.idle.remove(worker);
  countWorker(jobs, record?.definition, undefined, true);
}

/** Ends one page of the claims of a worker that has stopped reporting. */
export function expireWorker(jobs: Jobs, args: ExpireArgs, page: number = ENDED_PAGE): void {
  const { tx, prefix } = jobs;
  const { worker, handedOver } = args;
  if (handedOver !== undefined) return applyHandedOver(jobs, worker, handedOver);
  const kv = jobs.get(keys.worker(worker));
  const record = workerOf(kv);
  if (record !== undefined) {
    const { until, claims, graceMs } = record;
    if (until > tx.now) return storeWorker(jobs, worker, record, undefined);
    if (claims > 0 && graceMs > 0 && tx.now - until > OUTAGE_MS) {
      const extended = { ...record, until: Math.ceil(tx.now + graceMs), graceMs: 0 };
      return storeWorker(jobs, worker, extended, undefined);
    }
  }
  dropWorker(jobs, worker, record ?? (kv && args));
  if (record !== undefined) wakeForNotices(jobs);
  // The ended claims may have kept other workers at the queue's concurrency limit.
  if ((record?.claims ?? 0) > 0 || args.by !== undefined) jobs.wakeIfReady();
  const by = record?.by ?? args.by ?? "";
  const again = (): void =>
    tx.setDeadline(tx.now, prefix + keys.worker(worker), jobs.deadlines.expire, {
      prefix,
      worker,
      by,
    });
  const claims = jobs.scan(ranges.claims(worker), page);
  for (const [at, { rest: name, value, modRevision }] of claims.entries()) {
    if (at > 0 && jobs.isPageFull) return again();
    const job = jobs.job(name);
    jobs.removeClaim(prefix + keys.claim(worker, name), value);
    if (job === undefined) continue;
    loseClaim(jobs, name, job, { ...triesOf(value), lostClaim: modRevision }, by, record?.claims);
  }
  if (claims.length === page) again();
}
