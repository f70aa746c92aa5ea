/**
 * The procedures of a queue. They handle requests from producers and workers, and deadlines. A
 * worker's request is called a turn.
 *
 * Invariants, in addition to those in `jobs.ts`:
 * - I1 Only the current claim can end a job. A report with a stale claim has no effect.
 * - I2 A turn has no effect if it arrives out of order, or after the worker's claims have expired.
 *
 * Cost: a turn reads and writes about 6 keys for each job that it claims or ends.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import type { FlowPart } from "./flows.ts";
import {
  addParts,
  block,
  childSchema,
  failIfDue,
  familyOf,
  notifyParent,
  partSchema,
} from "./flows.ts";
import { chargeRate, Jobs, type QueueArgs, type JobToAdd, type SettleArgs } from "./jobs.ts";
import type { Job, JobRef, JobState, Notes, Tries } from "./layout.ts";
import {
  addFields,
  afterInstant,
  encodeInstant,
  instantOf,
  jobRecord,
  linesSchema,
  LOG_LINES_MAX,
  notesSchema,
  priorityText,
  rateSchema,
  readJob,
  refFields,
  retryDelay,
  SET_ASIDE,
  STATE_LETTERS,
  triesOf,
  triesText,
} from "./layout.ts";
import * as is from "../../kit/schema.ts";
import { readJson } from "../../kit/record.ts";
import { deadlineProcedure, rangeByBytes } from "../../kit/procedure.ts";
import { prefixEnd } from "../../kit/name.ts";

/** A worker's report on one of its jobs. */
export interface Report {
  readonly job: string;
  /** The revision of the worker's claim on the job. */
  readonly claim: number;
  /**
   * `release` puts the job back in the queue without counting the attempt. `progress` means that
   * the job is still running.
   */
  readonly is: "done" | "failed" | "release" | "progress";
  readonly value?: unknown;
  readonly error?: string | undefined;
  /** Fails the job permanently, even if it has attempts left. */
  readonly final?: boolean | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly retryAtMs?: number | undefined;
  /** The log of this attempt. Only in `progress` reports. */
  readonly lines?: readonly string[] | undefined;
}

export interface Turn {
  readonly do: "turn";
  readonly worker: string;
  /** The sequence number of this request from the worker, starting at 1. */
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
}

interface AddStep extends JobToAdd {
  readonly do: "add";
  /** Replaces an existing job with the same id. */
  readonly replace?: boolean | undefined;
  /**
   * For a parent job, the first page of its descendants. Further pages follow in `extend` requests.
   */
  readonly parts?: readonly FlowPart[] | undefined;
}

export type QueueStep = QueueArgs &
  (
    | Turn
    | AddStep
    | {
        readonly do: "extend";
        readonly open: readonly JobRef[];
        readonly parts: readonly FlowPart[];
      }
    /**
     * Lists the jobs that the worker has claimed, except those in `knows`. A worker sends this
     * read-only request after a reply was lost.
     */
    | { readonly do: "claims"; readonly worker: string; readonly knows: Record<string, number> }
    | { readonly do: "cancel"; readonly name: string; readonly reason: string }
    | { readonly do: "retry" | "look"; readonly name: string }
    | { readonly do: "pause" | "resume" }
  );

/** The idle list separates workers with spaces, and the key of a claim ends the worker with `/`. */
const workerId = is.where(is.key, "an id without spaces or /", (id) => !/[ /]/.test(id));
const reportSchema = is.struct<Report>({
  job: is.bytes,
  claim: is.count,
  is: is.oneOf("done", "failed", "release", "progress"),
  value: is.optional(is.json),
  error: is.optional(is.text),
  final: is.optional(is.flag),
  retryAfterMs: is.optional(is.durationMs),
  retryAtMs: is.optional(is.number),
  lines: is.optional(linesSchema),
});
const queueStep = is.variants<QueueStep, "do", "prefix">(
  "do",
  { prefix: is.prefix },
  {
    turn: {
      worker: workerId,
      turn: is.count,
      claimMs: is.durationMs,
      reports: is.list(reportSchema),
      want: is.count,
      leaves: is.optional(is.flag),
      concurrency: is.optional(is.positive),
      rate: is.optional(rateSchema),
    },
    add: { ...addFields, replace: is.optional(is.flag), parts: is.optional(is.list(partSchema)) },
    extend: { open: is.list(is.struct<JobRef>(refFields)), parts: is.list(partSchema) },
    claims: { worker: workerId, knows: is.numbersByName },
    cancel: { name: is.bytes, reason: is.text },
    retry: { name: is.bytes },
    look: { name: is.bytes },
    pause: {},
    resume: {},
  },
);

