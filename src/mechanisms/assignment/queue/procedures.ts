/**
 * The procedures of a queue. They handle the requests of producers and workers, and deadlines.
 * The modules that they call list the invariants.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import {
  add,
  type Addition,
  additionFields,
  type AddStep,
  extend,
  requireFit,
} from "./add-steps.ts";
import { flowSizeSchema } from "./backlog.ts";
import {
  callerStepFields,
  claim,
  renew,
  report,
  timeOutHolder,
  type CallerStep,
  type Renewed,
  type Taken,
} from "./claim-steps.ts";
import { expireTombstone, numberedSince, sweep, type SweepStep, type Swept } from "./deletion.ts";
import { keepThroughDeletion } from "./deletion-mark.ts";
import { deleteEnding, type Ending } from "./endings.ts";
import {
  childSchema,
  detachChildren,
  failIfDue,
  familyOf,
  hasLeftovers,
  PARENT_CANCELLED,
  partSchema,
  type FlowPart,
} from "./flows.ts";
import { openGate } from "./gates.ts";
import { inspect } from "./inspect.ts";
import {
  cancel,
  cancelNamed,
  deleteEnded,
  type Ended,
  expireIfDue,
  failureOf,
  nameOf,
  retry,
} from "./job-steps.ts";
import {
  Jobs,
  type Deadlines,
  type ExpireArgs,
  type FoundJob,
  type JobToAdd,
  type QueueArgs,
  type RipenArgs,
  type SettleArgs,
} from "./jobs.ts";
import { expireKeyUsage } from "./key-slots.ts";
import {
  afterInstant,
  instantOf,
  type JobRef,
  type JobRequest,
  keys,
  newJobSchema,
  ranges,
  refFields,
  STATE_LETTERS,
  TIMED_KINDS,
  triesOf,
  tenantFields,
} from "./layout.ts";
import * as is from "../../kit/records/schema.ts";
import { readJson } from "../../kit/records/record.ts";
import { byPrefix, deadlineProcedure, rangeByBytes } from "../../kit/records/procedure.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { deleteNotice } from "./notices.ts";
import { endPause, endPauseIfDue, type Scope, scopeAt, setPaused } from "./pauses.ts";
import { etagOf } from "./states.ts";
import { fireTimers, TIMER } from "./timers.ts";
import { claimsOf, takeTurn, type TurnResult, type WorkerStep, workerStepFields } from "./turn.ts";
import {
  expireArgs,
  expireWorker,
  type Heartbeat,
  heartbeatSchema,
  renewWorker,
} from "./worker-records.ts";
import {
  type DefinedPolicy,
  type JobPart,
  type Limits,
  limitsSchema,
  overlay,
  overrideSchema,
  policySchema,
} from "./policy.ts";

/** The most jobs in one step. If they have ids, they still fit into one transaction. */
export const PAGE_JOBS = 200;
/** Each entry of `needs` can cost a read. */
export const NEEDS_MAX = 16;

export type PolicyStep =
  | { readonly do: "setPolicy"; readonly policy: DefinedPolicy }
  /** Without `limits`, it clears the override. */
  | { readonly do: "override"; readonly limits?: is.Read<typeof overrideSchema> | undefined };

/** Without `limits`, it clears the override of the tenant. */
export interface TenantOverrideStep {
  readonly do: "overrideTenant";
  readonly tenant: string;
  readonly limits?: Limits | undefined;
}

/** A job's name. With `listedAt`, the step ignores a job that got its number after that revision. */
const namedFields = {
  name: is.bytes,
  listedAt: is.optional(is.count),
  ifMatch: is.optional(is.text),
};
export type NamedJob = is.Shape<typeof namedFields>;

