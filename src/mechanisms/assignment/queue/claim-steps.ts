/**
 * The backend's side of claims that callers hold by id, without a worker loop. Each such claim is
 * stored as a worker that holds one job, so outcomes and expiry follow the same rules.
 *
 * Invariants:
 * - I1 Each claim has its own deadline. Extending or ending one changes no other.
 * - I2 A step names a claim by its job and token. It reaches only keys of that job and its queue.
 * - I3 A caller that waits is an idle worker, so it is woken in turn with the others.
 * - I4 No claim lasts beyond its job's `timeoutMs`, and no later success counts.
 */
import { utf8 } from "../../../base/bytes.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { type Failure, failureFields, outageGraceMs } from "../../kit/worker/attempt-history.ts";
import { snoozeSchema } from "../../kit/worker/snooze.ts";
import { keyPart } from "../../kit/values/name.ts";
import * as is from "../../kit/records/schema.ts";
import type { Jobs } from "./jobs.ts";
import {
  CALLER_SIGN,
  holderOf,
  type Job,
  jobOfHolder,
  keys,
  linesSchema,
  ranges,
  type Tries,
  triesOf,
  workerId,
  workerOf,
} from "./layout.ts";
import { type ClaimedJob, claimJobs } from "./claiming.ts";
import { applyLateReport, applyReport, type Report, storeNotes } from "./reports.ts";
import { goIdle, IDLE_MS, IDLE_TURN_MS, type Turn } from "./turn.ts";
import { arrive, countWorker, removeWorker, storeWorker } from "./worker-records.ts";
import { policySchema } from "./policy.ts";

interface ClaimStep extends Pick<Turn, "by" | "want" | "policy"> {
  readonly claimMs?: number | undefined;
  /** The name under which the caller waits, or has waited before this step. */
  readonly waiter: string;
  /** True if the caller waits when it gets no job. */
  readonly waits: boolean;
}

export interface ClaimRef {
  readonly job: string;
  readonly token: number;
}

interface RenewStep extends ClaimRef, Pick<Report, "value" | "lines"> {
  readonly claimMs?: number | undefined;
}

export interface ReportStep extends ClaimRef, Failure {
  readonly is: "done" | "failed" | "snoozed" | "refused" | "release";
  readonly snooze?: Report["snooze"];
  readonly value?: unknown;
}

/** The requests of a caller that holds claims by id. */
export type CallerStep =
  | ({ readonly do: "claim" } & ClaimStep)
  | ({ readonly do: "renew" } & RenewStep)
  | ({ readonly do: "report" } & ReportStep);

const refFields: is.FieldsOf<ClaimRef> = { job: workerId, token: is.count };

export const callerStepFields: {
  readonly claim: is.FieldsOf<ClaimStep>;
  readonly renew: is.FieldsOf<RenewStep>;
  readonly report: is.FieldsOf<ReportStep>;
} = {
  claim: {
    by: is.shortText,
    claimMs: is.optional(is.durationMs),
    want: is.count,
    policy: is.optional(policySchema),
    waiter: workerId,
    waits: is.flag,
  },
  renew: {
    ...refFields,
    value: is.optional(is.json),
    lines: is.optional(linesSchema),
    claimMs: is.optional(is.durationMs),
  },
  report: {
    ...refFields,
    is: is.oneOf("done", "failed", "snoozed", "refused", "release"),
    snooze: is.optional(snoozeSchema),
    value: is.optional(is.json),
    ...failureFields,
  },
};

export interface Taken {
  readonly is: "taken-jobs";
  readonly tokenBase: number;
  readonly jobs: readonly ClaimedJob[];
  /** When the jobs were claimed, in ms. See `claimEnd`. */
  readonly at: number;
  readonly claimMs: number;
  /** The policy in force, if it is not the caller's. */
  readonly policy?: Turn["policy"];
  /** Set if the caller is idle: when it must ask again even if nothing wakes it, in ms. */
  readonly pauseMs?: number | undefined;
  /** Set if the step stopped early, although more jobs may be ready. */
  readonly isCutShort?: true | undefined;
}

/** Why a step on a claim was refused. `why` is the reason of a cancellation. */
export interface ClaimEnded {
  readonly is: "claim-ended";
  readonly reason: "lost" | "not-found" | "cancelled" | "timeout";
  readonly why?: string | undefined;
}

export type Renewed = { readonly is: "renewed"; readonly until: number } | ClaimEnded;
export type Reported = { readonly is: "ok"; readonly duplicate: boolean } | ClaimEnded;

const TIMEOUT_ERROR = "TIMEOUT: ";
/** On etcd, each worker that a claim reads is one of 128 conditions. */
const LOOPS_MAX = 16;