export interface ClaimedJob {
  readonly name: string;
  /** The revision of the claim. */
  readonly claim: number;
  readonly attempt: number;
  readonly job: Job;
}

export interface FoundJob {
  readonly name: string;
  readonly state: JobState;
  readonly job: Job;
  readonly tries: Tries;
  /** The key that records the job's state. Undefined while the job is running. */
  readonly entry?: string | undefined;
  /** When a delayed job becomes due, in ms. */
  readonly runAt?: number | undefined;
  readonly notes?: Notes | undefined;
}

export type QueueReply =
  | { readonly is: "added"; readonly name: string }
  /** The job tree is incomplete. The client must send its next page. */
  | { readonly is: "open"; readonly open: readonly JobRef[] }
  /**
   * The parent job cannot be retried, because some of its children failed, were cancelled or were
   * never added.
   */
  | { readonly is: "children"; readonly why: string }
  /** Another job has the id. */
  | { readonly is: "taken"; readonly name: string }
  | {
      readonly is: "claimed";
      readonly tokenBase: number;
      readonly jobs: readonly ClaimedJob[];
      /** How long until the queue's rate limit allows another job to start. */
      readonly pauseMs?: number | undefined;
      /** True if ready jobs remain, because the worker requested fewer or the reply was full. */
      readonly more?: boolean | undefined;
    }
  /** The worker's claims have expired. */
  | { readonly is: "lost" }
  | { readonly is: "found"; readonly found: FoundJob }
  | { readonly is: "ok"; readonly duplicate?: boolean | undefined }
  /** There is no job to act on. `exists` is true if the job exists but is in the wrong state. */
  | { readonly is: "none"; readonly exists?: boolean | undefined };

/** A worker's request stops claiming jobs once their payloads total this many bytes. */
const PAYLOAD_BYTES = 1_048_576;
/** The maximum number of worker records that one operation reads. */
const WORKERS_MAX = 900;
/** The maximum number of claimed jobs that a `claims` request reads. */
const CLAIMS_MAX = 10_000;
/**
 * The maximum number of delayed jobs and expired entries that one transaction handles. A
 * transaction may read and write 96 keys, and a delayed job needs 7.
 */
const PAGE = 8;
/**
 * The maximum number of jobs that a timer ends in one transaction. Ending a job touches up to 30
 * keys, because it may release waiting jobs, unblock a parent or create a replacement job.
 */
const ENDED_PAGE = 3;
/**
 * A worker's request skips jobs whose ordering key is rate-limited. To make up for them, it
 * examines up to this many extra jobs.
 */
const REFUSED_MAX = 4;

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

/** Releases jobs whose delay has passed, and deletes expired job records and rate-limit state. */
export const ripen: Procedure<QueueArgs, void> = deadlineProcedure(
  "assignment/queue/ripen@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }) => {
    const jobs = jobsOf(tx, prefix);
    let left = PAGE;
    for (const letter of ["d", "e", "f", "z"]) {
      const front = left === 0 ? [] : jobs.scan(letter, left);
      const due = front.filter(({ rest }) => instantOf(rest) <= tx.now);
      left -= due.length;
      for (const { rest, value } of due) {
        if (jobs.isPageFull) return tx.due(tx.now, prefix, ripen, { prefix });
        jobs.delete(letter + rest);
        const name = afterInstant(rest);
        if (letter === "z") jobs.expireKeyUsage(name);
        if (letter === "d") jobs.delete(`i${name}`);
        const job = letter === "z" ? undefined : jobs.job(name);
        if (job === undefined) continue;
        if (letter === "d") jobs.admit(name, job, triesOf(value));
        else if (job.isUnreadable === true) jobs.setAside(name, job, triesOf(value), false);
        else jobs.forget(name, job);
      }
    }
    if (left === 0) tx.due(tx.now, prefix, ripen, { prefix });
  },
  ({ prefix }) => prefix,
);

