/**
 * The backend's side of a worker: its turns, and the expiry of its claims. A turn stores outcomes,
 * renews all of the worker's claims and claims new jobs.
 *
 * Invariants:
 * - I1 An outcome counts only if its claim is the job's latest. That claim may have expired.
 * - I2 A turn has no effect if it arrives out of order, or after the worker's claims have expired.
 * - I3 A cancelled job ends as cancelled, whatever its handler does.
 * - I4 Lost claims fail a job only if its worker held no other job.
 *
 * Cost: a turn reads and writes about 6 keys for each job that it claims or ends.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import {
  type Failure,
  failureFields,
  hasLostTooMany,
  LOST_BEFORE_ALONE,
  LOST_ERROR,
  OUTAGE_MS,
  outageGraceMs,
  withAttempt,
} from "../../kit/attempt-history.ts";
import { RENEW_SHARE } from "../../kit/claim.ts";
import * as is from "../../kit/schema.ts";
import { chargeRate, type ExpireArgs, type Jobs, type JobToAdd, type QueueArgs } from "./jobs.ts";
import type { Job, Tries, WorkerRecord } from "./layout.ts";
import {
  addFields,
  claimText,
  holderOf,
  jitterOf,
  jobNumber,
  jobRecord,
  linesSchema,
  LOG_LINES_MAX,
  notesSchema,
  PLAIN,
  PRIORITY_MAX,
  priorityText,
  rateSchema,
  readJob,
  retryDelay,
  triesOf,
  workerOf,
} from "./layout.ts";

/** A change that commits together with a job's success. A key without a value is deleted. */
export type Change =
  | { readonly do: "write"; readonly key: string; readonly value?: string | undefined }
  | ({ readonly do: "add" } & QueueArgs & JobToAdd);

/** A transaction on etcd has room for this many added jobs, beside the end of one job. */
export const CHANGES_MAX = 8;

/** A worker's report on one of its jobs. `Outcome` in the kit explains the values of `is`. */
export interface Report extends Failure {
  readonly job: string;
  /** The revision of the claim. */
  readonly claim: number;
  /** The worker's name when it claimed the job, if it has a new name now. */
  readonly worker?: string | undefined;
  readonly is: "done" | "failed" | "refused" | "lost" | "release" | "progress";
  readonly isUnstarted?: boolean | undefined;
  readonly value?: unknown;
  readonly changes?: readonly Change[] | undefined;
  /** The retry policy for a failed attempt, if it is not the one that is stored with the job. */
  readonly retry?: readonly number[] | undefined;
  /** The log of this attempt. Only in `progress` reports. */
  readonly lines?: readonly string[] | undefined;
}

export interface Turn {
  readonly worker: string;
  /** The worker's process, such as `billing@pod-7`. */
  readonly by: string;
  /** The sequence number of this turn, starting at 1. */
  readonly turn: number;
  readonly claimMs: number;
  readonly reports: readonly Report[];
  /** The number of jobs that the worker can start. */
  readonly want: number;
  /** True if the worker is stopping, so its entry can be deleted. */
  readonly leaves?: boolean | undefined;
  /** `concurrency` and `rate` are limits for the whole queue. */
  readonly concurrency?: number | undefined;
  readonly rate?: readonly number[] | undefined;
  /** If set, the worker stops claiming at the first job with another priority. */
  readonly priority?: number | undefined;
  /** Stored in the worker's record. */
  readonly version?: number | undefined;
}

/** The parts of a job that its worker needs. The store logs each reply, so a small one matters. */
export interface ClaimedJob extends Pick<
  Job,
  "payload" | "id" | "addedAt" | "plannedAt" | "timeoutMs" | "traceparent"
> {
  readonly name: string;
  /** The revision of the claim. */
  readonly claim: number;
  readonly attempt: number;
  /** The number of earlier claims that were lost. */
  readonly lost?: number | undefined;
  readonly attempts: number;
  /** Set if the job's result is stored. */
  readonly hasResult?: true | undefined;
}

