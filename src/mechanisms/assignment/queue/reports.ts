/**
 * Applies a worker's report to a job: its outcome, or its progress.
 *
 * Invariants:
 * - I1 An outcome counts only if its claim is the job's latest. That claim may have expired.
 * - I2 A cancelled job ends as cancelled, whatever its handler does.
 * - I3 A job that has failed for good stays failed. A late outcome only joins its history.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import {
  failureFields,
  hasLostTooMany,
  LOST_ERROR,
  withAttempt,
  REFUSED_MS,
  REFUSED_RETRY_MS,
} from "../../kit/worker/attempt-history.ts";
import * as is from "../../kit/records/schema.ts";
import { snoozeEnd, type SnoozeRequest, snoozeSchema } from "../../kit/worker/snooze.ts";
import { clearExpiry, expiryOf } from "./expiry.ts";
import { parkForPause, refundRates } from "./key-slots.ts";
import {
  addFields,
  ALONE_MS,
  aloneMsOf,
  formatJobId,
  suspectLossesOf,
  jitterOf,
  type Job,
  jobNumber,
  jsonBytes,
  keys,
  linesSchema,
  LOG_BYTES_MAX,
  LOG_LINES_MAX,
  notesSchema,
  PLAIN,
  priorityText,
  ranges,
  retryDelay,
  STATE_LETTERS,
  type Tries,
  triesOf,
  triesText,
  workerId,
} from "./layout.ts";
import { demoteMessage, isOutbox } from "./outbox-order.ts";
import { pauseUntil, scopeFor } from "./pauses.ts";
import type { FoundJob, Jobs, JobToAdd, QueueArgs } from "./jobs.ts";

/** A change that commits together with a job's success. A key without a value is deleted. */
export type Change =
  | { readonly do: "write"; readonly key: string; readonly value?: string | undefined }
  | ({ readonly do: "add" } & QueueArgs & JobToAdd);

/** A transaction on etcd has room for this many added jobs, beside the end of one job. */
export const CHANGES_MAX = 8;
/** From this lost claim on, the next attempt of a job that was alone is delayed. */
const LOST_BEFORE_PAUSE = 5;
/** A job that kills its process only after `ALONE_MS` may never be alone then. This lost claim fails it anyway. */
const LOST_BESIDE_OTHERS_MAX = 9;
const REFUSED_BACKOFF_MS = 60_000;

const changeSchema = is.variants<Change, "do">(
  "do",
  {},
  {
    write: { key: is.key, value: is.optional(is.bytes) },
    add: { prefix: is.prefix, ...addFields },
  },
);

/** A worker's report on one of its jobs. `Outcome` in the kit explains the values of `is`. */
export const reportSchema = is.shape({
  job: is.bytes,
  /** The revision of the claim. */
  claim: is.count,
  /** The worker's name when it claimed the job, if it has a new name now. */
  worker: is.optional(workerId),
  is: is.oneOf("done", "failed", "snoozed", "refused", "lost", "release", "progress"),
  snooze: is.optional(snoozeSchema),
  isUnstarted: is.optional(is.flag),
  value: is.optional(is.json),
  changes: is.optional(is.list(changeSchema, CHANGES_MAX)),
  /** The retry policy for a failed attempt, if it is not the one that is stored with the job. */
  retry: is.optional(is.list(is.durationMs, 3)),
  /** Asks the job's owner for more attempts than `retry` has. */
  mustFinish: is.optional(is.flag),
  /** The log of this attempt. Only in `progress` reports. */
  lines: is.optional(linesSchema),
  /** The claim under which this log began, if the worker has claimed the job again since. */
  firstClaim: is.optional(is.count),
  ...failureFields,
});
export type Report = is.Read<typeof reportSchema>;

/**
 * Applies a report on a job that is still claimed. Returns whether the claim has ended. See `Tries`
 * for `receipt`.
 */
export function applyReport(
  jobs: Jobs,
  report: Report,
  claim: KeyValue,
  by: string,
  receipt?: string,
): boolean {
  if (jobs.owner === undefined && isPlainSuccess(jobs, report, claim)) {
    jobs.removeClaim(claim.key, claim.value);
    jobs.delete(keys.job(report.job));
    jobs.history.ended(report.job, {}, triesOf(claim.value), "done");
    return true;
  }
  const job = jobs.job(report.job);
  if (job === undefined) return false;
  if (report.is === "progress") storeNotes(jobs, job, report);
  else {
    jobs.removeClaim(claim.key, claim.value);
    const tries = triesOf(claim.value);
    applyOutcome(jobs, job, receipt === undefined ? tries : { ...tries, receipt }, report, by);
  }
  return report.is !== "progress";
}