export type QueueStep = QueueArgs &
  (
    | WorkerStep
    | CallerStep
    | AddStep
    | PolicyStep
    | TenantOverrideStep
    /** `missing` and `needs` cover the later pages too. */
    | {
        readonly do: "addMany";
        readonly jobs: readonly Addition[];
        readonly missing?: readonly JobPart[] | undefined;
        /** The number of jobs in all, and of the largest tenants. */
        readonly needs?:
          | readonly { readonly count: number; readonly tenant?: string | undefined }[]
          | undefined;
      }
    | {
        readonly do: "extend";
        readonly open: readonly JobRef[];
        readonly parts: readonly FlowPart[];
        readonly sizes?: AddStep["sizes"];
      }
    | ({
        readonly do: "cancel";
        readonly reason: string;
      } & NamedJob)
    /** With `childrenFirst`, it refuses a parent unless all of its descendants are done. */
    | ({
        readonly do: "retry";
        readonly edit?: JobRequest | undefined;
        readonly childrenFirst?: boolean | undefined;
      } & NamedJob)
    | ({ readonly do: "look" | "follow" } & Look)
    | ({ readonly do: "sweep" } & SweepStep)
    /** With `state`, it spares a job that somebody has retried since the caller listed it. */
    | ({ readonly do: "delete"; readonly state?: Ended | undefined } & NamedJob)
    | ({ readonly do: "pause" } & Pick<Scope, "tenant">)
    | ({ readonly do: "resume" } & Scope)
  );

const lookFields = { name: is.bytes, omitsPayload: is.optional(is.flag) };
type Look = is.Shape<typeof lookFields>;

const sizesField = is.optional(is.list(flowSizeSchema));
const queueStep = is.variants<QueueStep, "do", "prefix">(
  "do",
  { prefix: is.prefix },
  {
    ...workerStepFields,
    ...callerStepFields,
    add: { ...additionFields, parts: is.optional(is.list(partSchema)), sizes: sizesField },
    addMany: {
      jobs: is.list(is.struct<Addition>(additionFields), PAGE_JOBS),
      missing: is.optional(is.list(is.oneOf("key", "tenant"), 2)),
      needs: is.optional(
        is.list(is.shape({ count: is.count, tenant: tenantFields.tenant }), NEEDS_MAX),
      ),
    },
    extend: {
      open: is.list(is.struct<JobRef>(refFields)),
      parts: is.list(partSchema),
      sizes: sizesField,
    },
    cancel: { ...namedFields, reason: is.text },
    retry: { ...namedFields, edit: is.optional(newJobSchema), childrenFirst: is.optional(is.flag) },
    delete: { ...namedFields, state: is.optional(is.oneOf("done", "failed")) },
    setPolicy: { policy: policySchema },
    override: { limits: is.optional(overrideSchema) },
    overrideTenant: { tenant: is.key, limits: is.optional(limitsSchema) },
    look: lookFields,
    follow: lookFields,
    sweep: {
      mark: is.optional(is.bytes),
      range: is.optional(is.bytes),
      rest: is.optional(is.bytes),
    },
    pause: { tenant: is.optional(is.key) },
    resume: { tenant: is.optional(is.key), key: is.optional(is.key) },
  },
);

export interface PageReply {
  readonly is: "page";
  readonly replies: readonly QueueReply[];
}

/**
 * `policy` is the policy in force. It is set if a producer's own policy differs, or if `look` finds
 * no job.
 */
export type QueueReply = StepReply & { readonly policy?: DefinedPolicy | undefined };

type StepReply =
  | PageReply
  | { readonly is: "added"; readonly name: string }
  /** The job tree is incomplete. The client must send its next page. */
  | { readonly is: "open"; readonly open: readonly JobRef[] }
  /**
   * The parent job cannot be retried, because some of its children failed, were cancelled or were
   * never added.
   */
  | { readonly is: "children"; readonly why: string }
  /** The job has another etag than `ifMatch`. */
  | { readonly is: "changed" }
  /** Another job has the id. */
  | { readonly is: "taken"; readonly name: string }
  | TurnResult
  | Taken
  | Renewed
  | Swept
  | { readonly is: "found"; readonly found: FoundJob }
  /** `started` is true if a worker has claimed the cancelled job, now or earlier. */
  | { readonly is: "ok"; readonly duplicate?: boolean | undefined; readonly started?: boolean }
  /** There is no job to act on. `exists` is true if the job exists but is in the wrong state. */
  | {
      readonly is: "none";
      readonly exists?: boolean | undefined;
      /** How the job has ended, if it was deleted. Only in the reply to `look`. */
      readonly ending?: (Ending & { readonly name: string }) | undefined;
    };

