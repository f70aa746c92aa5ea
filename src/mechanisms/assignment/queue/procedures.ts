/**
 * The procedures of a queue. They handle the requests of producers and workers, and deadlines.
 * The modules that they call list the invariants.
 */
import { type Bytes, EMPTY } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/batch.ts";
import {
  callerStepFields,
  claim,
  renew,
  report,
  type CallerStep,
  type Renewed,
  type Taken,
} from "./claim-steps.ts";
import {
  addParts,
  block,
  childSchema,
  failIfDue,
  familyOf,
  notifyParent,
  partSchema,
  type FlowPart,
} from "./flows.ts";
import {
  Jobs,
  type ExpireArgs,
  type FoundJob,
  type JobToAdd,
  type QueueArgs,
  type SettleArgs,
} from "./jobs.ts";
import { expireKeyUsage, slotHolder } from "./key-slots.ts";
import {
  addFields,
  afterInstant,
  holderOf,
  instantOf,
  isCaller,
  jobRecord,
  type JobRef,
  keys,
  notesSchema,
  ranges,
  refFields,
  SET_ASIDE,
  TIMED_KINDS,
  triesOf,
  workerOf,
  WORKERS_MAX,
} from "./layout.ts";
import * as is from "../../kit/schema.ts";
import { readJson } from "../../kit/record.ts";
import { byPrefix, deadlineProcedure, rangeByBytes } from "../../kit/procedure.ts";
import { prefixEnd } from "../../kit/name.ts";
import { claimsOf, takeTurn, type TurnResult, type WorkerStep, workerStepFields } from "./turn.ts";
import { ENDED_PAGE, expireArgs, expireWorker } from "./worker-records.ts";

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
    | WorkerStep
    | CallerStep
    | AddStep
    | {
        readonly do: "extend";
        readonly open: readonly JobRef[];
        readonly parts: readonly FlowPart[];
      }
    | { readonly do: "cancel"; readonly name: string; readonly reason: string }
    | { readonly do: "retry" | "look"; readonly name: string }
    | { readonly do: "pause" | "resume" }
  );

const queueStep = is.variants<QueueStep, "do", "prefix">(
  "do",
  { prefix: is.prefix },
  {
    ...workerStepFields,
    ...callerStepFields,
    add: { ...addFields, replace: is.optional(is.flag), parts: is.optional(is.list(partSchema)) },
    extend: { open: is.list(is.struct<JobRef>(refFields)), parts: is.list(partSchema) },
    cancel: { name: is.bytes, reason: is.text },
    retry: { name: is.bytes },
    look: { name: is.bytes },
    pause: {},
    resume: {},
  },
);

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
  | TurnResult
  | Taken
  | Renewed
  | { readonly is: "found"; readonly found: FoundJob }
  /** `started` is true if a worker has claimed the cancelled job, now or earlier. */
  | { readonly is: "ok"; readonly duplicate?: boolean | undefined; readonly started?: boolean }
  /** There is no job to act on. `exists` is true if the job exists but is in the wrong state. */
  | { readonly is: "none"; readonly exists?: boolean | undefined };

/**
 * The maximum number of delayed jobs and expired entries that one transaction handles. A
 * transaction may read and write 96 keys, and a delayed job needs 7.
 */
const PAGE = 8;

/** Releases jobs whose delay has passed, and deletes expired job records and rate-limit state. */
export const ripen: Procedure<QueueArgs, void> = deadlineProcedure(
  "assignment/queue/ripen@2",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }) => {
    const jobs = jobsOf(tx, prefix);
    let left = PAGE;
    for (const kind of TIMED_KINDS) {
      const front = left === 0 ? [] : jobs.scan(ranges.timed(kind), left);
      const due = front.filter(({ rest }) => instantOf(rest) <= tx.now);
      left -= due.length;
      for (const { rest, value } of due) {
        if (jobs.isPageFull) return tx.setDeadline(tx.now, prefix, ripen, { prefix });
        jobs.delete(ranges.timed(kind) + rest);
        const name = afterInstant(rest);
        if (kind === "idleKey") expireKeyUsage(jobs, name);
        if (kind === "delayed") jobs.delete(keys.delay(name));
        const job = kind === "idleKey" ? undefined : jobs.job(name);
        if (job === undefined) continue;
        if (kind === "delayed") jobs.admit(name, job, triesOf(value));
        else if (job.isUnreadable === true) jobs.setAside(name, job, triesOf(value), false);
        else jobs.forget(name, job);
      }
    }
    if (left === 0) tx.setDeadline(tx.now, prefix, ripen, { prefix });
  },
  byPrefix,
);

/** Expires the claims of a worker that has stopped reporting. */
export const expire: Procedure<ExpireArgs, void> = deadlineProcedure(
  "assignment/queue/expire@2",
  expireArgs,
  (tx, args) => expireWorker(jobsOf(tx, args.prefix), args),
  byPrefix,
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
    const from = (prefix + ranges.children(name)) as Bytes;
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
  byPrefix,
);

function jobsOf(tx: Tx, prefix: string): Jobs {
  return new Jobs(tx, prefix, { ripen, settle, expire });
}

/** Applies a batch of queue operations from the producers and workers in one process. */
export const queueSteps: BatchProcedure<QueueStep, QueueReply> = batchProcedure(
  "assignment/queue/steps@4",
  queueStep,
  (tx, step) => {
    if (step.do !== "add" && step.do !== "extend") tx.useReserve("work");
    const jobs = jobsOf(tx, step.prefix);
    switch (step.do) {
      case "turn":
        return takeTurn(jobs, step);
      case "claim":
        return claim(jobs, step);
      case "renew":
        return renew(jobs, step);
      case "report":
        return report(jobs, step);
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
        if (jobs.get(keys.paused) !== undefined) return { is: "ok", duplicate: true };
        jobs.put(keys.paused, "");
        return { is: "ok" };
      case "resume":
        if (jobs.get(keys.paused) === undefined) return { is: "ok", duplicate: true };
        jobs.delete(keys.paused);
        jobs.wakeIfReady();
        return { is: "ok" };
    }
  },
);