export type TurnResult =
  | {
      readonly is: "claimed";
      readonly tokenBase: number;
      readonly jobs: readonly ClaimedJob[];
      /** When to ask again, in ms, because the queue's rate limit then allows another job. */
      readonly pauseMs?: number | undefined;
      /** Set if the worker is idle, so it is woken when there is work. */
      readonly idleSince?: number | undefined;
    }
  /** The worker's claims have expired. */
  | { readonly is: "lost" };

/** The key of a claim ends the worker with `/`. */
export const workerId: is.Schema<string> = is.where(
  is.key,
  "an id without /",
  (id) => !id.includes("/"),
);

const changeSchema = is.variants<Change, "do">(
  "do",
  {},
  {
    write: { key: is.key, value: is.optional(is.bytes) },
    add: { prefix: is.prefix, ...addFields },
  },
);

const reportSchema = is.struct<Report>({
  job: is.bytes,
  claim: is.count,
  worker: is.optional(workerId),
  is: is.oneOf("done", "failed", "refused", "lost", "release", "progress"),
  isUnstarted: is.optional(is.flag),
  value: is.optional(is.json),
  changes: is.optional(is.list(changeSchema, CHANGES_MAX)),
  retry: is.optional(is.list(is.durationMs, 3)),
  lines: is.optional(linesSchema),
  ...failureFields,
});

const turnFields: is.FieldsOf<Turn> = {
  worker: workerId,
  by: is.shortText,
  turn: is.count,
  claimMs: is.durationMs,
  reports: is.list(reportSchema),
  want: is.count,
  leaves: is.optional(is.flag),
  concurrency: is.optional(is.positive),
  rate: is.optional(rateSchema),
  priority: is.optional(is.integerBetween(-PRIORITY_MAX, PRIORITY_MAX)),
  version: is.optional(is.count),
};

/** The requests of a worker. */
export type WorkerStep =
  | ({ readonly do: "turn" } & Turn)
  | ({ readonly do: "claims" } & KnownClaims);

/** Asks for the worker's claims, except those in `knows`. A worker asks after a reply was lost. */
interface KnownClaims {
  readonly worker: string;
  readonly knows: Record<string, number>;
}

export const workerStepFields: {
  readonly turn: is.FieldsOf<Turn>;
  readonly claims: is.FieldsOf<KnownClaims>;
} = { turn: turnFields, claims: { worker: workerId, knows: is.numbersByName } };

export const expireArgs: is.Schema<ExpireArgs> = is.struct({
  prefix: is.prefix,
  worker: workerId,
  by: is.optional(is.shortText),
});

/** A worker without jobs stays registered for this long, so that it rarely has to take a turn. */
export const IDLE_MS = 90_000;
export const IDLE_TURN_MS: number = IDLE_MS * RENEW_SHARE;
/** A job whose payload workers refuse waits this long for one that accepts it. Then it fails. */
const REFUSED_MS = 3_600_000;
const REFUSED_RETRY_MS = 5_000;
/** A turn stops claiming jobs once their payloads total this many bytes. */
const PAYLOAD_BYTES = 1_048_576;
/** The maximum number of worker records that one operation reads. */
export const WORKERS_MAX = 900;
/** The maximum number of claimed jobs that `claimsOf` reads. */
const CLAIMS_MAX = 10_000;
/**
 * The maximum number of jobs that a deadline ends in one transaction. Ending a job touches up to 30
 * keys, because it may release waiting jobs, unblock a parent or create a replacement job.
 */
export const ENDED_PAGE = 3;
/** A turn skips jobs whose ordering key is rate-limited. It examines this many extra jobs instead. */
const SKIPPED_MAX = 4;

/** Functions that tests replace to inject bugs. */
export interface QueueRules {
  /** Returns the claim that a report refers to, or undefined if the worker has lost it. */
  readonly claimOf: (jobs: Jobs, worker: string, report: Report) => KeyValue | undefined;
}

export const RULES: QueueRules = {
  claimOf: (jobs, worker, { job, claim }) => {
    const kv = jobs.get(`c${worker}/${job}`);
    return kv?.modRevision === claim ? kv : undefined;
  },
};