/**
 * The maximum number of delayed jobs and expired entries that one transaction handles. A
 * transaction may read and write 96 keys, and a delayed job needs 8.
 */
const PAGE = 8;

/** Releases jobs whose delay has passed, and deletes expired job records and rate-limit state. */
export const ripen: Procedure<RipenArgs, void> = deadlineProcedure(
  "assignment/queue/ripen@3",
  is.shape({
    prefix: is.prefix,
    reviewed: is.optional(is.bytes),
    orphan: is.optional(is.bytes),
    isTombstone: is.optional(is.flag),
  }),
  (tx, { prefix, reviewed, orphan, isTombstone }) => {
    const jobs = jobsOf(tx, prefix);
    if (isTombstone === true) return expireTombstone(jobs);
    if (orphan !== undefined) {
      // After a deletion of the queue, a new job can have this number.
      if (jobs.get(keys.job(orphan)) === undefined) jobs.delete(keys.payload(orphan));
      return;
    }
    if (reviewed !== undefined) {
      const last = jobs.tenants.review(reviewed);
      if (last !== reviewed || jobs.backlog.countPage()) jobs.scheduleReview(last);
      return;
    }
    let left = PAGE;
    for (const kind of TIMED_KINDS) {
      const front = left === 0 ? [] : jobs.scan(ranges.timed(kind), left);
      const due = front.filter(({ rest }) => instantOf(rest) <= tx.now);
      left -= due.length;
      for (const { rest, value } of due) {
        if (jobs.isPageFull) return tx.setDeadline(tx.now, prefix, ripen, { prefix });
        if (kind === "notice") deleteNotice(jobs, rest);
        else jobs.delete(ranges.timed(kind) + rest);
        const name = afterInstant(rest);
        if (kind === "tenant") jobs.tenants.update(name);
        if (kind === "idleKey") expireKeyUsage(jobs, name);
        if (kind === "delayed") jobs.endDelay(name, triesOf(value));
        if (kind === "ending") deleteEnding(jobs, name);
        const job = kind in STATE_LETTERS ? jobs.job(name) : undefined;
        if (job === undefined) continue;
        if (kind === "delayed") jobs.admit(name, job, triesOf(value));
        else if (job.isUnreadable === true) jobs.setAside(name, job, triesOf(value), false);
        else jobs.forget(name, job, failureOf(job, triesOf(value)));
      }
    }
    if (left === 0) tx.setDeadline(tx.now, prefix, ripen, { prefix });
  },
  byPrefix,
);

/** Expires the claims of a worker that has stopped reporting. */
export const expire: Procedure<ExpireArgs, void> = deadlineProcedure(
  "assignment/queue/expire@3",
  expireArgs,
  onJobs("deadline", (jobs, args: ExpireArgs) => {
    timeOutHolder(jobs, args.worker);
    expireWorker(jobs, args);
  }),
  byPrefix,
);

/**
 * Propagates a job's failure or removal one level through its job tree. Going up, it fails the
 * parent. Going down, it detaches or cancels one page of children.
 */