/** Expires the claims of a worker that has stopped reporting. */
export const expire: Procedure<QueueArgs & { readonly worker: string }, void> = deadlineProcedure(
  "assignment/queue/expire@1",
  is.shape({ prefix: is.prefix, worker: workerId }),
  (tx, { prefix, worker }) => {
    const jobs = jobsOf(tx, prefix);
    const [until = 0] = jobs.numbers(`w${worker}`);
    const again = (atMs: number): void =>
      tx.due(atMs, `${prefix}w${worker}`, expire, { prefix, worker });
    if (until > tx.now) return again(until);
    jobs.delete(`w${worker}`);
    jobs.wake(worker);
    const claims = jobs.scan(`c${worker}/`, ENDED_PAGE);
    for (const [at, { rest: name, value }] of claims.entries()) {
      const job = jobs.job(name);
      if (at > 0 && jobs.isPageFull) return again(tx.now);
      jobs.delete(`c${worker}/${name}`);
      const tries = triesOf(value);
      const [error, expired] = ["the worker stopped reporting", (tries.expired ?? 0) + 1];
      if (job !== undefined) endAttempt(jobs, name, job, { ...tries, error, expired });
    }
    if (claims.length === ENDED_PAGE) again(tx.now);
  },
  ({ prefix }) => prefix,
);

/**
 * Propagates a job's failure or removal one level through its job tree. Going up, it fails the
 * parent. Going down, it detaches or cancels one page of children.
 */
export const settle: Procedure<SettleArgs, void> = deadlineProcedure(
  "assignment/queue/settle@1",
  is.struct<SettleArgs>({ ...refFields, children: is.optional(is.oneOf("cancel", "forget")) }),
  (tx, { prefix, name, children }) => {
    const jobs = jobsOf(tx, prefix);
    const family = familyOf(jobs, name);
    if (family !== undefined) return failIfDue(jobs, name, family);
    if (children === undefined) return;
    const from = `${prefix}o${name}/` as Bytes;
    // An entry holds its child's result, so it can be large.
    const { kvs, more } = rangeByBytes(
      tx,
      from,
      prefixEnd(from),
      children === "cancel" ? ENDED_PAGE : 3 * PAGE,
    );
    for (const [at, { key, value }] of kvs.entries()) {
      if (at > 0 && jobs.isPageFull) return jobs.settleAt(tx.now, name, children);
      tx.delete(key);
      if (children === "forget") continue;
      const child = readJson(value, childSchema);
      if (child === undefined) continue;
      const parent = jobs.other(child.prefix).job(child.name)?.parent;
      if (parent?.prefix === prefix && parent.name === name)
        cancel(jobs.other(child.prefix), child.name, "its parent was cancelled");
    }
    if (more) jobs.settleAt(tx.now, name, children);
  },
  ({ prefix }) => prefix,
);

function jobsOf(tx: Tx, prefix: string): Jobs {
  return new Jobs(tx, prefix, { ripen, settle });
}

/** Ends an unsuccessful attempt. The retry is delayed only if the worker reported a `failure`. */
function endAttempt(jobs: Jobs, name: string, job: Job, tries: Tries, failure?: Report): void {
  const isReplaced = job.id !== undefined && jobs.replacement(job.id) !== undefined;
  if (isReplaced || jobs.get(`x${name}`) !== undefined)
    return jobs.end(name, job, tries, { is: "cancelled" });
  if (failure?.final === true || tries.count >= (job.retry[0] ?? 1))
    return jobs.end(name, job, tries, { is: "failed" });
  if (failure === undefined) return jobs.ready(name, job, tries);
  const delayMs = failure.retryAfterMs ?? retryDelay(name, tries.count, job.retry);
  const runAt = Math.max(jobs.tx.now, failure.retryAtMs ?? jobs.tx.now + delayMs);
  jobs.delay(name, job.key === undefined ? tries : { ...tries, slot: true }, runAt);
}

