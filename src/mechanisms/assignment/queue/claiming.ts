/** Chooses the jobs that a worker gets, within the limits of the queue and of their keys. */
import { LOST_BEFORE_ALONE } from "../../kit/attempt-history.ts";
import {
  CALLER_SIGN,
  claimText,
  holderOf,
  type Job,
  keys,
  priorityText,
  ranges,
  readJob,
  triesOf,
  workerOf,
  WORKERS_MAX,
} from "./layout.ts";
import type { Jobs } from "./jobs.ts";
import { chargeKeyRate, chargeRate } from "./key-slots.ts";
import { nextTenant, requeueTenant } from "./tenants.ts";
import type { Turn } from "./turn.ts";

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

/** A turn stops claiming jobs once their payloads total this many bytes. */
const PAYLOAD_BYTES = 1_048_576;
/** A turn skips jobs whose ordering key is rate-limited. It examines this many extra jobs instead. */
const SKIPPED_MAX = 4;

export function claimedJob(
  name: string,
  job: Job,
  claim: number,
  attempt: number,
  lost?: number,
): ClaimedJob {
  const { payload, id, addedAt, plannedAt, timeoutMs, traceparent } = job;
  const attempts = job.retry[0] ?? 1;
  const hasResult = keepsResult(job) || undefined;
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
  if (want === 0 || jobs.get(keys.paused) !== undefined) return { taken, isCutShort: false };
  let allowed = Infinity;
  if (concurrency !== undefined) {
    // Callers hold no claims, and can be many. Each claim that is held by id has its own record.
    const loops = jobs
      .scan(ranges.workers, WORKERS_MAX, CALLER_SIGN)
      .filter(({ rest }) => rest !== worker);
    const holders = Math.min(WORKERS_MAX + concurrency, Number.MAX_SAFE_INTEGER);
    const others = [...loops, ...jobs.scan(keys.worker(holderOf("")), holders)];
    const running = others.reduce((sum, each) => sum + (workerOf(each)?.claims ?? 0), claims);
    allowed = concurrency - running;
  }
  const limit = Math.min(want, allowed);
  let [bytes, pauseMs, left] = [0, 0, limit + SKIPPED_MAX];
  // A job that must run alone is the last of its turn.
  const isTurnFull = (): boolean =>
    bytes >= PAYLOAD_BYTES || (taken.at(-1)?.lost ?? 0) >= LOST_BEFORE_ALONE;
  let started: readonly number[] = (rate && jobs.numbers(keys.rate)) ?? [];
  while (taken.length < limit && !isTurnFull() && pauseMs === 0 && left > 0) {
    const next = nextTenant(jobs);
    if (next === undefined) break;
    const { tenant } = next;
    const room = Math.min(limit - taken.length, next.turns, left);
    let served = 0;
    for (const { rest, value } of jobs.scan(ranges.ready(tenant), room)) {
      if (isTurnFull() || (priority !== undefined && !rest.startsWith(priorityText(priority))))
        break;
      const name = rest.slice(2);
      const kv = jobs.get(keys.job(name));
      const job = kv === undefined ? undefined : readJob(kv);
      const tries = triesOf(value);
      // Only a worker loop can hold back a job until the others have ended.
      if (worker === undefined && taken.length > 0 && (tries.lost ?? 0) >= LOST_BEFORE_ALONE) break;
      if (job?.isUnreadable === true) {
        jobs.delete(ranges.ready(tenant) + rest);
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
      const startsAt = job === undefined ? undefined : chargeKeyRate(jobs, job);
      if (startsAt === undefined) started = counted;
      jobs.delete(ranges.ready(tenant) + rest);
      served++;
      if (kv === undefined || job === undefined) continue;
      if (startsAt !== undefined) {
        jobs.delay(name, { ...tries, slot: true }, startsAt);
        continue;
      }
      jobs.put(keys.claim(worker ?? holderOf(name), name), claimText(job, tries, tx.now));
      taken.push(claimedJob(name, job, tx.commitRevision, tries.count + 1, tries.lost));
      bytes += kv.value.length;
    }
    requeueTenant(jobs, tenant, served);
    left -= served;
    if (served === 0) break;
  }
  if (rate !== undefined && taken.length > 0) jobs.put(keys.rate, started.join(" "));
  const isCutShort = isTurnFull() || (limit > 0 && left === 0);
  const isAtLimit = taken.length >= allowed;
  return { taken, pauseMs: pauseMs > 0 ? pauseMs : undefined, isCutShort, isAtLimit };
}

/** A result is stored only for `result`, or for the job's parent. */
export function keepsResult({ keep, parent }: Pick<Job, "keep" | "parent">): boolean {
  return (keep[0] ?? 0) > 0 || parent !== undefined;
}