/** Reports whether the job only has to be deleted, so that its record need not be decoded. */
function isPlainSuccess(jobs: Jobs, report: Report, claim: KeyValue): boolean {
  if (report.is !== "done" || report.changes !== undefined || !claim.value.startsWith(PLAIN))
    return false;
  // The record must not have changed since the claim. Revision 0 stands for this transaction.
  const { modRevision = 0 } = jobs.get(keys.job(report.job)) ?? {};
  return modRevision > 0 && modRevision < claim.modRevision && !jobs.isCancelled(report.job);
}

/**
 * Applies an outcome whose claim has expired, if no worker has claimed the job since.
 * Returns whether it counts.
 */
export function applyLateReport(jobs: Jobs, report: Report, receipt?: string): boolean {
  if (report.is === "progress" || report.is === "lost") return false;
  const found = jobs.find(report.job);
  if (found?.tries.lostClaim !== report.claim) return false;
  if (found.state === "failed") {
    recordLateOutcome(jobs, found, report);
    return false;
  }
  // Take back what the expiry has recorded.
  const {
    lost = 1,
    history = [],
    count,
    cleared,
    wasClaimed,
    tenant,
    snoozes,
    snoozed,
  } = found.tries;
  const [earlier, { by = "", startedAt } = {}] = [history.slice(0, -1), history.at(-1)];
  const counts = { count, lost: lost - 1, cleared, tenant, snoozes, snoozed };
  const error = earlier.at(-1)?.error;
  const tries = { ...counts, history: earlier, error, startedAt, receipt, wasClaimed };
  jobs.removeEntry(found);
  applyOutcome(jobs, found.job, tries, report, by);
  return true;
}

/** Adds an outcome to the history of a job that has failed for good. */
function recordLateOutcome(jobs: Jobs, { tries, entry = "" }: FoundJob, report: Report): void {
  if (report.is !== "done" && report.is !== "failed") return;
  const { by = "", startedAt } = tries.history?.at(-1) ?? {};
  const { history } = withEnded(jobs, { ...tries, startedAt }, by, report.error, report.stack);
  jobs.put(entry, triesText({ ...tries, history, lostClaim: undefined }));
}

function applyOutcome(jobs: Jobs, job: Job, before: Tries, report: Report, by: string): void {
  const { job: name, is: outcome, error, stack } = report;
  const hasRun = outcome !== "refused" && report.isUnstarted !== true;
  const tries = hasRun ? clearExpiry(jobs, name, before) : before;
  const { now } = jobs.tx;
  const isCancelled = jobs.isCancelled(name);
  // Most jobs succeed and are not kept, so they need no history.
  if (outcome === "done" && !isCancelled && (job.keep[0] ?? 0) === 0 && jobs.owner === undefined)
    return succeed(jobs, job, tries, report);
  if (!hasRun) {
    jobs.owner?.returned(name, job);
    refundRates(jobs, job, tries.startedAt ?? 0);
  }
  const uncounted = { ...tries, count: Math.max(0, tries.count - 1), startedAt: undefined };
  const cleared = aloneMsOf(tries) === undefined ? tries.cleared : tries.lost;
  if (outcome === "snoozed") {
    const snoozed = { ...withoutRefusal(jobs, name, uncounted), cleared };
    return snooze(jobs, { name, job, tries: snoozed }, report.snooze ?? { delayMs: 0 }, by);
  }
  if (isCancelled)
    return jobs.end(name, job, hasRun && !jobs.owner ? tries : uncounted, {
      is: "cancelled",
      result: report.value,
    });
  if (outcome === "release") {
    const released = hasRun ? { ...withoutRefusal(jobs, name, uncounted), dueAt: now } : uncounted;
    return endAttempt(jobs, name, job, released, false);
  }
  if (outcome === "lost") return loseClaim(jobs, name, job, tries, by, jobs.reporter?.claims);
  if (outcome === "refused") return refuse(jobs, job, { ...uncounted, cleared }, report);
  const ended = {
    ...withEnded(jobs, withoutRefusal(jobs, name, tries), by, error, stack),
    cleared,
    snoozed: undefined,
  };
  if (outcome === "done") return succeed(jobs, job, ended, report);
  const failures = tries.count - (tries.lost ?? 0);
  const { retry = job.retry } = report;
  const goesOn = (): boolean =>
    report.mustFinish === true && jobs.owner?.keepsRetrying(name, job, ended) === true;
  const isFinal = report.final === true || (failures >= (retry[0] ?? 1) && !goesOn());
  const delayMs = report.retryAfterMs ?? retryDelay(name, Math.max(1, failures), retry);
  const retryAt = Math.max(now, report.retryAtMs ?? now + delayMs);
  const isRejected = report.final === true && report.hasSucceeded !== true;
  if (!isFinal) demoteMessage(jobs, name, failures, tries.startedAt ?? now);
  endAttempt(jobs, name, job, ended, isFinal, retryAt, isRejected);
}

