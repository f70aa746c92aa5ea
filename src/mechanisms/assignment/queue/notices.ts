/**
 * A notice says that a job has failed for good. It is stored with the failure, and deleted when a
 * worker confirms that its listener has had it.
 *
 * Invariants:
 * - I1 One worker at a time holds a notice. If that worker's record is gone, any other may take it.
 * - I2 A notice expires, so a queue without workers does not collect them.
 * - I3 A notice never copies a job's payload, so a failure or a retry needs little room in a full store.
 *   If the job is gone or edited by the time a worker takes the notice, the logger gets the failure.
 */
import { readJson } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import type { ClaimedJob } from "./claiming.ts";
import type { Jobs } from "./jobs.ts";
import {
  afterInstant,
  encodeInstant,
  instantOf,
  type Job,
  jsonBytes,
  keys,
  maxAttemptsOf,
  ranges,
  type Tries,
  workerId,
} from "./layout.ts";

/** A notice lasts as long as its failed job is kept, and at least this long. */
const KEEP_MS_MIN = 86_400_000;
/** The payloads in a notice, and in one reply, stop at this size. A saga's data fits. */
const PAYLOAD_BYTES_MAX = 300_000;
/** The number of notices that a turn reads. */
const PAGE = 4;
const NOTICES = ranges.timed("notice");
/** How a notice with `payloadBytes` begins. Other notices can be too large to parse many of them. */
const SHARING = '{"payloadBytes":';

const noticeSchema = is.shape({
  /** Only in older data: the notice keeps the large payload of its deleted job, which has this size. */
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
  /** What a saga's listener gets, because a step has no job that is kept. In older data, jobs have it too. */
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

/** Stores a notice. During a worker's turn, that worker gets it, and knows the payload already. */
export function addNotice(jobs: Jobs, name: string, job: Job, tries: Tries): void {
  const { tx, prefix, reporter } = jobs;
  const { count: attempt, lost = 0, error = "" } = tries;
  const { payload, addedAt, editedAt, resets, plannedAt, id, tenant, key } = job;
  const attempts = maxAttemptsOf({ attempts: Math.ceil(job.retry[0] ?? 1), lost });
  const facts = { attempt, attempts, addedAt, editedAt, resets, plannedAt, id, tenant, key };
  const hasOwnPayload = jobs.owner !== undefined && jsonBytes(payload) <= PAYLOAD_BYTES_MAX;
  const copy = hasOwnPayload ? { payload } : undefined;
  const notice: Notice = { error, ...facts, copy, worker: reporter?.worker };
  const keepMs = job.keep[1] ?? 0;
  const rest = encodeInstant(tx.now + Math.max(keepMs, KEEP_MS_MIN)) + name;
  jobs.putJson(NOTICES + rest, notice);
  // A notice that outlasts its job needs its own deadline. Other notices are deleted with the job.
  if (keepMs < KEEP_MS_MIN)
    tx.setDeadline(instantOf(rest), prefix + NOTICES + rest, jobs.deadlines.ripen, { prefix });
  if (reporter === undefined) jobs.idle.wake();
  else reporter.failures.push(failedJob(rest, notice, undefined, jobs.salt()));
}

/** Calls `remove`, which replaces a failed job. An unconfirmed notice stays. */
export function keepNotice(jobs: Jobs, name: string, job: Job, remove: () => void): void {
  const key = NOTICES + encodeInstant(job.end?.until ?? 0) + name;
  const notice = jobs.getJson(key, noticeSchema);
  remove();
  if (notice !== undefined) jobs.putJson(key, notice);
}

export function deleteNotice(jobs: Jobs, rest: string): void {
  const value = jobs.get(NOTICES + rest)?.value;
  jobs.delete(NOTICES + rest);
  const sharing = value?.startsWith(SHARING) ? readJson(value, noticeSchema) : undefined;
  if (sharing !== undefined) releasePayload(jobs, afterInstant(rest), sharing);
}

/** In older data, notices keep the payload of a deleted job. The last of them deletes it. */
function releasePayload(jobs: Jobs, name: string, notice: Notice): void {
  if (jobs.get(keys.job(name)) !== undefined) return;
  const [sharers = 1] = jobs.numbers(keys.sharers(name));
  if (sharers > 2) jobs.put(keys.sharers(name), String(sharers - 1));
  else if (sharers === 2) jobs.delete(keys.sharers(name));
  else jobs.deletePayload(name, notice);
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
      const source = notice.copy ?? payloadOf(jobs, afterInstant(rest), notice);
      jobs.putJson(NOTICES + rest, { ...notice, worker });
      failures.push(failedJob(rest, notice, source, jobs.salt(worker)));
      bytes += jsonBytes(source?.payload);
      if (bytes > PAYLOAD_BYTES_MAX) return { failures, isLarge: true };
    }
  }
  return { failures, isLarge: false };
}

/** Returns the payload that has failed, unless it is gone. */
function payloadOf(jobs: Jobs, name: string, notice: Notice): Pick<Job, "payload"> | undefined {
  const job = jobs.job(name);
  if (job === undefined) return notice.payloadBytes ? jobs.largePayload(name) : undefined;
  if (job.editedAt !== notice.editedAt) return undefined;
  if (job.payloadBytes !== undefined) return jobs.largePayload(name);
  return job.isUnreadable && job.payload === undefined ? undefined : { payload: job.payload };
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
  const job = { ...facts, name: afterInstant(rest), claim: 0, payload: source?.payload, salt };
  return { notice: rest, error, job, hasPayload: source !== undefined };
}
