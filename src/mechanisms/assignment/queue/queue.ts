/**
 * Queue: any process can add jobs, and any worker can run them.
 *
 * Guarantee: an added job completes at least once, unless it is cancelled or all of its attempts
 * fail. Only one worker at a time has a valid claim on a job. The job's effect happens once if the
 * receiver deduplicates by `effectKey`. The receiver can reject stale workers by checking `token`.
 *
 * Source: start-time fair queueing (Goyal, Vin, Cheng 1996) for tenants; SQS and Sidekiq for claims
 * with a deadline.
 */
import {
  requireCallback,
  requireCallOptions,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { CheckedBatchHandler } from "../../kit/worker/batch-results.ts";
import { pollChanges, type WaitOptions } from "../../kit/object/follow.ts";
import { changed, type IfMatchOptions, splitIfMatch } from "../../kit/records/if-match.ts";
import { withRefusals, type TxOptions } from "../../kit/object/sql-transaction.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  objectOf,
  type Kind,
  type PrimitiveObject,
  type Refused,
  waitForStaged,
} from "../../kit/object/object.ts";
import type { JoinedTransaction } from "../../../contract/sql.ts";
import { inCallOrder } from "../../kit/object/call-order.ts";
import { type BulkOptions, changeAll } from "../../kit/object/bulk.ts";
import { traceSend } from "../../kit/object/diagnostics.ts";
import { errorText } from "../../kit/values/error-text.ts";
import {
  type Listed,
  listItems,
  type ListOptions,
  requireListOptions,
} from "../../kit/object/list.ts";
import {
  type Accepted,
  type Deleted,
  deletedMeanwhile,
  notFound,
  stillOpen,
} from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { addMany } from "./add-many.ts";
import {
  addedOf,
  addFlow,
  type ChildJob,
  deferAdd,
  explainSize,
  JOB_OPTIONS,
  type JobOptions,
  partOf,
  prepareJob,
  prepareParts,
  queuesOf,
} from "./producer.ts";
import type { BatchHandler, BatchOptions } from "./batches.ts";
import {
  definitionOf,
  defineQueue,
  QUEUE,
  type QueueDefinition,
  type QueueOptions,
} from "./definition.ts";
import { formatJobNumber, jobAt, jobName, type JobState, ranges, STATE_LETTERS } from "./layout.ts";
import type { ChildJobs } from "./child-types.ts";
import type { ClaimMethods } from "./claim-types.ts";
import { Claims } from "./claims.ts";
import { deleteQueue } from "./delete-queue.ts";
import { type Ending, ENDING_MS } from "./endings.ts";
import { explainQueue, type QueueExplanation } from "./explain.ts";
import { awaitEnd, refusalOf } from "./job-end.ts";
import type { FoundJob, JobToAdd } from "./jobs.ts";
import { type NamedJob, type QueueReply, type QueueStep, queueSteps } from "./procedures.ts";
import {
  asEnded,
  CHILD_STATES,
  type ChildInfo,
  childOf,
  type ChildQueue,
  endedInfoOf,
  type FollowedJob,
  infoOf,
  type JobInfo,
  PAGING,
} from "./job-info.ts";
import type { Handler, JobTask, RunningJob } from "./running-job.ts";
import { splitTenant, type TenantOptions } from "./tenant-views.ts";
import type { Selection } from "../../kit/object/pages.ts";
import { utf8 } from "../../../base/bytes.ts";
import { QueueSource } from "./worker.ts";
import type { WorkerEvents } from "../../kit/worker/work-source.ts";
import { startWorker, type Work, WORK_OPTIONS, type WorkOptions } from "../../kit/worker/worker.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { readResult, withSchemas } from "../../kit/values/typed-values.ts";
import type { Define, PolicyMethods, ResumeOptions } from "./policy-calls.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { type PeriodStats, readStats, type StatsOptions } from "../../kit/records/stats.ts";
import { type EndedJob, readLastEnded } from "./history.ts";
import { findDuplicates } from "./staged-duplicates.ts";

/**
 * With `tx`, the job is added about 50 ms after the commit, and `id` defaults to a random id.
 * `duplicate` says whether the transaction sees a job with the id, which costs one more statement.
 * The commit decides: the job is added unless its id is in use by then.
 */