/** A job that pauses others waits among them and not in a delay, so that none of them overtakes it. */
function snooze(
  jobs: Jobs,
  { name, job, tries: before }: Pick<FoundJob, "name" | "job" | "tries">,
  request: SnoozeRequest,
  by: string,
): void {
  const [{ now }, { reason }] = [jobs.tx, request];
  const until = snoozeEnd(request, now);
  const snoozed = { since: before.snoozed?.since ?? now, reason };
  const tries = { ...before, snoozes: (before.snoozes ?? 0) + 1, snoozed, dueAt: until };
  const scope = until > now ? scopeFor(request, job) : undefined;
  const id = jobs.owner?.idOf(job) ?? formatJobId(name, job);
  if (scope === undefined || !pauseUntil(jobs, scope, { until, id, by, reason }))
    return endAttempt(jobs, name, job, tries, false, until);
  if (scope.key === undefined || jobs.isCancelled(name) || jobs.isReplaced(name, job))
    return endAttempt(jobs, name, job, tries, false);
  parkForPause(jobs, name, job, tries);
}

function refuse(jobs: Jobs, job: Job, tries: Tries, { job: name, error }: Report): void {
  const [{ now }, route] = [jobs.tx, jobs.owner?.refused(job, error)];
  if (route !== undefined) jobs.setPriority(name, route.priority);
  if (route?.isRelease)
    return endAttempt(jobs, name, { ...job, priority: route.priority }, tries, false);
  const refusedAt = route?.isEndless ? now : (tries.refusedAt ?? now);
  // The value "e" says that all refusals so far were endless ones.
  if (!route?.isEndless) jobs.put(keys.refused(name), "");
  else if (jobs.get(keys.refused(name)) === undefined) jobs.put(keys.refused(name), "e");
  const isEndless = isOutbox(jobs) && job.retry[0] === Number.MAX_SAFE_INTEGER;
  const leftMs = isEndless ? REFUSED_MS : refusedAt + REFUSED_MS - now;
  const isFinal = leftMs <= 0;
  const waitedMs = now - (route?.isEndless ? job.addedAt : refusedAt);
  // During a deployment, a job may need several more offers to reach a new worker before it fails.
  const mostMs = Math.min(waitedMs / 2, Math.max(REFUSED_BACKOFF_MS, leftMs / 2));
  const backoffMs = refusalBackoffMs(jobs, job, mostMs);
  // Add jitter. Idle workers take turns, so a fixed delay could pick the same worker every time.
  const delayMs = Math.max(REFUSED_RETRY_MS, backoffMs) * jitterOf(jobNumber(name) + waitedMs);
  endAttempt(jobs, name, job, { ...tries, error, refusedAt }, isFinal, now + Math.ceil(delayMs));
}

/** Refused jobs go before newer ones. If they form a backlog, their retries would starve those. */
function refusalBackoffMs(jobs: Jobs, job: Job, mostMs: number): number {
  const ready = ranges.ready(job.tenant ?? "");
  const wasRefused = (entry: { readonly value: Bytes } | undefined): boolean =>
    entry !== undefined && triesOf(entry.value).refusedAt !== undefined;
  // A backlog can span tenants, so the scan continues with the next tenant.
  const [next] = jobs.scan(STATE_LETTERS.ready, 1, undefined, `${job.tenant ?? ""}/`);
  if (!wasRefused(next)) return 0;
  if (mostMs <= REFUSED_BACKOFF_MS) return mostMs;
  // While other jobs wait, a short limit would let a large backlog starve them.
  // Look behind the backlog first. On etcd, a read of the last ready job conflicts with every add.
  const newest = jobs.last(ranges.refused)?.key.slice((jobs.prefix + ranges.refused).length) ?? "";
  const [behind] = jobs.scan(ready, 1, undefined, priorityText(job.priority) + newest);
  return behind === undefined && wasRefused(jobs.last(ready)) ? REFUSED_BACKOFF_MS : mostMs;
}

function succeed(jobs: Jobs, job: Job, tries: Tries, report: Report): void {
  jobs.end(report.job, job, tries, { is: "done", result: report.value });
  for (const change of report.changes ?? []) {
    if (change.do === "add") {
      const target = jobs.other(change.prefix);
      const added = { ...change.job, id: undefined, isParent: undefined, mayRefuse: false };
      target.create(target.withPolicy(added), change);
    } else if (change.value === undefined) jobs.tx.delete(change.key as Bytes);
    else jobs.tx.put(change.key as Bytes, change.value as Bytes);
  }
}