/** Applies a batch of queue operations from the producers and workers in one process. */
export const queueSteps: BatchProcedure<QueueStep, QueueReply> = batchProcedure(
  "assignment/queue/steps@3",
  queueStep,
  (tx, step) => {
    if (step.do !== "add" && step.do !== "extend") tx.useReserve("work");
    const jobs = jobsOf(tx, step.prefix);
    switch (step.do) {
      case "turn":
        return takeTurn(jobs, step);
      case "add":
        return add(jobs, step);
      case "extend":
        return extend(jobs, [...step.open], step.parts);
      case "claims":
        return claimsOf(jobs, step.worker, step.knows);
      case "cancel":
        return cancel(jobs, nameOf(jobs, step.name), step.reason);
      case "retry":
        return retry(jobs, nameOf(jobs, step.name));
      case "look":
        return inspect(jobs, nameOf(jobs, step.name));
      case "pause":
        if (jobs.get("q") !== undefined) return { is: "ok", duplicate: true };
        jobs.put("q", "");
        return { is: "ok" };
      case "resume":
        if (jobs.get("q") === undefined) return { is: "ok", duplicate: true };
        jobs.delete("q");
        jobs.wake();
        return { is: "ok" };
    }
  },
);

function add(jobs: Jobs, { job, atMs, delayMs, replace, parts }: AddStep): QueueReply {
  const { id } = job;
  const known = id === undefined ? undefined : jobs.get(`u${id}`)?.value;
  if (id !== undefined && known !== undefined && isUnfinished(jobs, known)) {
    if (replace !== true) return { is: "taken", name: known };
    if (find(jobs, known)?.state === "running") {
      jobs.putJson(`v${id}`, { job, atMs, delayMs } satisfies JobToAdd);
      return { is: "added", name: known };
    }
    cancel(jobs, known, "replaced");
  }
  const name = jobs.create(job, { atMs, delayMs });
  if (job.isParent !== true) return { is: "added", name };
  return extend(jobs, [{ prefix: jobs.prefix, name }], parts ?? []);
}

/**
 * Throws LAYOUT for an unreadable job, so that a job with its id is not lost and cannot replace
 * it. The job may also be gone, because cancelling an unreadable job can leave its id behind.
 */
function isUnfinished(jobs: Jobs, name: string): boolean {
  const kv = jobs.get(`j${name}`);
  return kv !== undefined && jobRecord.decode(kv).end === undefined;
}

function extend(jobs: Jobs, open: JobRef[], parts: readonly FlowPart[]): QueueReply {
  const name = open[0]?.name ?? "";
  if (familyOf(jobs, name)?.openUntil === undefined) {
    const what = "the flow was cancelled, or timed out, while it was being added";
    throw fail("CANCELLED", { object: "queue", what, remedy: "Add the flow again." });
  }
  addParts(jobs, open, parts);
  return open.length === 0 ? { is: "added", name } : { is: "open", open };
}

/** Returns the name of a job. `given` is either `#<name>` or an id that the caller chose. */
function nameOf(jobs: Jobs, given: string): string {
  return given.startsWith("#") ? given.slice(1) : (jobs.get(`u${given}`)?.value ?? "");
}

/**
 * Finds a job and its state. For a running job, the attempt history `tries` is left empty, because
 * finding it would require a search of all workers.
 */
function find(jobs: Jobs, name: string): FoundJob | undefined {
  const job = jobs.job(name);
  if (job === undefined) return undefined;
  const { end, tenant = "", priority, key } = job;
  const at = (state: JobState, entry: string, runAt?: number): FoundJob | undefined => {
    const kv = jobs.get(entry);
    return kv && { name, state, job, tries: triesOf(kv.value), entry, runAt };
  };
  if (end !== undefined)
    return (
      at(end.is, STATE_LETTERS[end.is] + encodeInstant(end.until) + name) ??
      at("failed", SET_ASIDE + name)
    );
  const delayed = jobs.get(`i${name}`)?.value;
  if (delayed !== undefined) return at("delayed", `d${delayed}${name}`, instantOf(delayed));
  const waits =
    at("ready", `r${tenant}/${priorityText(priority)}${name}`) ??
    (key === undefined ? undefined : at("parked", `p${key}/${name}`)) ??
    (job.isParent === true ? at("blocked", `h${name}`) : undefined) ??
    at("failed", SET_ASIDE + name);
  return waits ?? { name, state: "running", job, tries: { count: 0 } };
}

function inspect(jobs: Jobs, name: string): QueueReply {
  const found = find(jobs, name);
  if (found === undefined) return { is: "none" };
  const notes = found.job.hasNotes === true ? jobs.getJson(`l${name}`, notesSchema) : undefined;
  let claim: KeyValue | undefined;
  if (found.state === "running")
    for (const { rest } of jobs.scan("w", WORKERS_MAX)) claim ??= jobs.get(`c${rest}/${name}`);
  const tries = claim === undefined ? found.tries : triesOf(claim.value);
  return { is: "found", found: { ...found, tries, notes } };
}