export const settle: Procedure<SettleArgs, void> = deadlineProcedure(
  "assignment/queue/settle@1",
  is.struct<SettleArgs>({ ...refFields, children: is.optional(is.oneOf("cancel", "forget")) }),
  onJobs("deadline", (jobs, { prefix, name, children }: SettleArgs) => {
    const { tx } = jobs;
    const family = familyOf(jobs, name);
    if (family !== undefined)
      return jobs.job(name) ? failIfDue(jobs, name, family) : detachChildren(jobs, name, false);
    if (children === undefined) return;
    const from = (prefix + ranges.children(name)) as Bytes;
    // An entry holds its child's result, so it can be large.
    const { kvs, more } = rangeByBytes(
      tx,
      from,
      prefixEnd(from),
      children === "cancel" ? PAGE : 3 * PAGE,
    );
    for (const [at, { key, value }] of kvs.entries()) {
      // A large entry begins a page, because parsing it can take most of a deadline's budget.
      if (children === "cancel") jobs.used.bytes += value.length;
      if (at > 0 && jobs.isPageFull) return jobs.settleAt(tx.now, name, children);
      tx.delete(key);
      if (children === "forget") continue;
      const child = readJson(value, childSchema);
      if (child === undefined) continue;
      const below = jobs.other(child.prefix);
      const parent = below.job(child.name)?.parent ?? familyOf(below, child.name)?.above;
      if (parent?.prefix !== prefix || parent.name !== name) continue;
      const hasEnded = cancel(below, child.name, PARENT_CANCELLED).is === "none";
      if (hasEnded && hasLeftovers(familyOf(below, child.name)))
        detachChildren(below, child.name, true);
    }
    if (more) jobs.settleAt(tx.now, name, children);
    else jobs.delete(keys.family(name));
  }),
  byPrefix,
);

const TIMERS = { "end-pause": endPauseIfDue, "expire-job": expireIfDue, "open-gate": openGate };

export const timer: Procedure<QueueArgs, void> = deadlineProcedure(
  TIMER.name,
  is.shape({ prefix: is.prefix }),
  onJobs("deadline", (jobs) => fireTimers(jobs, TIMERS)),
  byPrefix,
);

export function jobsOf(tx: Tx, prefix: string): Jobs {
  return new Jobs(tx, prefix, { ripen, settle, expire });
}

/** Returns the body of a procedure that may add, claim or end jobs. */
function onJobs<A extends QueueArgs, R>(
  kind: "request" | "deadline",
  run: (jobs: Jobs, args: A) => R,
) {
  return (tx: Tx, args: A): R => {
    const jobs = jobsOf(tx, args.prefix);
    const result = run(jobs, args);
    jobs.finish(kind === "deadline");
    return result;
  };
}

/** Applies a batch of queue operations from the producers and workers in one process. */
export const queueSteps: BatchProcedure<QueueStep, QueueReply> = batchProcedure(
  "assignment/queue/steps@5",
  queueStep,
  onJobs("request", (jobs, step: QueueStep): QueueReply => {
    if (step.do !== "add" && step.do !== "addMany" && step.do !== "extend" && !("edit" in step))
      jobs.tx.useReserve("work");
    if ("listedAt" in step && isNewerThanListed(jobs, step)) return { is: "none" };
    if ("ifMatch" in step && hasChanged(jobs, step)) return { is: "changed" };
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
        return withOtherPolicy(jobs, add(jobs, step), step);
      case "addMany": {
        jobs.requireParts(step.missing);
        if (step.needs !== undefined) jobs.stored.offer(step.jobs[0]?.job.policy);
        for (const { count, tenant } of step.needs ?? [])
          jobs.backlog.requireRoomFor(count, tenant);
        const replies = step.jobs.map((each) => add(jobs, each));
        return withOtherPolicy(jobs, { is: "page", replies }, step.jobs[0]);
      }
      case "setPolicy":
      case "override":
        return changePolicy(jobs, step);
      case "overrideTenant":
        return overrideTenant(jobs, step);
      case "extend":
        requireFit(jobs, step.sizes);
        return extend(jobs, [...step.open], step);
      case "claims":
        return claimsOf(jobs, step);
      case "cancel":
        return cancelNamed(jobs, step.name, step.reason, step.ifMatch);
      case "delete":
        return deleteEnded(jobs, nameOf(jobs, step.name), step.state);
      case "retry":
        return retry(jobs, nameOf(jobs, step.name), step.edit, step.childrenFirst);
      case "sweep":
        return deleteNext(jobs, step);
      case "follow": {
        const name = nameOf(jobs, step.name);
        const reply = inspect(jobs, name, step.omitsPayload);
        return Object.assign(reply, { since: numberedSince(jobs, name) });
      }
      case "look":
        return inspect(jobs, nameOf(jobs, step.name), step.omitsPayload);
      case "pause":
      case "resume":
        return { is: "ok", duplicate: !setPaused(jobs, step, step.do === "pause") };
    }
  }),
);