/** Ends an unsuccessful attempt. The job runs again at `retryAt`, or by default at once. */
function endAttempt(
  jobs: Jobs,
  name: string,
  job: Job,
  tries: Tries,
  isFinal: boolean,
  retryAt?: number,
  isRejected?: boolean,
): void {
  const expiry = expiryOf(jobs, job, tries);
  if (jobs.isCancelled(name)) jobs.end(name, job, tries, { is: "cancelled" });
  else if (jobs.isReplaced(name, job))
    jobs.end(name, job, tries, { is: "cancelled", as: "replaced" });
  else if (expiry !== undefined) jobs.end(name, job, tries, expiry);
  else if (isFinal) jobs.end(name, job, tries, { is: "failed", isRejected });
  else requeue(jobs, name, job, tries, retryAt);
}

function requeue(jobs: Jobs, name: string, job: Job, tries: Tries, retryAt?: number): void {
  jobs.owner?.requeued(name, job);
  if (retryAt === undefined) return jobs.ready(name, job, tries);
  const slot = job.key !== undefined && ({ slot: true } as const);
  jobs.delay(name, { ...tries, dueAt: retryAt, ...slot }, retryAt);
}

/** A handler may have run, so the next refusal starts a new wait for another worker. */
function withoutRefusal(jobs: Jobs, name: string, { refusedAt, ...tries }: Tries): Tries {
  if (refusedAt !== undefined) jobs.delete(keys.refused(name));
  return tries;
}

/** Adds the running attempt to the history. */
function withEnded(jobs: Jobs, tries: Tries, by: string, error?: string, stack?: string): Tries {
  const { now: endedAt } = jobs.tx;
  const { startedAt = endedAt, ...others } = tries;
  const ended = { attempt: tries.count, by, startedAt, endedAt, error, stack };
  return { ...others, error: error ?? tries.error, history: withAttempt(tries.history, ended) };
}

/** Ends an attempt whose claim is lost. `claims` is the number of jobs that its worker had. */
export function loseClaim(
  jobs: Jobs,
  name: string,
  job: Job,
  before: Tries,
  by: string,
  claims = 0,
): void {
  const lost = (before.lost ?? 0) + 1;
  const begun = clearExpiry(jobs, name, withoutRefusal(jobs, name, before));
  const ended = withEnded(jobs, begun, by, LOST_ERROR);
  const tries = { ...ended, lost, dueAt: jobs.tx.now };
  const retryAt = pausesAfterLoss(jobs, before, claims) ? jobs.tx.now + ALONE_MS : undefined;
  endAttempt(jobs, name, job, tries, isCulprit(job, before, claims), retryAt);
}

/** Reports whether a job is delayed after a lost claim. Otherwise each restarted worker claims it first. */
function pausesAfterLoss({ tx, owner }: Jobs, before: Tries, claims: number): boolean {
  if (aloneMsOf(before) === undefined) return false;
  // Without a delay, a job with many attempts would crash every restarted worker.
  if (claims === 1) return owner === undefined && suspectLossesOf(before) + 1 >= LOST_BEFORE_PAUSE;
  // A worker runs one suspect job at a time. This one has hung, so delay it and let the next one try.
  return tx.now - (before.startedAt ?? tx.now) >= ALONE_MS;
}

/** Reports whether a lost claim fails the job. Beside other jobs, one of those may be the cause. */
function isCulprit({ retry: [attempts = 1] }: Job, before: Tries, claims: number): boolean {
  if (!hasLostTooMany((before.lost ?? 0) + 1, attempts)) return false;
  const wasAlone = aloneMsOf(before) !== undefined && claims === 1;
  return wasAlone || suspectLossesOf(before) + 1 >= LOST_BESIDE_OTHERS_MAX;
}

/** A report has all lines of its attempt. With `appends`, it has only the new ones. */
export function storeNotes(jobs: Jobs, job: Job, report: Report, appends = false): void {
  const { job: name, firstClaim: claim = report.claim, value, lines = [] } = report;
  const old = jobs.getJson(keys.notes(name), notesSchema);
  const progress = value === undefined ? old?.progress : value;
  const replaces =
    old?.claim === claim &&
    (!appends || JSON.stringify([old.lines, old.progress]) === JSON.stringify([lines, progress]));
  const all = old?.earlier.concat(replaces ? [] : old.lines) ?? [];
  let left = LOG_BYTES_MAX;
  const fits = (line: string): boolean => (left -= jsonBytes(line) + 1) >= 0;
  const latest = [...all, ...lines].slice(-LOG_LINES_MAX);
  const kept = latest.slice(latest.findLastIndex((line) => !fits(line)) + 1);
  const earlier = kept.splice(0, kept.length - lines.length);
  jobs.putJson(keys.notes(name), { claim, progress, earlier, lines: kept });
  if (old === undefined && job.isUnreadable !== true) jobs.putJob(name, { ...job, hasNotes: true });
}