function cancel(jobs: Jobs, name: string, reason: string): QueueReply {
  const found = find(jobs, name);
  if (found === undefined || found.state === "done")
    return { is: "none", exists: found !== undefined };
  const { state, job, tries, entry } = found;
  if (entry === undefined) {
    const duplicate = jobs.get(`x${name}`) !== undefined;
    jobs.put(`x${name}`, utf8(reason));
    if (job.id !== undefined) jobs.delete(`v${job.id}`);
    return { is: "ok", duplicate };
  }
  jobs.delete(entry);
  if (state === "ready") jobs.requeueTenant(job.tenant ?? "", 0);
  if (state === "delayed") jobs.delete(`i${name}`);
  if (job.end !== undefined) jobs.forget(name, job, true);
  else jobs.end(name, job, tries, { is: "cancelled" }, state === "ready" || tries.slot === true);
  return { is: "ok" };
}

/** Requeues a failed job and resets its attempt count. Throws LAYOUT if it is unreadable. */
function retry(jobs: Jobs, name: string): QueueReply {
  const kv = jobs.get(`j${name}`);
  if (kv === undefined) return { is: "none", exists: false };
  const job = jobRecord.decode(kv);
  const { end, ...fresh } = job;
  const isSetAside = jobs.get(SET_ASIDE + name) !== undefined;
  if (end === undefined ? !isSetAside : end.is !== "failed") return { is: "none", exists: true };
  const { id } = job;
  const other = id === undefined ? undefined : jobs.get(`u${id}`)?.value;
  if (other !== undefined && other !== name && isUnfinished(jobs, other))
    return { is: "taken", name: other };
  const family = job.isParent === true ? familyOf(jobs, name) : undefined;
  if (job.isParent === true && family === undefined)
    return { is: "children", why: "its flow was not added completely: add it again" };
  if (family !== undefined && family.failing > 0) {
    const remedy = "retry them first or, if one is gone, add the flow again";
    const why = `${family.failing} of its children failed or were cancelled: ${remedy}`;
    return { is: "children", why };
  }
  jobs.delete(
    isSetAside || end === undefined ? SET_ASIDE + name : `f${encodeInstant(end.until)}${name}`,
  );
  jobs.put(`j${name}`, jobRecord.encode(fresh));
  if (id !== undefined) jobs.put(`u${id}`, name);
  notifyParent(jobs, name, job, { state: "pending" });
  if (family === undefined) jobs.admit(name, fresh, { count: 0 });
  else block(jobs, name, jobs.tx.now, family);
  return { is: "ok" };
}

function takeTurn(jobs: Jobs, step: Turn & QueueArgs): QueueReply {
  const { prefix, worker, turn, claimMs, want, leaves } = step;
  const { tx } = jobs;
  const [, lastTurn, previousCount = 0] = jobs.numbers(`w${worker}`);
  const isNew = lastTurn === undefined;
  if (isNew ? turn !== 1 : lastTurn >= turn) return { is: "lost" };
  let claimCount = previousCount;
  for (const report of step.reports) {
    const claim = RULES.claimOf(jobs, worker, report);
    const job = claim === undefined ? undefined : jobs.job(report.job);
    if (claim === undefined || job === undefined) continue;
    if (applyReport(jobs, job, report, claim)) claimCount--;
  }
  const { taken, pauseMs, more } = claimJobs(jobs, step, claimCount);
  claimCount += taken.length;
  if (leaves === true && claimCount === 0) {
    jobs.delete(`w${worker}`);
    jobs.wake(worker);
  } else {
    const until = Math.ceil(tx.now + claimMs);
    jobs.put(`w${worker}`, `${until} ${turn} ${claimCount}`);
    if (isNew) tx.due(until, `${prefix}w${worker}`, expire, { prefix, worker });
    if (want > taken.length) jobs.markIdle(worker);
    else jobs.wake(worker);
  }
  // If ready jobs remain, wake another worker to take them.
  const isMore = (more || taken.length === want) && jobs.nextTenant() !== undefined;
  if (isMore) jobs.wake();
  return { is: "claimed", tokenBase: tx.tokenBase, jobs: taken, pauseMs, more: isMore };
}