/** Returns `until`, or the end of the attempt's time limit if that is earlier. */
export function claimEnd(
  { timeoutMs = Infinity }: Pick<Job, "timeoutMs">,
  startedAt: number,
  until: number,
): number {
  return Math.ceil(Math.min(until, startedAt + timeoutMs));
}

export function claim(jobs: Jobs, step: ClaimStep): Taken {
  const [{ tx }, { by, waits }] = [jobs, step];
  const waiter = CALLER_SIGN + step.waiter;
  // Claims may use the store's reserve. Otherwise a store that is full of jobs could not drain.
  tx.useReserve("locks");
  const yields = step.policy && jobs.stored.otherThan(step.policy) && hasDefinedLoop(jobs);
  const definition = yields ? undefined : arrive(jobs, step.policy);
  const { claimMs = jobs.policyFor(step.policy).shortClaimMs } = step;
  jobs.isInTurn = true;
  jobs.idle.arrive(waiter);
  const result = claimJobs(jobs, { ...step, worker: undefined });
  const isOneOfMany = result.taken.length > 1 || undefined;
  const held = { by, turn: 0, claims: 1, isOneOfMany, claimMs, graceMs: outageGraceMs(claimMs) };
  for (const job of result.taken) {
    const until = claimEnd(job, tx.now, tx.now + claimMs);
    storeWorker(jobs, holderOf(job.name), { ...held, until, timeoutMs: job.timeoutMs }, undefined);
  }
  // The process counts as a worker between its calls too.
  keepRegistered(jobs, CALLER_SIGN + utf8(keyPart(by)) + (definition ?? ""), by, definition);
  const taken = {
    is: "taken-jobs",
    tokenBase: tx.tokenBase,
    jobs: result.taken,
    at: tx.now,
    claimMs,
    policy: jobs.stored.otherThan(step.policy),
    isCutShort: result.isCutShort || undefined,
  } as const;
  if (waits && result.taken.length === 0 && !result.isCutShort) {
    keepRegistered(jobs, waiter, by);
    return { ...taken, pauseMs: goIdle(jobs, waiter, {}, result).pauseMs ?? IDLE_TURN_MS };
  }
  const record = workerOf(jobs.get(keys.worker(waiter)));
  if (record !== undefined) removeWorker(jobs, waiter, record);
  jobs.idle.remove(waiter);
  if (result.isAtLimit !== true) jobs.wakeIfReady();
  return taken;
}

/** Reports whether a worker loop has a definition. Its policy wins, because a caller of `claim` may be a one-off script. */
function hasDefinedLoop(jobs: Jobs): boolean {
  return jobs.scan(ranges.workers, LOOPS_MAX, CALLER_SIGN).some((kv) => workerOf(kv)?.definition);
}

/** Stores a worker without jobs. Most calls write nothing, so polling an empty queue is a read. */
function keepRegistered(jobs: Jobs, worker: string, by: string, definition?: string): void {
  const kv = jobs.get(keys.worker(worker));
  const [before, until] = [workerOf(kv), Math.ceil(jobs.tx.now + IDLE_MS)];
  if (before !== undefined && before.until > until - IDLE_TURN_MS) return;
  storeWorker(
    jobs,
    worker,
    { by, turn: 0, claims: 0, until, graceMs: 0, definition },
    before?.dueAt,
  );
  countWorker(jobs, kv && definition, definition);
}

export function renew(jobs: Jobs, step: RenewStep): Renewed {
  const [{ job: name }, { now }] = [step, jobs.tx];
  const [entry, record] = [entryOf(jobs, step), workerOf(jobs.get(keys.worker(holderOf(name))))];
  const job = jobs.job(name);
  if (job === undefined) return { is: "claim-ended", reason: "not-found" };
  if (entry === undefined || record === undefined) return endOf(jobs, step);
  if (jobs.isCancelled(name)) return cancellationOf(jobs, name);
  const { startedAt = now } = triesOf(entry.value);
  if (now - startedAt >= (job.timeoutMs ?? Infinity))
    return record.isOneOfMany ? endOf(jobs, step) : timeOut(jobs, step, job);
  const { claimMs = Math.max(record.claimMs ?? 0, jobs.policy.shortClaimMs) } = step;
  // A delayed request must not end the claim before a deadline that its holder has been given.
  const until = claimEnd(job, startedAt, Math.max(record.until, now + claimMs));
  const renewed = { ...record, until, graceMs: outageGraceMs(claimMs) };
  storeWorker(jobs, holderOf(name), renewed, record.dueAt);
  if (step.value !== undefined || step.lines !== undefined)
    storeNotes(jobs, job, { ...step, is: "progress", claim: entry.modRevision }, true);
  return { is: "renewed", until };
}