export function takeTurn(jobs: Jobs, step: Turn): TurnResult {
  const { worker, by, turn, claimMs, want, leaves, version } = step;
  const { tx } = jobs;
  // Claims take little room, and without them a store that is full of jobs could not drain.
  if (step.reports.every((report) => report.is === "release")) tx.useReserve("locks");
  const before = workerOf(jobs.get(`w${worker}`));
  if (before === undefined ? turn !== 1 : before.turn >= turn) return { is: "lost" };
  jobs.isInTurn = true;
  jobs.idle.arrive(worker);
  let claims = before?.claims ?? 0;
  for (const report of step.reports) {
    const claim = RULES.claimOf(jobs, report.worker ?? worker, report);
    if (claim === undefined) applyLateReport(jobs, report);
    else if (applyReport(jobs, report, claim, by) && report.worker === undefined) claims--;
  }
  const result = claimJobs(jobs, step, claims);
  const { taken, isCutShort, isAtLimit } = result;
  claims = Math.max(0, claims + taken.length);
  if (leaves === true && claims === 0) removeWorker(jobs, worker, before);
  else {
    const until = Math.ceil(tx.now + (claims === 0 ? Math.max(claimMs, IDLE_MS) : claimMs));
    const graceMs = outageGraceMs(claimMs);
    storeWorker(jobs, worker, { by, turn, claims, until, graceMs, version }, before?.dueAt);
  }
  const claimed = { is: "claimed", tokenBase: tx.tokenBase, jobs: taken } as const;
  if (want > taken.length && !isCutShort && leaves !== true)
    return { ...claimed, ...goIdle(jobs, worker, step, result) };
  jobs.idle.remove(worker);
  if (isAtLimit !== true) jobs.wakeIfReady();
  return claimed;
}

/** Marks a worker as idle, because it got fewer jobs than it wanted. See `TurnResult`. */
export function goIdle(
  jobs: Jobs,
  worker: string,
  { concurrency, rate, priority }: Pick<Turn, "concurrency" | "rate" | "priority">,
  { pauseMs, isAtLimit }: ClaimResult,
): { readonly idleSince: number; readonly pauseMs: number | undefined } {
  const waitMs = Math.min(pauseMs ?? Infinity, IDLE_TURN_MS);
  const isAwaited = pauseMs !== undefined && jobs.idle.expect(worker, jobs.tx.now + waitMs);
  // During a deployment, another worker may have a higher concurrency or rate.
  const isLimited = isAtLimit === true || priority !== undefined;
  const isHeldBack = pauseMs !== undefined || (isLimited && jobs.hasReady());
  const limits = JSON.stringify([concurrency, rate, priority]);
  return {
    idleSince: jobs.idle.add(worker, limits, isHeldBack),
    pauseMs: isAwaited ? waitMs : undefined,
  };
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
    return jobs.putJson(`w${worker}`, { ...record, dueAt });
  if (dueAt !== undefined) tx.cancelDue(dueAt, `${prefix}w${worker}`);
  tx.due(record.until, `${prefix}w${worker}`, jobs.deadlines.expire, { prefix, worker });
  jobs.putJson(`w${worker}`, { ...record, dueAt: record.until });
}

export function removeWorker(jobs: Jobs, worker: string, record: WorkerRecord | undefined): void {
  if (record !== undefined) jobs.tx.cancelDue(record.dueAt, `${jobs.prefix}w${worker}`);
  jobs.delete(`w${worker}`);
}

