/**
 * A notice says that a job has failed for good. It is stored with the failure, and deleted when a
 * worker confirms that its listener has had it.
 *
 * Invariants:
 * - I1 One worker at a time holds a notice. If that worker's record is gone, any other may take it.
 * - I2 A notice expires, so a queue without workers does not collect them.
 * - I3 A notice that outlasts its job shares the key of a large payload, until the job is retried.
 *   Whichever of them is deleted last deletes that key.
 * - I4 A retry in a nearly full store copies no payload. The job lists the notice in `unreported`
 *   instead, and leaves its payload to that notice when it is deleted. But a full store must drain, so
 *   without workers only a notice that outlasts the job gets it.
 */
import { readJson } from "../../kit/record.ts";
import * as is from "../../kit/schema.ts";
import type { ClaimedJob } from "./claiming.ts";
import type { Jobs } from "./jobs.ts";
import {
  afterInstant,
  CALLER_SIGN,
  encodeInstant,
  instantOf,
  type Job,
  jsonBytes,
  keys,
  maxAttemptsOf,
  ranges,
  type Tries,
  UNREPORTED_MAX,
  workerId,
} from "./layout.ts";

/** A notice lasts as long as its failed job is kept, and at least this long. */
const KEEP_MS_MIN = 86_400_000;
/** A notice that outlasts its job keeps a payload of up to this size. A saga's data fits. */
const PAYLOAD_BYTES_MAX = 300_000;
/** The number of notices that a turn reads. */
const PAGE = 4;
const NOTICES = ranges.timed("notice");
/** How a notice that shares a payload begins. Other notices can be too large to parse many of them. */
const SHARING = '{"payloadBytes":';

const noticeSchema = is.shape({
  /** The size of the payload that it shares (I3). */
  payloadBytes: is.optional(is.count),
  error: is.text,
  attempt: is.count,
  attempts: is.count,
  addedAt: is.instantMs,
  editedAt: is.optional(is.number),
  resets: is.optional(is.count),
  plannedAt: is.optional(is.instantMs),
  id: is.optional(is.bytes),
  tenant: is.optional(is.bytes),
  key: is.optional(is.bytes),
  copy: is.optional(is.shape({ payload: is.optional(is.json) })),
  worker: is.optional(workerId),
});
type Notice = is.Read<typeof noticeSchema>;

/** A notice as its worker gets it. */
export interface FailedJob {
  readonly notice: string;
  readonly error: string;
  readonly job: ClaimedJob;
  readonly hasPayload: boolean;
}

/**
 * Stores a notice, and returns whether it shares the payload. During a worker's turn, that worker
 * gets it, and knows the payload already.
 */
export function addNotice(jobs: Jobs, name: string, job: Job, tries: Tries): boolean {
  const [{ count: attempt, lost = 0, error = "" }, { tenant, key }] = [tries, job];
  const attempts = maxAttemptsOf({ attempts: Math.ceil(job.retry[0] ?? 1), lost });
  const [{ addedAt, plannedAt, id, keep }, { tx, prefix, reporter }] = [job, jobs];
  const isOutlasted = (keep[1] ?? 0) < KEEP_MS_MIN;
  const payloadBytes = isOutlasted && isKept(job) ? job.payloadBytes : undefined;
  const copy = isOutlasted && payloadBytes === undefined ? copyOf(jobs, name, job) : undefined;
  const facts = { attempt, attempts, addedAt, editedAt: job.editedAt, plannedAt, id, tenant, key };
  const notice: Notice = {
    payloadBytes,
    error,
    ...facts,
    resets: job.resets,
    copy,
    worker: reporter?.worker,
  };
  const rest = noticeOf(name, job, tx.now + (keep[1] ?? 0));
  jobs.putJson(NOTICES + rest, notice);
  // A notice that outlasts its job needs its own deadline. Other notices are deleted with the job.
  if (isOutlasted)
    tx.setDeadline(instantOf(rest), prefix + NOTICES + rest, jobs.deadlines.ripen, { prefix });
  if (reporter === undefined) jobs.idle.wake();
  else reporter.failures.push(failedJob(rest, notice, undefined, jobs.salt()));
  return payloadBytes !== undefined;
}