/** If `worker` is a claim by id that has reached its job's `timeoutMs`, fails that attempt. */
export function timeOutHolder(jobs: Jobs, worker: string): void {
  const name = jobOfHolder(worker);
  if (name === undefined) return;
  const [entry, job] = [jobs.get(keys.claim(worker, name)), jobs.job(name)];
  const { until = 0, isOneOfMany } = workerOf(jobs.get(keys.worker(worker))) ?? {};
  if (entry === undefined || job?.timeoutMs === undefined || isOneOfMany) return;
  const { startedAt = Infinity } = triesOf(entry.value);
  if (Math.min(until, jobs.tx.now) >= startedAt + job.timeoutMs)
    timeOut(jobs, { job: name, token: jobs.tx.tokenBase + entry.modRevision }, job);
}

function timeOut(jobs: Jobs, { job, token }: ClaimRef, { timeoutMs }: Job): ClaimEnded {
  const why = `took longer than ${timeoutMs} ms`;
  report(jobs, { job, token, is: "failed", error: TIMEOUT_ERROR + why });
  return { is: "claim-ended", reason: "timeout", why };
}

/** Returns when the attempt of a claim began, if it still holds its job and that time is known. */
function startOf(jobs: Jobs, ref: ClaimRef): number | undefined {
  const [entry, record] = [entryOf(jobs, ref), workerOf(jobs.get(keys.worker(holderOf(ref.job))))];
  return entry === undefined || record?.isOneOfMany ? undefined : triesOf(entry.value).startedAt;
}

export function report(jobs: Jobs, step: ReportStep): Reported {
  const { job: name, token } = step;
  const job = step.is === "done" && !jobs.isCancelled(name) ? jobs.job(name) : undefined;
  if (
    job?.timeoutMs !== undefined &&
    jobs.tx.now - (startOf(jobs, step) ?? Infinity) >= job.timeoutMs
  )
    return timeOut(jobs, step, job);
  if (step.is === "release") jobs.tx.useReserve("locks");
  const [entry, receipt] = [entryOf(jobs, step), `${step.is} ${token}`];
  const given = { ...step, claim: token - jobs.tx.tokenBase };
  // Unlike a worker's turn, this step claims nothing. It wakes a worker once, at its end.
  jobs.isInTurn = true;
  const cancellation = entry && jobs.isCancelled(name) ? cancellationOf(jobs, name) : undefined;
  if (entry !== undefined) {
    const record = workerOf(jobs.get(keys.worker(holderOf(name))));
    if (!applyReport(jobs, given, entry, record?.by ?? "", receipt))
      return { is: "claim-ended", reason: "not-found" };
    removeWorker(jobs, holderOf(name), record);
  } else if (!applyLateReport(jobs, given, receipt)) return refusalOf(jobs, step, receipt);
  jobs.wakeIfReady();
  return cancellation ?? { is: "ok", duplicate: false };
}

/** Returns the state entry of a claim that still holds its job. */
function entryOf(jobs: Jobs, { job, token }: ClaimRef): KeyValue | undefined {
  const [kv, revision] = [jobs.get(keys.claim(holderOf(job), job)), token - jobs.tx.tokenBase];
  // Revision 0 stands for this transaction, and no caller can have that token yet.
  return revision > 0 && kv?.modRevision === revision ? kv : undefined;
}

function cancellationOf(jobs: Jobs, name: string): ClaimEnded {
  return { is: "claim-ended", reason: "cancelled", why: jobs.cancelReason(name) };
}

/** Explains why a report has changed nothing. */
function refusalOf(jobs: Jobs, ref: ClaimRef, receipt: string): Reported {
  return storedTries(jobs, ref.job)?.receipt === receipt
    ? { is: "ok", duplicate: true }
    : endOf(jobs, ref);
}

/** Explains why a claim no longer holds its job. */
function endOf(jobs: Jobs, { job, token }: ClaimRef): ClaimEnded {
  const tries = storedTries(jobs, job);
  if (tries === undefined) return { is: "claim-ended", reason: "not-found" };
  const { receipt, error = "" } = tries;
  if (receipt !== `failed ${token}` || !error.startsWith(`${TIMEOUT_ERROR}took longer`))
    return { is: "claim-ended", reason: "lost" };
  return { is: "claim-ended", reason: "timeout", why: error.slice(TIMEOUT_ERROR.length) };
}

function storedTries(jobs: Jobs, name: string): Tries | undefined {
  const running = jobs.get(keys.claim(holderOf(name), name));
  return running === undefined ? jobs.find(name)?.tries : triesOf(running.value);
}