export interface AddOptions<Children = readonly ChildJob[]>
  extends TxOptions, JobOptions<Children> {
  /**
   * A deduplication id. While a job with this id is waiting or running, `add` does nothing and
   * returns `duplicate: true`. If the running job was cancelled, the new job runs after it.
   */
  readonly id?: string | undefined;
  /**
   * Replaces a waiting job with the same `id` and restarts the delay, which debounces updates. If
   * that job is already running, it is not retried, and the new job runs after it. If it has failed,
   * it is deleted.
   */
  readonly replace?: boolean | undefined;
  /**
   * With `replace`, the job becomes due at the latest this many ms after the first of the adds that
   * it combines. From then on, a further add with the same key, tenant and priority changes only
   * its payload, so it keeps its place among the waiting jobs, unless it has `startWithinMs`.
   * Default: no limit, so steady adds postpone the job for ever.
   */
  readonly maxDelayMs?: number | undefined;
}

/** One job of `addMany`. */
export interface BulkJob<In = unknown> extends Omit<AddOptions, keyof TxOptions | "children"> {
  /** What the handler gets. */
  readonly payload: In;
}

/** `duplicate` is true if nothing was added because a job with this id is waiting or running. */
export type Added = Accepted & { readonly id: string };

/**
 * `started` is true if a worker has claimed the job, now or earlier, so its handler may have had an
 * effect. "done": the job has already succeeded.
 */
export type Cancelled =
  | (Accepted & { readonly started: boolean })
  | Refused<"not-found" | "done" | "changed">;

/** The jobs of a page are read at once, and each may have a large payload. */
const LIST_PAGING = { limit: 16, isSnapshot: false, keysOnly: true };
const NO_REASON = "no reason given";
const ADD_OPTIONS = { ...JOB_OPTIONS, id: 0, replace: 0, maxDelayMs: 0, children: 0, tx: 0 };

export type CancelOptions = IfMatchOptions & {
  /** Says why, in the error that aborts a running job. Default: "no reason given". */
  readonly reason?: string | undefined;
};

export interface ChildrenOptions<Result = unknown> extends ListOptions<ChildInfo["state"]> {
  /** Lists only the children in this queue, with its result type. Default: all children. */
  readonly queue?: ChildQueue<Result> | undefined;
}

export type JobResult<Result = unknown> =
  | { readonly ok: true; readonly value: Result }
  /** "not-found": the job is unknown or no longer kept. "timeout": the job has not ended. */
  | Refused<"failed" | "cancelled" | "replaced" | "expired" | "not-found" | "timeout">;

export interface RetryJobOptions<In = unknown> extends IfMatchOptions {
  /** Replaces the payload. It is validated as in `add`. Default: the payload stays. */
  readonly payload?: In | undefined;
  /** The key for the new payload. Default: the result of `key` of the definition, or else the old key. */
  readonly key?: string | number | undefined;
  /** The tenant for the new payload. Default: the result of `tenant` of the definition, or else the old tenant. */
  readonly tenant?: string | number | undefined;
}

export type Retried =
  | { readonly ok: true }
  /** "taken": another job has the id, or has replaced this one. "children": the job's children would fail it again. */
  | Refused<"not-found" | "not-failed" | "taken" | "children" | "changed">;

/**
 * Methods identify a job by the id given to `add`, or by its number, such as `#17`. An id names the
 * latest job that has it. Without `ifMatch`, `cancel` also stops an earlier one that still runs.
 */