/**
 * `queueSteps` under a second name, so that a turn never shares a transaction with an add. In a
 * shared one, the add could wake the worker only through a deadline, which a client must poll for.
 */
export const queueTurns: typeof queueSteps = {
  ...queueSteps,
  name: "assignment/queue/turns@2",
  // An extension rarely conflicts, so it does not share a commit with steps that often do.
  contention: (steps) =>
    Array.isArray(steps) && steps.every((step?: QueueStep) => step?.do === "renew")
      ? "assignment/queue/extensions"
      : queueSteps.contention(steps),
};

/**
 * Declares the renewal of a worker's claims. It touches no shared key, so other workers cause no
 * conflict. It can set a deadline, so each primitive that runs jobs needs its own.
 */
export function heartbeats(
  primitive: string,
  ownExpire: Deadlines["expire"],
): BatchProcedure<Heartbeat, boolean> {
  return batchProcedure(`${primitive}/heartbeats@2`, heartbeatSchema, (tx, step) =>
    renewWorker(new Jobs(tx, step.prefix, { ripen, settle, expire: ownExpire }), step),
  );
}

export const queueHeartbeats: BatchProcedure<Heartbeat, boolean> = heartbeats(
  "assignment/queue",
  expire,
);

function isNewerThanListed(jobs: Jobs, { name, listedAt }: NamedJob): boolean {
  if (listedAt === undefined) return false;
  // Revision 0 stands for this transaction.
  return (jobs.get(keys.job(nameOf(jobs, name)))?.createRevision || Infinity) > listedAt;
}

function hasChanged(jobs: Jobs, { name, ifMatch }: NamedJob): boolean {
  const reply = ifMatch === undefined ? undefined : inspect(jobs, nameOf(jobs, name), true);
  return reply?.is === "found" && etagOf(reply.found) !== ifMatch;
}

function withOtherPolicy(jobs: Jobs, reply: QueueReply, added: JobToAdd | undefined): QueueReply {
  const policy = added?.job.policy && jobs.stored.otherThan(added.job.policy);
  return policy === undefined ? reply : { ...reply, policy };
}

function changePolicy(jobs: Jobs, step: PolicyStep): QueueReply {
  const { stored } = jobs;
  const state = (): string => JSON.stringify([stored.policy, stored.override]);
  const [before, caps] = [state(), stored.override?.perTenant];
  if (step.do === "setPolicy" || step.limits) keepThroughDeletion(jobs, keys.policy);
  if (step.do === "setPolicy") stored.set(step.policy);
  else stored.setOverride(step.limits && overlay(stored.override, step.limits));
  if (caps ?? stored.override?.perTenant) jobs.scheduleReview();
  const duplicate = state() === before;
  // Even without ready jobs, a worker may still be waiting out the earlier rate.
  if (!duplicate) jobs.idle.wakeAnother();
  return { is: "ok", duplicate };
}

function overrideTenant(jobs: Jobs, { tenant, limits }: TenantOverrideStep): QueueReply {
  const before = jobs.tenants.get(tenant).own;
  const own = limits && limitsSchema.read({ ...before, ...limits });
  if (own !== undefined) keepThroughDeletion(jobs, keys.usage(tenant));
  jobs.tenants.update(tenant, { own });
  jobs.wakeIfReady();
  return { is: "ok", duplicate: JSON.stringify(own) === JSON.stringify(before) };
}

function deleteNext(jobs: Jobs, step: SweepStep): Swept {
  if (step.mark === undefined) changePolicy(jobs, { do: "override" });
  return sweep(jobs, step, {
    removeJob: (name, reason) => {
      if (cancel(jobs, name, reason).is === "none") deleteEnded(jobs, name, "done");
    },
    endPause: (name) => endPause(jobs, scopeAt(name)),
  });
}