/**
 * The same procedure under a second name, so that a turn never shares a transaction with an add.
 * That add could wake the worker only through a deadline, which a client must poll for.
 */
export const queueTurns: typeof queueSteps = { ...queueSteps, name: "assignment/queue/turns@1" };

function add(jobs: Jobs, { job, atMs, delayMs, replace, parts }: AddStep): QueueReply {
  const { id } = job;
  const known = id === undefined ? undefined : jobs.ownerOf(id);
  if (id !== undefined && known !== undefined && isUnfinished(jobs, known)) {
    if (job.isParent === true) requireComplete(jobs, known);
    if (replace !== true) return { is: "taken", name: known };
    if (jobs.find(known)?.state === "running") {
      jobs.putJson(keys.replacement(id), { job, atMs, delayMs } satisfies JobToAdd);
      return { is: "added", name: known };
    }
    cancel(jobs, known, "replaced");
  }
  const name = jobs.create(job, { atMs, delayMs });
  if (job.isParent !== true) return { is: "added", name };
  return extend(jobs, [{ prefix: jobs.prefix, name }], parts ?? []);
}

/** A flow that is not complete is no duplicate yet. It fails if its producer has stopped. */
function requireComplete(jobs: Jobs, name: string): void {
  if (familyOf(jobs, name)?.openUntil === undefined) return;
  const what = "a flow with this id is still being added";
  const remedy = "Try again. If its producer has stopped, the id is free within 30 s.";
  throw fail("CONTENTION", { object: "queue", what, remedy });
}

/**
 * Throws LAYOUT for an unreadable job, so that a job with its id is not lost and cannot replace
 * it. The job may also be gone, because cancelling an unreadable job can leave its id behind.
 */
function isUnfinished(jobs: Jobs, name: string): boolean {
  const kv = jobs.get(keys.job(name));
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
  return given.startsWith("#") ? given.slice(1) : (jobs.ownerOf(given) ?? "");
}

export function inspect(jobs: Jobs, name: string): QueueReply {
  const found = jobs.find(name);
  if (found === undefined) return { is: "none" };
  const { job, state } = found;
  const notes = job.hasNotes === true ? jobs.getJson(keys.notes(name), notesSchema) : undefined;
  const ahead = state === "parked" ? slotHolder(jobs, job.key ?? "") : undefined;
  const running = state === "running" ? runningAttempt(jobs, name) : undefined;
  return { is: "found", found: { ...found, notes, ahead, ...running } };
}

/** Finds the worker that has claimed a job. */
function runningAttempt(jobs: Jobs, name: string): Pick<FoundJob, "by" | "tries"> | undefined {
  const attemptOf = (worker: string): Pick<FoundJob, "by" | "tries"> | undefined => {
    const entry = jobs.get(keys.claim(worker, name));
    return (
      entry && { by: workerOf(jobs.get(keys.worker(worker)))?.by, tries: triesOf(entry.value) }
    );
  };
  let attempt = attemptOf(holderOf(name));
  for (const { rest } of attempt === undefined ? jobs.scan(ranges.workers, WORKERS_MAX) : [])
    if (!isCaller(rest)) attempt ??= attemptOf(rest);
  return attempt;
}

export function cancel(jobs: Jobs, name: string, reason: string): QueueReply {
  const found = jobs.find(name);
  if (found === undefined || found.state === "done")
    return { is: "none", exists: found !== undefined };
  const { state, job, tries } = found;
  if (state === "running") {
    const duplicate = jobs.isCancelled(name);
    jobs.markCancelled(name, reason);
    if (job.id !== undefined) jobs.delete(keys.replacement(job.id));
    return { is: "ok", duplicate, started: true };
  }
  jobs.removeEntry(found);
  if (job.end !== undefined) jobs.forget(name, job, true);
  else jobs.end(name, job, tries, { is: "cancelled" }, state === "ready" || tries.slot === true);
  return { is: "ok", started: tries.count > 0 };
}

/**
 * Requeues a failed job and resets its attempt count, or ends the delay of a delayed job. Throws
 * LAYOUT if the job is unreadable.
 */
function retry(jobs: Jobs, name: string): QueueReply {
  const kv = jobs.get(keys.job(name));
  if (kv === undefined) return { is: "none", exists: false };
  const job = jobRecord.decode(kv);
  const { end, ...fresh } = job;
  const found = end === undefined ? jobs.find(name) : undefined;
  if (found?.state === "delayed") {
    jobs.removeEntry(found);
    jobs.admit(name, job, found.tries);
    return { is: "ok" };
  }
  const isSetAside = jobs.get(SET_ASIDE + name) !== undefined;
  if (end === undefined ? !isSetAside : end.is !== "failed") return { is: "none", exists: true };
  const { id } = job;
  const other = id === undefined ? undefined : jobs.ownerOf(id);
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
  const entry =
    isSetAside || end === undefined ? SET_ASIDE + name : keys.timed("failed", end.until, name);
  const { history } = triesOf(jobs.get(entry)?.value ?? EMPTY);
  jobs.delete(entry);
  jobs.put(keys.job(name), jobRecord.encode(fresh));
  if (id !== undefined) jobs.put(keys.id(id), name);
  notifyParent(jobs, name, job, { state: "pending" });
  if (family === undefined) jobs.admit(name, fresh, { count: 0, history });
  else block(jobs, name, jobs.tx.now, family);
  return { is: "ok" };
}