/** Ends one page of the claims of a worker that has stopped reporting. */
export function expireWorker(jobs: Jobs, args: ExpireArgs, page: number = ENDED_PAGE): void {
  const { tx, prefix } = jobs;
  const { worker } = args;
  const record = workerOf(jobs.get(`w${worker}`));
  if (record !== undefined) {
    const { until, claims, graceMs } = record;
    if (until > tx.now) return storeWorker(jobs, worker, record, undefined);
    if (claims > 0 && graceMs > 0 && tx.now - until > OUTAGE_MS) {
      const extended = { ...record, until: Math.ceil(tx.now + graceMs), graceMs: 0 };
      return storeWorker(jobs, worker, extended, undefined);
    }
  }
  jobs.delete(`w${worker}`);
  jobs.idle.remove(worker);
  // The ended claims may have kept other workers at the queue's concurrency limit.
  if ((record?.claims ?? 0) > 0) jobs.wakeIfReady();
  const by = record?.by ?? args.by ?? "";
  const again = (): void =>
    tx.due(tx.now, `${prefix}w${worker}`, jobs.deadlines.expire, { prefix, worker, by });
  const claims = jobs.scan(`c${worker}/`, page);
  for (const [at, { rest: name, value, modRevision }] of claims.entries()) {
    const job = jobs.job(name);
    if (at > 0 && jobs.isPageFull) return again();
    jobs.delete(`c${worker}/${name}`);
    if (job === undefined) continue;
    const tries = { ...asLost(jobs, triesOf(value), by), lostClaim: modRevision };
    endAttempt(jobs, name, job, tries, isCulprit(job, tries) && record?.claims === 1);
  }
  if (claims.length === page) again();
}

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
    jobs.tx.delete(claim.key);
    jobs.delete(`j${report.job}`);
    return true;
  }
  const job = jobs.job(report.job);
  if (job === undefined) return false;
  if (report.is === "progress") storeNotes(jobs, job, report);
  else {
    jobs.tx.delete(claim.key);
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
  const { modRevision = 0 } = jobs.get(`j${report.job}`) ?? {};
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
  const { name, state, job } = found;
  // Take back what the expiry has recorded.
  const { lost = 1, history = [], count, refusedAt } = found.tries;
  const [earlier, { by = "", startedAt } = {}] = [history.slice(0, -1), history.at(-1)];
  const error = earlier.at(-1)?.error;
  const tries = { count, lost: lost - 1, history: earlier, error, startedAt, refusedAt, receipt };
  if (state !== "failed") {
    jobs.removeEntry(found);
    applyOutcome(jobs, job, tries, report, by);
  } else if (report.is === "done" && (job.id === undefined || jobs.ownerOf(job.id) === name)) {
    // The failure has freed the slot of the job's key already.
    jobs.removeEntry(found);
    succeed(jobs, job, withEnded(jobs, tries, by), report, false);
  } else return false;
  return true;
}

function applyOutcome(jobs: Jobs, job: Job, tries: Tries, report: Report, by: string): void {
  const { job: name, is: outcome, error, stack } = report;
  const { now } = jobs.tx;
  const isCancelled = jobs.isCancelled(name);
  // Most jobs succeed and are not kept, so they need no history.
  if (outcome === "done" && !isCancelled && (job.keep[0] ?? 0) === 0 && jobs.owner === undefined)
    return succeed(jobs, job, tries, report, true);
  if (outcome === "refused" || report.isUnstarted === true) jobs.owner?.returned(name, job);
  const uncounted = { ...tries, count: Math.max(0, tries.count - 1), startedAt: undefined };
  if (isCancelled) return jobs.end(name, job, uncounted, { is: "cancelled", result: report.value });
  if (outcome === "release") return endAttempt(jobs, name, job, uncounted, false);
  if (outcome === "lost") {
    const lost = asLost(jobs, tries, by);
    return endAttempt(jobs, name, job, lost, isCulprit(job, lost));
  }
  if (outcome === "refused") {
    const { refusedAt = now } = tries;
    jobs.put(`y${name}`, "");
    const isFinal = now - refusedAt >= REFUSED_MS;
    const refused = { ...uncounted, error, refusedAt };
    // Idle workers take turns. After a fixed delay, a job could meet the same one every time.
    const delayMs = REFUSED_RETRY_MS * jitterOf(jobNumber(name) + now - refusedAt);
    return endAttempt(jobs, name, job, refused, isFinal, now + Math.ceil(delayMs));
  }
  if (tries.refusedAt !== undefined) jobs.delete(`y${name}`);
  const ended = { ...withEnded(jobs, tries, by, error, stack), refusedAt: undefined };
  if (outcome === "done") return succeed(jobs, job, ended, report, true);
  const failures = tries.count - (tries.lost ?? 0);
  const { retry = job.retry } = report;
  const isFinal = report.final === true || failures >= (retry[0] ?? 1);
  const delayMs = report.retryAfterMs ?? retryDelay(name, Math.max(1, failures), retry);
  const retryAt = Math.max(now, report.retryAtMs ?? now + delayMs);
  const isRejected = report.final === true && report.hasSucceeded !== true;
  endAttempt(jobs, name, job, ended, isFinal, retryAt, isRejected);
}