/** Applies a worker's report about one of its jobs. Returns whether the claim has ended. */
function applyReport(jobs: Jobs, job: Job, report: Report, claim: KeyValue): boolean {
  const { job: name, is, value, error, lines = [] } = report;
  if (is === "progress") {
    const old = jobs.getJson(`l${name}`, notesSchema);
    const all = old?.earlier.concat(old.claim === report.claim ? [] : old.lines) ?? [];
    const earlier = all.slice(Math.max(0, all.length + lines.length - LOG_LINES_MAX));
    const progress = value === undefined ? old?.progress : value;
    jobs.putJson(`l${name}`, { claim: report.claim, progress, earlier, lines });
    if (old === undefined && job.isUnreadable !== true)
      jobs.put(`j${name}`, jobRecord.encode({ ...job, hasNotes: true }));
    return false;
  }
  const tries = triesOf(claim.value);
  jobs.tx.delete(claim.key);
  if (is === "done") jobs.end(name, job, tries, { is, result: value });
  else if (is === "release") endAttempt(jobs, name, job, { ...tries, count: tries.count - 1 });
  else endAttempt(jobs, name, job, { ...tries, error }, report);
  return true;
}

function claimsOf(jobs: Jobs, worker: string, knows: Record<string, number>): QueueReply {
  const unknown = jobs
    .scan(`c${worker}/`, CLAIMS_MAX)
    .flatMap(({ rest: name, value, modRevision: claim }) => {
      const job = knows[name] === claim ? undefined : jobs.job(name);
      return job === undefined || job.isUnreadable === true
        ? []
        : { name, claim, attempt: triesOf(value).count, job };
    });
  return { is: "claimed", tokenBase: jobs.tx.tokenBase, jobs: unknown };
}

interface ClaimResult {
  readonly taken: readonly ClaimedJob[];
  readonly pauseMs?: number | undefined;
  /**
   * True if more jobs may be ready. The request stopped early, because it reached its limit on
   * payload bytes or on the number of jobs examined.
   */
  readonly more: boolean;
}

/** Claims ready jobs. Tenants take turns. A tenant's jobs go by priority, then oldest first. */
function claimJobs(
  jobs: Jobs,
  { worker, want, concurrency, rate }: Turn,
  claimCount: number,
): ClaimResult {
  const { tx } = jobs;
  const taken: ClaimedJob[] = [];
  if (want === 0 || jobs.get("q") !== undefined) return { taken, more: false };
  let limit = want;
  if (concurrency !== undefined) {
    const others = jobs.scan("w", WORKERS_MAX).filter(({ rest }) => rest !== worker);
    const running = others.reduce(
      (sum, { value }) => sum + (is.count.read(Number(value.split(" ")[2])) ?? 0),
      claimCount,
    );
    limit = Math.min(want, concurrency - running);
  }
  let [bytes, pauseMs, left] = [0, 0, limit + REFUSED_MAX];
  let started: readonly number[] = (rate && jobs.numbers("a")) ?? [];
  while (taken.length < limit && bytes < PAYLOAD_BYTES && pauseMs === 0 && left > 0) {
    const next = jobs.nextTenant();
    if (next === undefined) break;
    const { tenant } = next;
    const room = Math.min(limit - taken.length, next.turns, left);
    let served = 0;
    for (const { rest, value } of jobs.scan(`r${tenant}/`, room)) {
      if (bytes >= PAYLOAD_BYTES) break;
      const name = rest.slice(2);
      const kv = jobs.get(`j${name}`);
      const job = kv === undefined ? undefined : readJob(kv);
      const tries = triesOf(value);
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
      const attempt = tries.count + 1;
      jobs.put(`c${worker}/${name}`, triesText({ ...tries, count: attempt }));
      taken.push({ name, claim: tx.commitRevision, attempt, job });
      bytes += kv.value.length;
    }
    jobs.requeueTenant(tenant, served);
    left -= served;
    if (served === 0) break;
  }
  if (rate !== undefined && taken.length > 0) jobs.put("a", started.join(" "));
  const more = bytes >= PAYLOAD_BYTES || (limit > 0 && left === 0);
  return { taken, pauseMs: pauseMs > 0 ? pauseMs : undefined, more };
}