/** Returns the end of a notice's key. `until` is when its failed job is deleted. */
function noticeOf(name: string, { keep }: Job, until: number): string {
  return encodeInstant(until + Math.max(0, KEEP_MS_MIN - (keep[1] ?? 0))) + name;
}

function isKept({ payload, payloadBytes }: Job): boolean {
  return (payloadBytes ?? jsonBytes(payload)) <= PAYLOAD_BYTES_MAX;
}

function copyOf(jobs: Jobs, name: string, job: Job): Notice["copy"] {
  return isKept(job) ? payloadOf(jobs, name, job) : undefined;
}

function sharingNotice(jobs: Jobs, rest: string): Notice | undefined {
  const value = jobs.get(NOTICES + rest)?.value;
  return value?.startsWith(SHARING) ? readJson(value, noticeSchema) : undefined;
}

/**
 * Call it when a job is deleted. Returns true if notices keep the key of its payload.
 * `hasNewNotice` says that `addNotice` has just shared it. That notice's key depends on the time,
 * so on etcd a read of it would never settle.
 */
export function leavePayload(jobs: Jobs, name: string, job: Job, hasNewNotice: boolean): boolean {
  const { payloadBytes, end } = job;
  const latest = payloadBytes && end?.is === "failed" && noticeOf(name, job, end.until);
  let sharers = Number(hasNewNotice || Boolean(latest && sharingNotice(jobs, latest)));
  const earlier =
    job.unreported && !job.isUnreadable && mayLeavePayload(jobs, job)
      ? unreportedOf(jobs, name, job)
      : [];
  // Several copies of a small payload would need more room than the job's deletion frees.
  const bytes = payloadBytes ?? (earlier.length > 0 ? jobs.putPayload(name, job) : undefined);
  for (const [rest, notice] of earlier)
    jobs.putJson(NOTICES + rest, { payloadBytes: bytes, ...notice });
  sharers += earlier.length;
  if (sharers > 1) jobs.put(keys.sharers(name), String(sharers));
  return sharers > 0;
}

function mayLeavePayload(jobs: Jobs, { keep }: Job): boolean {
  return (keep[1] ?? 0) < KEEP_MS_MIN || jobs.scan(ranges.workers, 1, CALLER_SIGN).length > 0;
}

/** Returns the earlier notices that still depend on the job for its payload. */
function unreportedOf(jobs: Jobs, name: string, { unreported = [] }: Job): [string, Notice][] {
  return unreported.flatMap<[string, Notice]>((instant) => {
    const rest = encodeInstant(instant) + name;
    const notice = jobs.getJson(NOTICES + rest, noticeSchema);
    return notice && !notice.copy && !notice.payloadBytes ? [[rest, notice]] : [];
  });
}

function payloadOf(jobs: Jobs, name: string, job: Job): Notice["copy"] {
  if (job.payloadBytes !== undefined) return jobs.largePayload(name);
  return job.isUnreadable && job.payload === undefined ? undefined : { payload: job.payload };
}

/** Calls `remove`, which replaces a failed job. An unconfirmed notice stays, with a copy of the payload. */
export function keepNotice(jobs: Jobs, name: string, job: Job, remove: () => void): void {
  const key = NOTICES + encodeInstant(job.end?.until ?? 0) + name;
  const notice = jobs.getJson(key, noticeSchema);
  const copy = notice && copyOf(jobs, name, job);
  remove();
  if (notice !== undefined) jobs.putJson(key, { ...notice, copy });
}

/**
 * Call it before a retry stores the job, and store the result as its `unreported`. The job's notices
 * get a copy of the payload only if the store has ample room. A retry may use the reserve, and the
 * copy must not take the space that a full store needs to drain.
 */