export interface QueueHandle<In = unknown, Out = In, ResultIn = unknown, ResultOut = ResultIn>
  extends ClaimMethods<Out, ResultIn>, PolicyMethods<QueueOptions<never>> {
  readonly name: string;
  /**
   * Adds a job. Throws INVALID for an invalid payload, and OVERLOADED (definite) at `maxWaiting`.
   * The jobs of one connection, or of one `tx`,
   * are added in the order of the calls, even if you do not await each call. Await a call with
   * `children`, or on an edge runtime, before you make the next one.
   *
   * A job with many `children` is added in several requests. If a request after the first fails,
   * the job and its children are cancelled. The error is then indefinite, because some children may
   * have run.
   *
   * Cost: one round trip and flush, shared by all callers in this process.
   */
  add<const Children>(payload: In, options?: AddOptions<ChildJobs<Children, In>>): Promise<Added>;
  /**
   * Adds any number of jobs in their order, and returns a result for each. If one is invalid, it
   * throws INVALID and adds none. Await the call before you change its jobs, or add one that must follow them.
   *
   * With `tx`, all jobs commit together. Without it, only each page of up to 200 jobs is atomic, and
   * `timeoutMs` applies to each page. After an error, the first `error.details.added` jobs were added or
   * were duplicates. The next `error.details.unknown` jobs may have been added, and the rest were not.
   */
  addMany(jobs: readonly BulkJob<In>[], options?: TxOptions): Promise<Added[]>;
  /**
   * Starts a worker in this process that calls `handler` for each job. If `handler` throws, the job
   * is retried later. `concurrency` is 1 by default. Throws INVALID for invalid options.
   */
  work(handler: Handler<Out, ResultIn>, options?: WorkOptions<RunningJob<Out>>): Work;
  /**
   * Starts a worker that passes up to `size` jobs to each call of `handler`, one batch at a time by
   * default. If `handler` throws, the attempt fails for every job in the batch. If the cause is
   * one job's cancellation or timeout, the others run again and lose no attempt.
   */
  workBatches<Returned, Reason>(
    handler: BatchHandler<Out, ResultIn> & CheckedBatchHandler<RunningJob<Out>, Returned, Reason>,
    options: BatchOptions<Out>,
  ): Work;
  /** Returns the state of a job, or undefined if it is unknown or no longer kept. */
  get(id: string, options?: CallOptions): Promise<JobInfo<Out, ResultOut> | undefined>;
  /**
   * Waits for a job to end and returns its result. Requires `keepResultMs`. Throws INVALID if the
   * schema refuses the stored result.
   */
  result(id: string, options?: WaitOptions): Promise<JobResult<ResultOut>>;
  /**
   * Cancels a job, and then its children. A waiting job never runs. A running job has its signal
   * aborted, and ends as cancelled even if its handler returns. A failed job is deleted.
   */
  cancel(id: string, options?: CancelOptions): Promise<Cancelled>;
  /**
   * Requeues a failed job and resets its attempt count. Its history is kept. For a delayed job, ends
   * the delay and keeps the attempt count.
   *
   * With `payload`, it edits the job in the same transaction. The job keeps its id, number and
   * `effectKey`. A refusal changes nothing, so a repeated call cannot edit a job that is ready or runs.
   */
  retry(id: string, options?: RetryJobOptions<In>): Promise<Retried>;
  /** Requeues all failed jobs and returns their count. Works page by page, so it is not atomic. */
  retryAll(options?: BulkOptions & TenantOptions): Promise<number>;
  /**
   * Cancels the jobs that are in `state` now, and returns their count. Works page by page, so it is
   * not atomic. Jobs that are `failed` or `done` are deleted, as by `deleteJob`.
   */
  cancelAll(state: JobState, options?: BulkOptions & TenantOptions): Promise<number>;
  /** Deletes a job that is done or has failed, with its result. Its children continue. */
  deleteJob(
    id: string,
    options?: IfMatchOptions,
  ): Promise<Accepted | Refused<"not-found" | "open" | "changed">>;
  /**
   * Deletes the queue or outbox with its data. Its jobs are cancelled, and running ones also lose their
   * claims. Jobs that are added meanwhile stay, and workers go on. Throws INVALID if it is given an id
   * or `undefined`.
   *
   * Works page by page, and `timeoutMs` applies to each page. After an indefinite error, no job may
   * start until you call it again, or call `resume`. Throws CANCELLED (indefinite) if `resume`
   * has stopped it.
   */
  delete(...options: [] | [options: CallOptions]): Promise<Deleted>;
  /**
   * Lists jobs as an async iterable. A job that changes state during the listing may be missed.
   * Cost: two round trips per 16 jobs.
   */
  list(
    options?: ListOptions<JobState> & TenantOptions,
  ): AsyncGenerator<Listed<JobInfo<Out, ResultOut>>, void>;
  /** Lists the children of a job. Yields nothing once the job has been deleted. */
  children<Result = unknown>(
    id: string,
    options?: ChildrenOptions<Result>,
  ): AsyncGenerator<Listed<ChildInfo<NoInfer<Result>>>, void>;
  /**
   * Yields the job now and after each change, at most once a second. Its last state is `done`,
   * `failed`, `cancelled`, `replaced` or `expired`. Yields nothing for an unknown job. Throws TIMEOUT if the job
   * is gone after a minute without a read, because its end is then unknown. Throws CANCELLED if the
   * queue is deleted.
   */
  follow(id: string, options?: CallOptions): AsyncGenerator<FollowedJob<Out, ResultOut>, void>;
  /** Stops all workers from starting jobs, or those of one tenant, until `resume` is called. */
  pause(options?: TenantOptions): Promise<Accepted>;
  /** Ends a pause, also one that a `Snooze` has begun. The pauses of the queue, its tenants and its keys are independent. */
  resume(options?: ResumeOptions): Promise<Accepted>;
  /**
   * Returns the counts of each minute or hour in which anything has happened, oldest first. A replaced or
   * expired job counts as cancelled. A nearly full store drops the counts. Cost: one round trip.
   */
  stats(options?: StatsOptions): Promise<PeriodStats[]>;
  /** Returns up to 50 jobs that have ended last, newest first, even if they are not kept. Cost: one round trip. */
  lastEnded(options?: CallOptions): Promise<EndedJob[]>;
  /** Counts the jobs in each state, and the workers. Cost: one round trip, and up to seven with a backlog. */
  explain(options?: CallOptions): Promise<QueueExplanation>;
  /** Yields the explanation now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<QueueExplanation, void>;
}

/** Returns the queue with this name or definition. Does no I/O. */
export function queue<In = unknown, Out = In>(
  on: OnCommitment,
  given: QueueDefinition<In, Out> | Name,
  options?: QueueOptions<unknown>,
): QueueHandle<In, Out> {
  return new Queue(on, definitionOf(given, options), QUEUE) as QueueHandle<In, Out>;
}

/**
 * Implements `QueueHandle`. Other primitives, such as the outbox, reuse it with their own `kind`.
 */
export class Queue<K extends string> extends Claims<unknown> {
  readonly name: string;
  readonly #kind: K;
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition;

  constructor(
    on: OnCommitment,
    definition: QueueDefinition,
    kind: Kind & { readonly name: K },
    define: Define = defineQueue,
  ) {
    const object = objectOf(on, kind, definition.name);
    super(object, definition, define);
    this.#kind = kind.name;
    this.#on = object;
    this.name = this.#on.name;
    this.#definition = definition;
  }

  add(payload: unknown, options: AddOptions = {}, extra?: never): Promise<Added> {
    const operation = this.#on.itemName === "job" ? "add" : "publish";
    return traceSend(this.#on, operation, () => this.#add(payload, options, extra));
  }

  async #add(payload: unknown, options: AddOptions, extra: undefined): Promise<Added> {
    const on = this.#on;
    if (extra !== undefined) throw on.invalid("add got 3 arguments", "Call add(payload, options).");
    requireCallOptions(on.object, options, ADD_OPTIONS);
    // The caller may change its options for the next call.
    const own = { ...options };
    return await inCallOrder(on, own, {
      hasSchema: this.#definition.payload !== undefined,
      prepare: () => prepareJob(on, this.#definition, payload, own),
      send: (job, ...rest) => this.#send(job, own, ...rest),
    });
  }

  async #send(
    { job, ...start }: JobToAdd,
    options: AddOptions,
    onSent: () => void,
    left: CallOptions,
    joining?: Promise<JoinedTransaction>,
  ): Promise<Added> {
    const [on, { replace, maxDelayMs, children = [] }] = [this.#on, options];
    // The next call resumes after this one has reached its first `await`.
    if (options.tx === undefined) onSent();
    const parts = job.isParent === true && (await prepareParts(on, this.#definition, children));
    if (parts !== false && (replace === true || options.tx !== undefined))
      throw on.invalid(
        "children cannot be used with replace or tx",
        "Add a single job whose handler adds the flow.",
      );
    if (joining !== undefined) {
      const addition = { job, ...start, replace, maxDelayMs };
      const { call, added } = deferAdd(on, addition);
      const joined = await joining;
      const [duplicate = false] =
        job.id === undefined ? [] : await findDuplicates(on, joined, [addition]);
      const staging = joined.stage([call]);
      onSent();
      await staging;
      return { ...added, duplicate };
    }
    // The children may belong to other queues.
    const call = parts === false ? left : await waitForStaged(on, left, queuesOf(on, children));
    const reply = await (parts === false
      ? this.#step({ do: "add", job, ...start, replace, maxDelayMs }, call).catch(
          (error: unknown) => {
            throw explainSize(on, job.payload, error);
          },
        )
      : addFlow(on, { job, ...start }, parts, call));
    warnOfOtherPolicy(on, job.policy, reply.policy);
    return addedOf(reply, job.id);
  }

  addMany(jobs: readonly BulkJob[], options: TxOptions = {}): Promise<Added[]> {
    return traceSend(this.#on, "addMany", () => addMany(this.#on, this.#definition, jobs, options));
  }

  work(handler: Handler<unknown>, options: WorkOptions<RunningJob<unknown>> = {}): Work {
    return startWorker(this.#on, this.#source, handler, options);
  }

  workBatches(handler: BatchHandler<unknown>, options: BatchOptions): Work {
    const on = this.#on;
    requireKnownOptions(on.object, options, { ...WORK_OPTIONS, size: true, waitMs: true });
    const { size, waitMs = 50, ...shared } = options;
    on.requireCount("size", size);
    requireCallback(on.object, handler);
    return startWorker(on, this.#source, () => {}, shared, { size, waitMs, handler });
  }

  readonly #source = (events: WorkerEvents<JobTask>): QueueSource<unknown> =>
    new QueueSource(this.#on, this.#definition, events);

  async get(id: string, options?: CallOptions): Promise<JobInfo | undefined> {
    const job = await this.#getStored(id, options);
    return job && (await this.#typed(job));
  }

  #typed<J extends JobInfo>(job: J): Promise<J> {
    const { payload, result } = this.#definition;
    return withSchemas(job, job.state === "done" ? { payload, result } : { payload });
  }

  async #getStored(id: string, options?: CallOptions): Promise<JobInfo | undefined> {
    const { found } = (await this.#step({ do: "look", name: this.#nameOf(id) }, options)) as Looked;
    return found === undefined ? undefined : infoOf(found);
  }

  async result(id: string, options: WaitOptions = {}): Promise<JobResult> {
    requireCallOptions(this.#on.object, options, { waitMs: true });
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    const { found, ending, policy = this.#definition } = await this.#look(id, call);
    const keepMs = (found ? found.job.keep[0] : policy.keepResultMs) ?? 0;
    if (keepMs === 0 && ending === undefined)
      throw this.#on.invalid("keeps no results", "Define the queue with keepResultMs.");
    if (found === undefined) return refusalOf(this.#on, id, ending);
    const end = await awaitEnd(this.#on, found, options);
    if (end === undefined) return { ok: false, reason: "timeout", why: `${id} has not ended` };
    if (end !== "gone" && end.is === "done") {
      const what = { item: `${this.#on.itemName} ${id}`, name: "its result" };
      const value = await readResult(this.#on, what, this.#definition.result, end.result);
      return { ok: true, value };
    }
    const last = onlyOf(found.job.addedAt, await this.#look(formatJobNumber(found.name), call));
    const failure = { is: "failed", why: last.found?.tries.error } as const;
    if (end === "gone" && last.ending === undefined)
      return deletedMeanwhile(`${this.#on.itemName} ${id}`);
    return refusalOf(this.#on, id, last.ending ?? failure);
  }

  async cancel(id: string, options: CancelOptions = {}): Promise<Cancelled> {
    requireCallOptions(this.#on.object, options, { reason: true, ifMatch: true });
    const [ifMatch, { reason = NO_REASON, signal, timeoutMs } = {}] = splitIfMatch(
      this.#on,
      options,
    );
    const step = {
      do: "cancel",
      name: this.#nameOf(id),
      reason: errorText(reason),
      ifMatch,
    } as const;
    const reply = await this.#step(step, { signal, timeoutMs });
    if (reply.is === "changed") return changed(`${this.#on.itemName} ${id}`);
    if (reply.is !== "none")
      return { ...toAccepted(reply), started: reply.is === "ok" && reply.started === true };
    if (reply.exists !== true) return notFound(`${this.#on.itemName} ${id}`);
    return { ok: false, reason: "done", why: `${this.#on.itemName} ${id} is already done` };
  }

  async retry(id: string, options: RetryJobOptions = {}): Promise<Retried> {
    const on = this.#on;
    requireCallOptions(on.object, options, {
      payload: true,
      key: true,
      tenant: true,
      ifMatch: true,
    });
    const [ifMatch, { payload, key, tenant, ...call } = {}] = splitIfMatch(on, options);
    if (tenant !== undefined && on.itemName !== "job")
      throw on.invalid("has no tenants", "Leave tenant out.");
    if (payload === undefined && (key ?? tenant) !== undefined)
      throw on.invalid("key and tenant need a payload", "Give the payload too.");
    const edited =
      payload === undefined
        ? undefined
        : await prepareJob(on, this.#definition, payload, { key, tenant });
    const step = { do: "retry", name: this.#nameOf(id), edit: edited?.job, ifMatch } as const;
    const reply = await this.#step(step, call).catch((error: unknown) => {
      throw edited ? explainSize(on, payload, error) : error;
    });
    if (reply.is === "ok") return { ok: true };
    if (reply.is === "changed") return changed(`${on.itemName} ${id}`);
    if (reply.is === "children") return { ok: false, reason: "children", why: reply.why };
    if (reply.is === "none" && reply.exists !== true) return notFound(`${this.#on.itemName} ${id}`);
    if (reply.is !== "taken")
      return {
        ok: false,
        reason: "not-failed",
        why: `${this.#on.itemName} ${id} is neither failed nor delayed, so it needs no retry`,
      };
    return {
      ok: false,
      reason: "taken",
      why: `${this.#on.itemName} ${formatJobNumber(reply.name)} has taken its id: delete this one, or add its payload with another id`,
    };
  }

  async retryAll(options: BulkOptions = {}): Promise<number> {
    const parents: NamedJob[] = [];
    let count = await this.#changeAll("failed", options, async (job, call) => {
      const step = { do: "retry", ...job, childrenFirst: true } as const;
      const reply = await this.#step(step, call).catch((error: unknown) => {
        if (!QuorateError.is(error, "LAYOUT")) throw error;
      });
      // An unreadable job stays set aside.
      if (reply === undefined) return { is: "none" };
      if (reply.is === "children") parents.push(job);
      return reply;
    });
    // Children must be requeued before their parents. A child has a higher job number than its
    // parent, so sort in descending order.
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    for (const job of parents.toSorted((x, y) => (x.name < y.name ? 1 : -1))) {
      if ((await this.#step({ do: "retry", ...job }, call)).is === "ok") count++;
      options.onProgress?.(count);
    }
    return count;
  }

  /** Ends the delay of all delayed jobs, and returns their count. */
  retryDelayed(options: BulkOptions): Promise<number> {
    return this.#changeAll("delayed", options, (job, call) =>
      this.#step({ do: "retry", ...job }, call),
    );
  }

  cancelAll(state: JobState, options: BulkOptions = {}): Promise<number> {
    return this.#changeAll(state, options, (job, call) =>
      state === "failed" || state === "done"
        ? this.#step({ do: "delete", ...job, state }, call)
        : this.#step({ do: "cancel", ...job, reason: NO_REASON }, call),
    );
  }

  delete(...given: [] | [CallOptions]): Promise<Deleted> {
    // A default parameter would let `delete(job?.id)` delete the queue.
    return deleteQueue(this.#on, given.length === 0 ? {} : given[0]);
  }

  async deleteJob(id: string, given?: IfMatchOptions): ReturnType<QueueHandle["deleteJob"]> {
    const [ifMatch, options] = splitIfMatch(this.#on, given);
    const reply = await this.#step({ do: "delete", name: this.#nameOf(id), ifMatch }, options);
    if (reply.is === "changed") return changed(`${this.#on.itemName} ${id}`);
    if (reply.is !== "none") return toAccepted(reply);
    return (reply.exists === true ? stillOpen : notFound)(`${this.#on.itemName} ${id}`);
  }

  async *list(
    given: ListOptions<JobState> & TenantOptions = {},
  ): AsyncGenerator<Listed<JobInfo>, void> {
    const [tenant, options] = splitTenant(this.#on, given);
    const all: Selection = { part: tenant === undefined ? ranges.jobs : ranges.ofTenant(tenant) };
    const { part, where } =
      options?.state === undefined ? all : this.#select(options.state, tenant);
    requireListOptions(this.#on, options, Object.keys(STATE_LETTERS));
    const jobs = listItems(this.#on, options, {
      states: Object.keys(STATE_LETTERS),
      part,
      paging: { ...LIST_PAGING, where },
      mayBeLarge: true,
      read: (kvs, call) =>
        Promise.all(kvs.map(({ key }) => this.#getStored(this.#numberAt(part, key), call))),
    });
    // After a deletion of the queue, a listed number can belong to another tenant.
    for await (const job of jobs) {
      const isSelected = !tenant || job.tenant === undefined || job.tenant === String(given.tenant);
      if (isSelected) yield await this.#typed(job);
    }
  }

  async *children(
    id: string,
    options: ChildrenOptions = {},
  ): AsyncGenerator<Listed<ChildInfo>, void> {
    requireCallOptions(this.#on.object, options, { queue: 0, state: 0, limit: 0, after: 0 });
    const { queue: given, ...listing } = options;
    requireListOptions(this.#on, listing, CHILD_STATES);
    const only = given === undefined ? undefined : definitionOf(given);
    const { found } = await this.#look(id, {
      signal: options.signal,
      timeoutMs: options.timeoutMs,
    });
    if (found === undefined) return;
    const children = listItems(this.#on, listing, {
      states: CHILD_STATES,
      part: ranges.children(found.name),
      paging: PAGING,
      mayBeLarge: true,
      read: (kvs) =>
        kvs.map(childOf).map((child) => (only && child?.queue !== only.name ? undefined : child)),
    });
    for await (const child of children)
      yield child.state === "done" ? await withSchemas(child, { result: only?.result }) : child;
  }

  async *follow(id: string, options: CallOptions = {}): AsyncGenerator<FollowedJob, void> {
    const { clock } = this.#on.layer;
    let [last, seenAt]: [JobInfo | undefined, number] = [undefined, 0];
    let [addedAt, epoch]: [number | undefined, number] = [undefined, 0];
    let [since, isDeleted]: [number | undefined, boolean] = [undefined, false];
    const look = this.#follower(options);
    const read = async (): Promise<Looked> => {
      const sentAt = clock.wallMs();
      const looked = await look(this.#nameOf(last?.number ?? id));
      isDeleted = looked.since !== (since ??= looked.since ?? NaN);
      const isRenumbered =
        isDeleted && looked.since !== undefined && epoch === epochOf(this.#on.layer);
      const own = isRenumbered ? {} : onlyOf((addedAt ??= looked.found?.job.addedAt), looked);
      if (own.found !== undefined) [seenAt, epoch] = [sentAt, epochOf(this.#on.layer)];
      return own;
    };
    const fingerprint = ({ found }: Looked): string => JSON.stringify(found ? infoOf(found) : 0);
    for await (const { found, ending } of pollChanges(
      this.#on,
      options.signal,
      read,
      fingerprint,
    )) {
      if (ending !== undefined) return yield endedInfoOf(ending, last);
      if (found === undefined) break;
      yield (last = await this.#typed(infoOf(found)));
      if (last.endedAt !== undefined) return;
    }
    if (last === undefined || options.signal?.aborted === true) return;
    if (epoch !== epochOf(this.#on.layer)) {
      const what = `${this.#on.itemName} ${id} is gone, and the store has lost writes since it was last read`;
      const remedy = "Check whether its work was done, and add it again if not.";
      throw fail("LOST", { object: this.#on.object, what, remedy });
    }
    if (isDeleted) {
      const remedy = `Check whether the work of ${this.#on.itemName} ${id} was done.`;
      throw fail("CANCELLED", { object: this.#on.object, what: "was deleted", remedy });
    }
    // Only a job that is done leaves no ending.
    if (clock.wallMs() - seenAt < ENDING_MS)
      return yield asEnded(last, { state: "done", endedAt: dateOf(clock.wallMs()) });
    const what = `${this.#on.itemName} ${id} has ended too long ago to tell how`;
    const remedy = "Read the next state at least once a minute, or set keepResultMs.";
    throw fail("TIMEOUT", { object: this.#on.object, what, remedy, outcome: "definite" });
  }

  /** Returns a function that reads a job. It fetches the payload again only after an edit. */
  #follower(options: CallOptions): (name: string) => Promise<Looked> {
    let known: { readonly version: string; readonly json: string } | undefined;
    const look = async (name: string): Promise<Looked> => {
      const omitsPayload = known !== undefined;
      const looked = (await this.#step({ do: "follow", name, omitsPayload }, options)) as Looked;
      if (looked.found === undefined) return looked;
      const { job } = looked.found;
      const version = `${job.addedAt} ${job.editedAt}`;
      known ??= { version, json: JSON.stringify({ payload: job.payload }) };
      if (known.version !== version) {
        known = undefined;
        return await look(name);
      }
      // The caller may change a payload that it was given, so each gets its own copy.
      if (omitsPayload) Object.assign(job, JSON.parse(known.json));
      return looked;
    };
    return look;
  }

  async pause(given: TenantOptions = {}): Promise<Accepted> {
    const [tenant, options] = splitTenant(this.#on, given);
    // Staged calls only add jobs, so a pause need not wait for a backlog of them.
    const step = { do: "pause", prefix: this.#on.prefix, tenant: tenant && utf8(tenant) } as const;
    return toAccepted(await this.#on.unordered.step(queueSteps, step, options));
  }

  stats(options?: StatsOptions): Promise<PeriodStats[]> {
    return readStats(this.#on, [this.#on.key(ranges.history)], options);
  }

  lastEnded(options?: CallOptions): Promise<EndedJob[]> {
    return readLastEnded(this.#on, options);
  }

  async explain(options: CallOptions = {}): Promise<QueueExplanation<K>> {
    requireCallOptions(this.#on.object, options, {});
    const explanation = await explainQueue(
      this.#kind,
      this.#on,
      (number) => this.#look(number, options).then(({ found }) => found && infoOf(found)),
      options,
    );
    return await withRefusals(this.#on, explanation, options);
  }

  watch(options: CallOptions = {}): AsyncGenerator<QueueExplanation<K>, void> {
    return watchExplanation(this.#on, options, () => this.explain(options));
  }

  async #changeAll(
    state: JobState,
    given: BulkOptions & TenantOptions,
    change: (job: NamedJob, call: CallOptions) => Promise<QueueReply>,
  ): Promise<number> {
    const [tenant, options] = splitTenant(this.#on, given);
    const selection = this.#select(state, tenant);
    return await changeAll(this.#on, selection, options, async (rest, call, listedAt) => {
      const name = `#${jobAt(selection.part.charAt(0), rest)}`;
      return (await change({ name, listedAt }, call)).is === "ok";
    });
  }

  #numberAt(part: string, key: string): string {
    const { length } = this.#on.withNamespace(this.#on.key(part));
    return formatJobNumber(jobAt(part.charAt(0), key.slice(length)));
  }

  /** Returns the entries of the jobs in a state. */
  #select(state: JobState, tenant: string | undefined): Selection {
    if (!Object.hasOwn(STATE_LETTERS, state))
      throw this.#on.invalidValue("state", state, `Use ${Object.keys(STATE_LETTERS).join(", ")}.`);
    const letter = STATE_LETTERS[state];
    if (tenant === undefined) return { part: letter };
    if (state === "ready") return { part: ranges.ready(tenant) };
    return { part: ranges.ofTenant(tenant), where: (value) => value.toLowerCase() === letter };
  }

  /** Converts a job id, or a job number such as `#17`, to the form that the backend expects. */
  #nameOf(id: string): string {
    const [, number] = /^#(\d{1,15})$/.exec(id) ?? [];
    if (number !== undefined) return `#${jobName(Number(number))}`;
    const part = partOf(this.#on, "id", id ?? "") ?? "";
    // The backend reads what follows # as an internal name. No job has the empty name.
    return part.startsWith("#") ? "#" : part;
  }

  /** Reads a job without its payload. */
  async #look(id: string, options?: CallOptions): Promise<Looked> {
    const step = { do: "look", name: this.#nameOf(id), omitsPayload: true } as const;
    return (await this.#step(step, options)) as Looked;
  }

  #step(step: StepOf<QueueStep>, options?: CallOptions): Promise<QueueReply> {
    const given = { ...step, prefix: this.#on.prefix } as QueueStep;
    const changesOne =
      step.do === "cancel" || (step.do === "retry" && !step.edit) || step.do === "delete";
    const items = step.do === "add" ? [step.job] : changesOne ? [{ id: step.name }] : undefined;
    return this.#on.step(queueSteps, given, options, items);
  }
}

function toAccepted(reply: QueueReply): Accepted {
  return { ok: true, duplicate: reply.is === "ok" && reply.duplicate === true };
}

/** A job, or how it has ended if it was deleted. */
interface Looked extends Pick<QueueReply, "policy"> {
  readonly found?: FoundJob;
  /** See `numberedSince`. */
  readonly since?: number | undefined;
  readonly ending?: (Ending & { readonly name: string }) | undefined;
}

/**
 * Discards `looked` unless it is the job that was added at `addedAt`. A job number can be reused
 * after the store has lost writes or the queue was deleted.
 */
function onlyOf(addedAt: number | undefined, looked: Looked): Looked {
  const other = looked.found?.job.addedAt ?? looked.ending?.addedAt;
  return other === (addedAt ?? other) ? looked : {};
}

type StepOf<S> = S extends unknown ? Omit<S, "prefix"> : never;
