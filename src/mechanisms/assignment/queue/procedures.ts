/**
 * The steps of a queue: what producers and workers ask for, and what happens when time has passed.
 *
 * Invariants, beside those of the moves (`jobs.ts`):
 * I1 only the claim that a job has now can end it: a claim that was taken away ends nothing and frees nothing.
 * I2 a turn that arrives after a later one, or after the worker's claims have run out, changes nothing.
 * Cost: a turn reads some 6 keys for each job that it takes or ends, and writes as many.
 */
import { text, utf8 } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import { procedure, type Procedure, type Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import type { ChildEntry, FlowPart } from "./flows.ts";
import { addParts, block, failIfDue, familyOf, tellParent } from "./flows.ts";
import { count, Jobs, type QueueArgs, type JobToAdd, type SettleArgs } from "./jobs.ts";
import type { Job, JobRef, JobState, Notes, Tries } from "./layout.ts";
import {
  afterInstant,
  instant,
  instantOf,
  jobRecord,
  LOG_LINES_MAX,
  PLACES,
  priorityText,
  retryDelay,
  triesOf,
  triesText,
} from "./layout.ts";

/** What a worker says about one of its jobs. */
export interface Report {
  readonly job: string;
  /** The revision of its claim. */
  readonly claim: number;
  /** `release`: it was not begun, or must not count as an attempt. `progress`: it goes on. */
  readonly is: "done" | "failed" | "release" | "progress";
  readonly value?: unknown;
  readonly error?: string | undefined;
  /** Failed for good, whatever attempts are left. */
  readonly final?: boolean | undefined;
  readonly retryAfterMs?: number | undefined;
  readonly retryAtMs?: number | undefined;
  /** With `progress`: the log of this attempt. */
  readonly lines?: readonly string[] | undefined;
}

export interface Turn {
  readonly do: "turn";
  readonly worker: string;
  /** Counts the worker's turns, from 1 on. */
  readonly turn: number;
  readonly claimMs: number;
  readonly reports: readonly Report[];
  /** How many jobs it can begin. */
  readonly want: number;
  /** It ends: nothing is kept for it. */
  readonly leaves?: boolean | undefined;
  /** Of the whole queue. */
  readonly concurrency?: number | undefined;
  readonly rate?: readonly number[] | undefined;
}

interface AddStep extends JobToAdd {
  readonly do: "add";
  /** Takes the place of the job that has its id. */
  readonly replace?: boolean | undefined;
  /** Of a parent: the first page of its descendants. `extend` carries the other pages. */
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
    /** After a lost reply: the claims of a worker, apart from those that it knows. Reads only. */
    | { readonly do: "claims"; readonly worker: string; readonly knows: Record<string, number> }
    | { readonly do: "cancel"; readonly name: string; readonly reason: string }
    | { readonly do: "retry" | "look"; readonly name: string }
    | { readonly do: "pause" | "resume" }
  );

export interface Claimed {
  readonly name: string;
  /** The revision of the claim. */
  readonly claim: number;
  readonly attempt: number;
  readonly job: Job;
}

export interface Found {
  readonly name: string;
  readonly state: JobState;
  readonly job: Job;
  readonly tries: Tries;
  /** The key of the entry that says where it is. Absent while it runs. */
  readonly entry?: string | undefined;
  /** Of a delayed job, ms. */
  readonly runAt?: number | undefined;
  readonly notes?: Notes | undefined;
}

export type QueueAnswer =
  | { readonly is: "added"; readonly name: string }
  /** The flow needs more pages. */
  | { readonly is: "open"; readonly open: readonly JobRef[] }
  /** A parent cannot be queued again. */
  | { readonly is: "children"; readonly why: string }
  /** Another job has the id. */
  | { readonly is: "taken"; readonly name: string }
  | {
      readonly is: "claimed";
      readonly tokenBase: number;
      readonly jobs: readonly Claimed[];
      /** A rate lets no more start for so long. */
      readonly pauseMs?: number | undefined;
      /** It got all that it wanted, or all that fits into one reply, and there are more. */
      readonly more?: boolean | undefined;
    }
  /** The claims of the worker have run out. */
  | { readonly is: "lost" }
  | { readonly is: "found"; readonly found: Found }
  | { readonly is: "ok"; readonly duplicate?: boolean | undefined }
  /** The step found no job to act on. `exists`: there is one, but in the wrong state. */
  | { readonly is: "none"; readonly exists?: boolean | undefined };

/** A turn takes no further job once the payloads are that long together, in bytes. */
const PAYLOAD_BYTES = 1_048_576;
/** Workers that are looked at, at most. */
const WORKERS_MAX = 900;
/** Claims of one worker, at most. */
const CLAIMS_MAX = 10_000;
/** What one deadline moves at most, of the 96 keys that it may read and write: a delayed job needs 7 of them. */
const PAGE = 8;
/** Ending a job needs up to 30: it may let others in, and unblock its parent or be followed by another job. */
const ENDED_PAGE = 3;
/** Jobs that one turn looks at beyond those that it wants, because the rate of their key refuses them. */
const REFUSED_MAX = 4;

/** What a test replaces to see that it notices. */
export interface QueueRules {
  /** The claim that a report is about; undefined if the worker has lost it. */
  readonly claimOf: (jobs: Jobs, worker: string, report: Report) => KeyValue | undefined;
}

export const RULES: QueueRules = {
  claimOf: (jobs, worker, { job, claim }) => {
    const kv = jobs.get(`c${worker}/${job}`);
    return kv?.modRevision === claim ? kv : undefined;
  },
};

/** Moves what is due: delayed jobs become ready, and what was kept long enough is deleted. */
export const ripen: Procedure<QueueArgs, void> = procedure(
  "assignment/queue/ripen@1",
  (tx, { prefix }) => {
    const jobs = jobsOf(tx, prefix);
    let left = PAGE;
    for (const letter of ["d", "e", "f", "z"]) {
      const front = left === 0 ? [] : jobs.front(letter, left);
      const due = front.filter(({ rest }) => instantOf(rest) <= tx.now);
      left -= due.length;
      for (const { rest, value } of due) {
        jobs.delete(letter + rest);
        const name = afterInstant(rest);
        if (letter === "z") jobs.tidy(name);
        if (letter === "d") jobs.delete(`i${name}`);
        const job = letter === "z" ? undefined : jobs.job(name);
        if (job === undefined) continue;
        if (letter === "d") jobs.admit(name, job, triesOf(value));
        else jobs.forget(name, job);
      }
    }
    if (left === 0) tx.due(tx.now, prefix, ripen, { prefix });
  },
  ({ prefix }) => prefix,
);

/** Takes the jobs away from a worker that no longer reports. */
export const expire: Procedure<QueueArgs & { readonly worker: string }, void> = procedure(
  "assignment/queue/expire@1",
  (tx, { prefix, worker }) => {
    const jobs = jobsOf(tx, prefix);
    const [until = 0] = jobs.numbers(`w${worker}`);
    const again = (atMs: number): void =>
      tx.due(atMs, `${prefix}w${worker}`, expire, { prefix, worker });
    if (until > tx.now) return again(until);
    jobs.delete(`w${worker}`);
    jobs.wake(worker);
    const claims = jobs.front(`c${worker}/`, ENDED_PAGE);
    for (const { rest: name, value } of claims) {
      jobs.delete(`c${worker}/${name}`);
      const job = jobs.job(name);
      const tries = triesOf(value);
      const [error, expired] = ["the worker stopped reporting", (tries.expired ?? 0) + 1];
      if (job !== undefined) endAttempt(jobs, name, job, { ...tries, error, expired });
    }
    if (claims.length === ENDED_PAGE) again(tx.now);
  },
  ({ prefix }) => prefix,
);

/** Carries the end of a job across one link of its flow: fails a parent, or releases a page of children. */
export const settle: Procedure<SettleArgs, void> = procedure(
  "assignment/queue/settle@1",
  (tx, { prefix, name, children }) => {
    const jobs = jobsOf(tx, prefix);
    const family = familyOf(jobs, name);
    if (family !== undefined) return failIfDue(jobs, name, family);
    if (children === undefined) return;
    const page = children === "cancel" ? ENDED_PAGE : 8 * PAGE;
    const entries = jobs.front(`o${name}/`, page);
    for (const { rest, value } of entries) {
      jobs.delete(`o${name}/${rest}`);
      if (children === "forget") continue;
      const child = JSON.parse(text(value)) as ChildEntry;
      const parent = jobs.other(child.prefix).job(child.name)?.parent;
      if (parent?.prefix === prefix && parent.name === name)
        cancel(jobs.other(child.prefix), child.name, "its parent was cancelled");
    }
    if (entries.length === page) jobs.settleAt(tx.now, name, children);
  },
  ({ prefix }) => prefix,
);

function jobsOf(tx: Tx, prefix: string): Jobs {
  return new Jobs(tx, prefix, { ripen, settle });
}

/** Ends an attempt. After a `failure` of the handler the next one is delayed; otherwise it can begin at once. */
function endAttempt(jobs: Jobs, name: string, job: Job, tries: Tries, failure?: Report): void {
  const isReplaced = job.id !== undefined && jobs.get(`v${job.id}`) !== undefined;
  if (isReplaced || jobs.get(`x${name}`) !== undefined)
    return jobs.end(name, job, tries, { is: "cancelled" });
  if (failure?.final === true || tries.count >= (job.retry[0] ?? 1))
    return jobs.end(name, job, tries, { is: "failed" });
  if (failure === undefined) return jobs.ready(name, job, tries);
  const delayMs = failure.retryAfterMs ?? retryDelay(name, tries.count, job.retry);
  const runAt = Math.max(jobs.tx.now, failure.retryAtMs ?? jobs.tx.now + delayMs);
  jobs.delay(name, job.key === undefined ? tries : { ...tries, slot: true }, runAt);
}

/** The steps of all callers and workers of a process. */
export const queueSteps: BatchProcedure<QueueStep, QueueAnswer> = batchProcedure(
  "assignment/queue/steps@3",
  (tx, step) => {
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
        return look(jobs, nameOf(jobs, step.name));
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

function add(jobs: Jobs, { job, atMs, delayMs, replace, parts }: AddStep): QueueAnswer {
  const { id } = job;
  const known = id === undefined ? undefined : jobs.get(`u${id}`)?.value;
  if (id !== undefined && known !== undefined && jobs.job(known)?.end === undefined) {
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

function extend(jobs: Jobs, open: JobRef[], parts: readonly FlowPart[]): QueueAnswer {
  const name = open[0]?.name ?? "";
  if (familyOf(jobs, name)?.openUntil === undefined) {
    const what = "the flow was cancelled, or timed out, while it was being added";
    throw fail("CANCELLED", { object: "queue", what, remedy: "Add it again." });
  }
  addParts(jobs, open, parts);
  return open.length === 0 ? { is: "added", name } : { is: "open", open };
}

/** `given`: `#` and the name of a job, or the id of its caller. */
function nameOf(jobs: Jobs, given: string): string {
  return given.startsWith("#") ? given.slice(1) : (jobs.get(`u${given}`)?.value ?? "");
}

/** Where a job is. It does not search the claims, so the `tries` of a running job are empty. */
function find(jobs: Jobs, name: string): Found | undefined {
  const job = jobs.job(name);
  if (job === undefined) return undefined;
  const { end, tenant = "", priority, key } = job;
  const at = (state: JobState, entry: string, runAt?: number): Found | undefined => {
    const kv = jobs.get(entry);
    return kv && { name, state, job, tries: triesOf(kv.value), entry, runAt };
  };
  if (end !== undefined) return at(end.is, PLACES[end.is] + instant(end.until) + name);
  const delayed = jobs.get(`i${name}`)?.value;
  if (delayed !== undefined) return at("delayed", `d${delayed}${name}`, instantOf(delayed));
  const waits =
    at("ready", `r${tenant}/${priorityText(priority)}${name}`) ??
    (key === undefined ? undefined : at("parked", `p${key}/${name}`)) ??
    (job.isParent === true ? at("blocked", `h${name}`) : undefined);
  return waits ?? { name, state: "running", job, tries: { count: 0 } };
}

function look(jobs: Jobs, name: string): QueueAnswer {
  const found = find(jobs, name);
  if (found === undefined) return { is: "none" };
  const notes = found.job.hasNotes === true ? (jobs.getJson(`l${name}`) as Notes) : undefined;
  let claim: KeyValue | undefined;
  if (found.state === "running")
    for (const { rest } of jobs.front("w", WORKERS_MAX)) claim ??= jobs.get(`c${rest}/${name}`);
  const tries = claim === undefined ? found.tries : triesOf(claim.value);
  return { is: "found", found: { ...found, tries, notes } };
}

function cancel(jobs: Jobs, name: string, reason: string): QueueAnswer {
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
  if (state === "ready") jobs.wasServed(job.tenant ?? "", 0);
  if (state === "delayed") jobs.delete(`i${name}`);
  if (state === "failed") jobs.forget(name, job, true);
  else jobs.end(name, job, tries, { is: "cancelled" }, state === "ready" || tries.slot === true);
  return { is: "ok" };
}

/** Queues a failed job again, with all of its attempts. */
function retry(jobs: Jobs, name: string): QueueAnswer {
  const job = jobs.job(name);
  if (job?.end?.is !== "failed") return { is: "none", exists: job !== undefined };
  const { end, ...fresh } = job;
  const { id } = job;
  const other = id === undefined ? undefined : jobs.get(`u${id}`)?.value;
  if (other !== undefined && other !== name && jobs.job(other)?.end === undefined)
    return { is: "taken", name: other };
  const family = job.isParent === true ? familyOf(jobs, name) : undefined;
  if (job.isParent === true && family === undefined)
    return { is: "children", why: "its flow was not added completely: add it again" };
  if (family !== undefined && family.failing > 0) {
    const remedy = "retry them first or, if one is gone, add the flow again";
    const why = `${family.failing} of its children failed or were cancelled: ${remedy}`;
    return { is: "children", why };
  }
  jobs.delete(`f${instant(end.until)}${name}`);
  jobs.put(`j${name}`, jobRecord.encode(fresh));
  if (id !== undefined) jobs.put(`u${id}`, name);
  tellParent(jobs, name, job, { state: "pending" });
  if (family === undefined) jobs.admit(name, fresh, { count: 0 });
  else block(jobs, name, jobs.tx.now, family);
  return { is: "ok" };
}

function takeTurn(jobs: Jobs, step: Turn & QueueArgs): QueueAnswer {
  const { prefix, worker, turn, claimMs, want, leaves } = step;
  const { tx } = jobs;
  const [, lastTurn, had = 0] = jobs.numbers(`w${worker}`);
  const isNew = lastTurn === undefined;
  if (isNew ? turn !== 1 : lastTurn >= turn) return { is: "lost" };
  let has = had;
  for (const report of step.reports) {
    const claim = RULES.claimOf(jobs, worker, report);
    const job = claim === undefined ? undefined : jobs.job(report.job);
    if (claim === undefined || job === undefined) continue;
    if (applyReport(jobs, job, report, claim)) has--;
  }
  const { taken, pauseMs, more } = take(jobs, step, has);
  has += taken.length;
  if (leaves === true && has === 0) {
    jobs.delete(`w${worker}`);
    jobs.wake(worker);
  } else {
    const until = Math.ceil(tx.now + claimMs);
    jobs.put(`w${worker}`, `${until} ${turn} ${has}`);
    if (isNew) tx.due(until, `${prefix}w${worker}`, expire, { prefix, worker });
    if (want > taken.length) jobs.markIdle(worker);
    else jobs.wake(worker);
  }
  // Others may have room for what this worker leaves behind.
  const isMore = (more || taken.length === want) && jobs.nextTenant() !== undefined;
  if (isMore) jobs.wake();
  return { is: "claimed", tokenBase: tx.tokenBase, jobs: taken, pauseMs, more: isMore };
}

/** Applies a worker's report about one of its jobs. Returns whether the claim has ended. */
function applyReport(jobs: Jobs, job: Job, report: Report, claim: KeyValue): boolean {
  const { job: name, is, value, error, lines = [] } = report;
  if (is === "progress") {
    const old = jobs.getJson(`l${name}`) as Notes | undefined;
    const all = old?.earlier.concat(old.claim === report.claim ? [] : old.lines) ?? [];
    const earlier = all.slice(Math.max(0, all.length + lines.length - LOG_LINES_MAX));
    const progress = value === undefined ? old?.progress : value;
    jobs.putJson(`l${name}`, { claim: report.claim, progress, earlier, lines });
    if (old === undefined) jobs.put(`j${name}`, jobRecord.encode({ ...job, hasNotes: true }));
    return false;
  }
  const tries = triesOf(claim.value);
  jobs.tx.delete(claim.key);
  if (is === "done") jobs.end(name, job, tries, { is, result: value });
  else if (is === "release") endAttempt(jobs, name, job, { ...tries, count: tries.count - 1 });
  else endAttempt(jobs, name, job, { ...tries, error }, report);
  return true;
}

function claimsOf(jobs: Jobs, worker: string, knows: Record<string, number>): QueueAnswer {
  const unknown = jobs
    .front(`c${worker}/`, CLAIMS_MAX)
    .flatMap(({ rest: name, value, modRevision: claim }) => {
      const job = knows[name] === claim ? undefined : jobs.job(name);
      return job === undefined ? [] : { name, claim, attempt: triesOf(value).count, job };
    });
  return { is: "claimed", tokenBase: jobs.tx.tokenBase, jobs: unknown };
}

interface Taken {
  readonly taken: readonly Claimed[];
  readonly pauseMs?: number | undefined;
  /** There may be more than fit into one reply. */
  readonly more: boolean;
}

/** Claims jobs that are ready: tenants take turns, and within one the highest priority and the oldest go first. */
function take(jobs: Jobs, { worker, want, concurrency, rate }: Turn, has: number): Taken {
  const { tx } = jobs;
  const taken: Claimed[] = [];
  if (want === 0 || jobs.get("q") !== undefined) return { taken, more: false };
  let most = want;
  if (concurrency !== undefined) {
    const others = jobs.front("w", WORKERS_MAX).filter(({ rest }) => rest !== worker);
    const running = others.reduce((sum, { value }) => sum + Number(value.split(" ")[2]), has);
    most = Math.min(want, concurrency - running);
  }
  let [bytes, pauseMs, left] = [0, 0, most + REFUSED_MAX];
  let started: readonly number[] = (rate && jobs.numbers("a")) ?? [];
  while (taken.length < most && bytes < PAYLOAD_BYTES && pauseMs === 0 && left > 0) {
    const next = jobs.nextTenant();
    if (next === undefined) break;
    const { tenant } = next;
    const room = Math.min(most - taken.length, next.turns, left);
    let served = 0;
    for (const { rest, value } of jobs.front(`r${tenant}/`, room)) {
      if (bytes >= PAYLOAD_BYTES) break;
      const name = rest.slice(2);
      const kv = jobs.get(`j${name}`);
      const job = kv === undefined ? undefined : jobRecord.decode(kv);
      const tries = triesOf(value);
      const counted = rate === undefined ? started : count(started, tx.now, rate);
      if (typeof counted === "number") {
        pauseMs = counted - tx.now;
        break;
      }
      const startsAt = job === undefined ? undefined : jobs.startsAt(job);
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
    jobs.wasServed(tenant, served);
    left -= served;
    if (served === 0) break;
  }
  if (rate !== undefined && taken.length > 0) jobs.put("a", started.join(" "));
  const more = bytes >= PAYLOAD_BYTES || (most > 0 && left === 0);
  return { taken, pauseMs: pauseMs > 0 ? pauseMs : undefined, more };
}