export function keepNoticesThroughRetry(
  jobs: Jobs,
  name: string,
  job: Job,
  isEdit: boolean,
): Job["unreported"] {
  const notices = new Map(unreportedOf(jobs, name, job));
  const latest = job.end && noticeOf(name, job, job.end.until);
  const notice = latest && jobs.getJson(NOTICES + latest, noticeSchema);
  if (notice && !notice.copy) notices.set(latest, notice);
  const unreported: number[] = [];
  // Each copy takes room, so the latest failure goes first.
  for (const [rest, { payloadBytes, ...facts }] of [...notices].reverse()) {
    const isCopied = jobs.tx.room === "ample" && (isEdit || rest === latest);
    const copy = isCopied ? copyOf(jobs, name, job) : undefined;
    if (copy ?? payloadBytes) jobs.putJson(NOTICES + rest, { ...facts, copy });
    if (!isCopied && !isEdit && isKept(job)) unreported.unshift(instantOf(rest));
  }
  return unreported.length > 0 ? unreported.slice(-UNREPORTED_MAX) : undefined;
}

export function deleteNotice(jobs: Jobs, rest: string): void {
  const [name, notice] = [afterInstant(rest), sharingNotice(jobs, rest)];
  jobs.delete(NOTICES + rest);
  if (notice === undefined || jobs.get(keys.job(name)) !== undefined) return;
  const [sharers = 1] = jobs.numbers(keys.sharers(name));
  if (sharers > 2) jobs.put(keys.sharers(name), String(sharers - 1));
  else if (sharers === 2) jobs.delete(keys.sharers(name));
  else jobs.deletePayload(name, notice);
}

/** Deletes the notice that would outlast a failed job, and keep the room of its payload. */
export function dropLatestNotice(jobs: Jobs, name: string, job: Job): void {
  if (job.end?.is === "failed" && (job.keep[1] ?? 0) < KEEP_MS_MIN)
    confirmNotices(jobs, [noticeOf(name, job, job.end.until)]);
}

export function confirmNotices(jobs: Jobs, told: readonly string[]): void {
  for (const rest of told) {
    deleteNotice(jobs, rest);
    const dueAt = is.instantMs.read(instantOf(rest));
    if (dueAt !== undefined) jobs.tx.cancelDeadline(dueAt, jobs.prefix + NOTICES + rest);
  }
}

/**
 * Gives a worker the notices that no other worker holds. The worker must first confirm all notices
 * that it has received. `isLarge` is true if the reply has no room for the payloads of jobs.
 */
export function takeNotices(
  jobs: Jobs,
  worker: string,
): { readonly failures: FailedJob[]; readonly isLarge: boolean } {
  const failures: FailedJob[] = [];
  let bytes = 0;
  for (const { rest, value } of jobs.scan(NOTICES, PAGE)) {
    const notice = readJson(value, noticeSchema);
    if (notice === undefined) jobs.delete(NOTICES + rest);
    else if ((notice.worker ?? worker) === worker || !jobs.hasWorker(notice.worker ?? "")) {
      const name = afterInstant(rest);
      const job = notice.copy === undefined ? jobs.job(name) : undefined;
      // After an edit, the job no longer has the payload that failed.
      const isSame = job !== undefined && job.editedAt === notice.editedAt;
      const kept = notice.payloadBytes === undefined ? notice.copy : jobs.largePayload(name);
      const source = kept ?? (isSame ? payloadOf(jobs, name, job) : undefined);
      jobs.putJson(NOTICES + rest, { ...notice, worker });
      failures.push(failedJob(rest, notice, source, jobs.salt(worker)));
      bytes += jsonBytes(source?.payload);
      if (bytes > PAYLOAD_BYTES_MAX) return { failures, isLarge: true };
    }
  }
  return { failures, isLarge: false };
}

/** Call this when a worker is gone. It may have held notices, or have been woken for one. */
export function wakeForNotices(jobs: Jobs): void {
  if (jobs.scan(NOTICES, 1).length > 0) jobs.idle.wakeAnother();
}

function failedJob(
  rest: string,
  { error, payloadBytes: _bytes, copy: _copy, worker: _worker, ...facts }: Notice,
  source: Pick<Job, "payload"> | undefined,
  salt: string | undefined,
): FailedJob {
  const [name, payload] = [afterInstant(rest), source?.payload];
  const job = { ...facts, name, claim: 0, payload, salt };
  return { notice: rest, error, job, hasPayload: source !== undefined };
}