function succeed(jobs: Jobs, job: Job, tries: Tries, report: Report, hasSlot: boolean): void {
  jobs.end(report.job, job, tries, { is: "done", result: report.value }, hasSlot);
  for (const change of report.changes ?? []) {
    if (change.do === "add")
      jobs
        .other(change.prefix)
        .create({ ...change.job, id: undefined, isParent: undefined }, change);
    else if (change.value === undefined) jobs.tx.delete(change.key as Bytes);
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
  const isReplaced = job.id !== undefined && jobs.replacement(job.id) !== undefined;
  if (isReplaced || jobs.isCancelled(name)) jobs.end(name, job, tries, { is: "cancelled" });
  else if (isFinal) jobs.end(name, job, tries, { is: "failed", isRejected });
  else if (retryAt === undefined) jobs.ready(name, job, tries);
  else jobs.delay(name, job.key === undefined ? tries : { ...tries, slot: true }, retryAt);
}

/** Adds the running attempt to the history. */
function withEnded(jobs: Jobs, tries: Tries, by: string, error?: string, stack?: string): Tries {
  const { now: endedAt } = jobs.tx;
  const { startedAt = endedAt, ...others } = tries;
  const ended = { attempt: tries.count, by, startedAt, endedAt, error, stack };
  return { ...others, error: error ?? tries.error, history: withAttempt(tries.history, ended) };
}

function asLost(jobs: Jobs, tries: Tries, by: string): Tries {
  return { ...withEnded(jobs, tries, by, LOST_ERROR), lost: (tries.lost ?? 0) + 1 };
}

function isCulprit({ retry: [attempts = 1] }: Job, { lost = 0 }: Tries): boolean {
  return hasLostTooMany(lost, attempts);
}

function storeNotes(jobs: Jobs, job: Job, { job: name, claim, value, lines = [] }: Report): void {
  const old = jobs.getJson(`l${name}`, notesSchema);
  const all = old?.earlier.concat(old.claim === claim ? [] : old.lines) ?? [];
  const earlier = all.slice(Math.max(0, all.length + lines.length - LOG_LINES_MAX));
  const progress = value === undefined ? old?.progress : value;
  jobs.putJson(`l${name}`, { claim, progress, earlier, lines });
  if (old === undefined && job.isUnreadable !== true)
    jobs.put(`j${name}`, jobRecord.encode({ ...job, hasNotes: true }));
}

/** Returns the readable records of the workers. */
export function workersOf(jobs: Jobs): readonly WorkerRecord[] {
  return jobs.scan("w", WORKERS_MAX).flatMap((each) => workerOf(each) ?? []);
}

/** Lists the jobs that a worker has claimed, except those in `knows`. Writes nothing. */
export function claimsOf(jobs: Jobs, worker: string, knows: Record<string, number>): TurnResult {
  const unknown = jobs
    .scan(`c${worker}/`, CLAIMS_MAX)
    .flatMap(({ rest: name, value, modRevision: claim }) => {
      const job = knows[name] === claim ? undefined : jobs.job(name);
      if (job === undefined || job.isUnreadable === true) return [];
      const { count: attempt, lost } = triesOf(value);
      return claimedJob(name, job, claim, attempt, lost);
    });
  return { is: "claimed", tokenBase: jobs.tx.tokenBase, jobs: unknown };
}

function claimedJob(
  name: string,
  job: Job,
  claim: number,
  attempt: number,
  lost?: number,
): ClaimedJob {
  const { payload, id, addedAt, plannedAt, timeoutMs, traceparent } = job;
  const attempts = job.retry[0] ?? 1;
  const hasResult = (job.keep[0] ?? 0) > 0 || job.parent !== undefined || undefined;
  return {
    name,
    claim,
    attempt,
    lost,
    attempts,
    hasResult,
    payload,
    id,
    addedAt,
    plannedAt,
    timeoutMs,
    traceparent,
  };
}

export interface ClaimResult {
  readonly taken: readonly ClaimedJob[];
  readonly pauseMs?: number | undefined;
  /** True if the turn stopped early, although more jobs may be ready. */
  readonly isCutShort: boolean;
  /** True if the queue's concurrency limit lets no other worker claim a job. */
  readonly isAtLimit?: boolean | undefined;
}

/** Without `worker`, each job is claimed by a holder of its own. */
type Wanted = Pick<Turn, "want" | "concurrency" | "rate" | "priority"> & {
  readonly worker: string | undefined;
};

/** Claims ready jobs. Tenants take turns. A tenant's jobs go by priority, then oldest first. */
export function claimJobs(
  jobs: Jobs,
  { worker, want, concurrency, rate, priority }: Wanted,
  claims: number,
): ClaimResult {
  const { tx } = jobs;
  const taken: ClaimedJob[] = [];
  if (want === 0 || jobs.get("q") !== undefined) return { taken, isCutShort: false };
  let allowed = Infinity;
  if (concurrency !== undefined) {
    // Each claim that is held by id is one more record.
    const records = Math.min(WORKERS_MAX + concurrency, Number.MAX_SAFE_INTEGER);
    const others = jobs.scan("w", records).filter(({ rest }) => rest !== worker);
    const running = others.reduce((sum, each) => sum + (workerOf(each)?.claims ?? 0), claims);
    allowed = concurrency - running;
  }
  const limit = Math.min(want, allowed);
  let [bytes, pauseMs, left] = [0, 0, limit + SKIPPED_MAX];
  // A job that must run alone is the last of its turn.
  const isTurnFull = (): boolean =>
    bytes >= PAYLOAD_BYTES || (taken.at(-1)?.lost ?? 0) >= LOST_BEFORE_ALONE;
  let started: readonly number[] = (rate && jobs.numbers("a")) ?? [];
  while (taken.length < limit && !isTurnFull() && pauseMs === 0 && left > 0) {
    const next = jobs.nextTenant();
    if (next === undefined) break;
    const { tenant } = next;
    const room = Math.min(limit - taken.length, next.turns, left);
    let served = 0;
    for (const { rest, value } of jobs.scan(`r${tenant}/`, room)) {
      if (isTurnFull() || (priority !== undefined && !rest.startsWith(priorityText(priority))))
        break;
      const name = rest.slice(2);
      const kv = jobs.get(`j${name}`);
      const job = kv === undefined ? undefined : readJob(kv);
      const tries = triesOf(value);
      // Only a worker loop can hold back a job until the others have ended.
      if (worker === undefined && taken.length > 0 && (tries.lost ?? 0) >= LOST_BEFORE_ALONE) break;
      if (job?.isUnreadable === true) {
        jobs.delete(`r${tenant}/${rest}`);
        jobs.setAside(name, job, tries, true);
        bytes += kv?.value.length ?? 0;
        served++;
        continue;
      }
      const counted = rate === undefined ? started : chargeRate(started, tx.now, rate);
      if (typeof counted === "number") {
        pauseMs = counted - tx.now;
        break;
      }
      const startsAt = job === undefined ? undefined : jobs.chargeKeyRate(job);
      if (startsAt === undefined) started = counted;
      jobs.delete(`r${tenant}/${rest}`);
      served++;
      if (kv === undefined || job === undefined) continue;
      if (startsAt !== undefined) {
        jobs.delay(name, { ...tries, slot: true }, startsAt);
        continue;
      }
      jobs.put(`c${worker ?? holderOf(name)}/${name}`, claimText(job, tries, tx.now));
      taken.push(claimedJob(name, job, tx.commitRevision, tries.count + 1, tries.lost));
      bytes += kv.value.length;
    }
    jobs.requeueTenant(tenant, served);
    left -= served;
    if (served === 0) break;
  }
  if (rate !== undefined && taken.length > 0) jobs.put("a", started.join(" "));
  const isCutShort = isTurnFull() || (limit > 0 && left === 0);
  const isAtLimit = taken.length >= allowed;
  return { taken, pauseMs: pauseMs > 0 ? pauseMs : undefined, isCutShort, isAtLimit };
}
