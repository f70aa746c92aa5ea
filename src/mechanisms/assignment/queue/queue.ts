/**
 * Queue: any process can add jobs, and any worker can run them.
 *
 * Guarantee: an added job completes at least once, unless it is cancelled or all of its attempts
 * fail. Only one worker at a time has a valid claim on a job. The job's effect happens once if the
 * receiver deduplicates by `id`. The receiver can reject stale workers by checking `token`.
 *
 * Source: start-time fair queueing (Goyal, Vin, Cheng 1996) for tenants; SQS and Sidekiq for claims
 * with a deadline.
 */
import {
  requireCallback,
  requireCallOptions,
  requireKnownOptions,
} from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { pollChanges, waitForKey, type WaitOptions } from "../../kit/follow.ts";
import {
  waitForStaged,
  retryAfterStaged,
  joinTransaction,
  type TxOptions,
} from "../../kit/sql-transaction.ts";
import type { Name } from "../../kit/name.ts";
import { objectOf, type Kind, type PrimitiveObject, type Refused } from "../../kit/object.ts";
import { readPages } from "../../kit/pages.ts";
import { traceSend } from "../../kit/diagnostics.ts";
import { errorText } from "../../kit/error-text.ts";
import { type Listed, listItems, type ListOptions, requireListOptions } from "../../kit/list.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import { watchExplanation } from "../../kit/watch-explanation.ts";
import {
  addFlow,
  type ChildJob,
  explainSize,
  JOB_OPTIONS,
  type JobOptions,
  partOf,
  prepareJob,
  prepareParts,
} from "./producer.ts";
import { inBatches, type BatchHandler, type BatchOptions } from "./batches.ts";
import {
  definitionOf,
  policyOf,
  QUEUE,
  type QueueDefinition,
  type QueueOptions,
} from "./definition.ts";
import {
  formatJobNumber,
  jobAt,
  jobName,
  jobRecord,
  type JobState,
  keys,
  ranges,
  STATE_LETTERS,
} from "./layout.ts";
import type { ChildJobs } from "./child-types.ts";
import type { ClaimMethods } from "./claim-types.ts";
import { Claims } from "./claims.ts";
import { explainQueue, type QueueExplanation } from "./explain.ts";
import type { FoundJob } from "./jobs.ts";
import { type QueueReply, type QueueStep, queueSteps } from "./procedures.ts";
import {
  CHILD_STATES,
  type ChildInfo,
  childOf,
  type ChildQueue,
  infoOf,
  type JobInfo,
  PAGING,
} from "./job-info.ts";
import type { Handler, JobTask, RunningJob } from "./running-job.ts";
import { QueueSource } from "./worker.ts";
import type { WorkerEvents } from "../../kit/work-source.ts";
import { startWorker, type Work, type WorkOptions } from "../../kit/worker.ts";
import { QuorateError } from "../../../base/errors.ts";
import { readResult, withSchemas } from "../../kit/typed-values.ts";

/**
 * With `tx`, the job is added about 50 ms after the commit, and `id` defaults to a random id. If
 * the id is in use by then, the job is dropped even though `add` returned `duplicate: false`.
 */
export interface AddOptions<Children = readonly ChildJob[]>
  extends TxOptions, JobOptions<Children> {
  /**
   * A deduplication id. While a job with this id is waiting or running, `add` does nothing and
   * returns `duplicate: true`.
   */
  readonly id?: string | undefined;
  /**
   * Replaces a waiting job with the same `id` and restarts the delay, which debounces updates. If
   * that job is already running, the new job runs after it.
   */
  readonly replace?: boolean | undefined;
}

/** `duplicate` is true if nothing was added because a job with this id is waiting or running. */
export type Added = Accepted & { readonly id: string };

/**
 * `started` is true if a worker has claimed the job, now or earlier, so its handler may have had an
 * effect. "done": the job has already succeeded.
 */
export type Cancelled = (Accepted & { readonly started: boolean }) | Refused<"not-found" | "done">;

/** The jobs of a page are read at once, and each may have a large payload. */
const LIST_PAGING = { limit: 16, isSnapshot: false, keysOnly: true };
const ADD_OPTIONS = { ...JOB_OPTIONS, id: 0, replace: 0, children: 0, tx: 0 };
const BULK_PAGING = { ...PAGING, keysOnly: true };

export interface BulkOptions extends CallOptions {
  /** Called after each page of jobs, with the number of jobs changed so far. */
  readonly onProgress?: ((count: number) => void) | undefined;
}

export type CancelOptions = CallOptions & {
  /** Says why, in the error that aborts a running job. Default: "no reason given". */
  readonly reason?: string | undefined;
};

export interface ChildrenOptions<Result = unknown> extends ListOptions<ChildInfo["state"]> {
  /** Lists only the children in this queue, with its result type. Default: all children. */
  readonly queue?: ChildQueue<Result> | undefined;
}

export type JobResult<Result = unknown> =
  | { readonly ok: true; readonly value: Result }
  /** "not-found": the job was cancelled or is no longer kept. "timeout": the job has not ended. */
  | Refused<"failed" | "not-found" | "timeout">;

export type Retried =
  | { readonly ok: true }
  /** "taken": another job now has the id. "children": the job's children would fail it again. */
  | Refused<"not-found" | "not-failed" | "taken" | "children">;

/** Methods identify a job by the id given to `add`, or by its number, such as `#17`. */
export interface QueueHandle<
  In = unknown,
  Out = In,
  ResultIn = unknown,
  ResultOut = ResultIn,
> extends ClaimMethods<Out, ResultIn> {
  readonly name: string;
  /**
   * Adds a job. Throws INVALID for an invalid payload.
   *
   * A job with many `children` is added in several requests. If a request after the first fails,
   * the job and its children are cancelled. The error is then indefinite, because some children may
   * have run.
   *
   * Cost: one round trip and flush, shared by all callers in this process.
   */
  add<const Children>(payload: In, options?: AddOptions<ChildJobs<Children, In>>): Promise<Added>;
  /**
   * Starts a worker in this process that calls `handler` for each job. If `handler` throws, the job
   * is retried later. `concurrency` is 1 by default. Throws INVALID for invalid options.
   */
  work(handler: Handler<Out, ResultIn>, options?: WorkOptions<RunningJob<Out>>): Work;
  /**
   * Starts a worker that handles up to `size` jobs at once, in batches. Batches that are not full
   * can overlap. If `handler` throws, the attempt
   * fails for every job in the batch.
   */
  workBatches(handler: BatchHandler<Out, ResultIn>, options: BatchOptions<Out>): Work;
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
   */
  retry(id: string, options?: CallOptions): Promise<Retried>;
  /** Requeues all failed jobs and returns their count. Works page by page, so it is not atomic. */
  retryAll(options?: BulkOptions): Promise<number>;
  /**
   * Cancels the jobs that are in `state` now, and returns their count. Works page by page, so it is
   * not atomic.
   */
  cancelAll(state: Exclude<JobState, "done">, options?: BulkOptions): Promise<number>;
  /**
   * Lists jobs as an async iterable. A job that changes state during the listing may be missed.
   * Cost: two round trips per 16 jobs.
   */
  list(options?: ListOptions<JobState>): AsyncGenerator<Listed<JobInfo<Out, ResultOut>>, void>;
  /** Lists the children of a job. Yields nothing once the job has been deleted. */
  children<Result = unknown>(
    id: string,
    options?: ChildrenOptions<Result>,
  ): AsyncGenerator<Listed<ChildInfo<NoInfer<Result>>>, void>;
  /**
   * Yields the job now and after each change, at most once a second, until the job ends. If the
   * job's record is deleted or replaced, the iteration ends without a final state or an error. Use
   * `result` to learn how a job ended.
   */
  follow(id: string, options?: CallOptions): AsyncGenerator<JobInfo<Out, ResultOut>, void>;
  /** Stops all workers from starting jobs until `resume` is called. */
  pause(options?: CallOptions): Promise<Accepted>;
  /** Lets the workers start jobs again. */
  resume(options?: CallOptions): Promise<Accepted>;
  /** Counts the jobs in each state, and the workers. Cost: one round trip, or two if jobs wait. */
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

  constructor(on: OnCommitment, definition: QueueDefinition, kind: Kind & { readonly name: K }) {
    const object = objectOf(on, kind, definition.name);
    super(object, definition);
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
    const { id, replace, children = [] } = options;
    if (replace === true && id === undefined)
      throw on.invalid("replace needs an id", "Give the id of the job to be replaced.");
    const { job, ...start } = await prepareJob(on, this.#definition, payload, options);
    const parts = job.isParent === true && (await prepareParts(on, this.#definition, children));
    if (parts !== false && (replace === true || options.tx !== undefined))
      throw on.invalid(
        "children cannot be used with replace or tx",
        "Add a single job whose handler adds the flow.",
      );
    if (options.tx !== undefined) {
      const named = { ...job, id: job.id ?? randomId(on.layer.entropy) };
      const step = { do: "add", prefix: on.prefix, job: named, ...start, replace } as const;
      const deferred = queueSteps.defer(step);
      await (await joinTransaction(on, options)).stage(deferred);
      return { ok: true, duplicate: false, id: id ?? named.id };
    }
    let call: CallOptions = { signal: options.signal, timeoutMs: options.timeoutMs };
    const hasKeyedChild = parts && parts.some((p) => p !== "end" && p.job.key !== undefined);
    if (job.key !== undefined || hasKeyedChild) call = await waitForStaged(on, call);
    const reply = await (parts === false
      ? this.#step({ do: "add", job, ...start, replace }, call).catch((error: unknown) => {
          throw explainSize(on, job.payload, error);
        })
      : addFlow(on, { job, ...start }, parts, call));
    const number = "name" in reply ? formatJobNumber(reply.name) : "";
    return { ok: true, duplicate: reply.is !== "added", id: id ?? number };
  }

  work(handler: Handler<unknown>, options: WorkOptions<RunningJob<unknown>> = {}): Work {
    const [on, definition] = [this.#on, this.#definition];
    return startWorker(
      on,
      (events: WorkerEvents<JobTask>) => new QueueSource(on, definition, events),
      handler,
      options,
    );
  }

  workBatches(handler: BatchHandler<unknown>, options: BatchOptions): Work {
    const names = { size: true, waitMs: true, signal: true, drainMs: true, onError: true };
    requireKnownOptions(this.#on.object, options, names);
    const { size, waitMs, ...shared } = options;
    this.#on.requireCount("size", size);
    requireCallback(this.#on.object, handler);
    const each = inBatches(this.#on.layer.clock, handler, size, waitMs);
    return this.work(each, { ...shared, concurrency: size });
  }

  async get(id: string, options?: CallOptions): Promise<JobInfo | undefined> {
    const job = await this.#getStored(id, options);
    return job && (await this.#typed(job));
  }

  #typed<J extends JobInfo>(job: J): Promise<J> {
    const { payload, result } = this.#definition;
    return withSchemas(job, job.state === "done" ? { payload, result } : { payload });
  }

  async #getStored(id: string, options?: CallOptions): Promise<JobInfo | undefined> {
    const found = await this.#find(id, options);
    return found === undefined ? undefined : infoOf(found);
  }

  async result(id: string, options: WaitOptions = {}): Promise<JobResult> {
    const gone = notFound(`${this.#on.itemName} ${id}`);
    requireCallOptions(this.#on.object, options, { waitMs: true });
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    const found = await this.#find(id, call);
    const [keepMs] = (found?.job ?? policyOf(this.#definition)).keep;
    if (keepMs === 0)
      throw this.#on.invalid("keeps no results", "Define the queue with keepResultMs.");
    if (found === undefined) return gone;
    const end = await waitForKey(this.#on, this.#on.key(keys.job(found.name)), options, (kv) =>
      kv === undefined ? "gone" : jobRecord.decode(kv).end,
    );
    if (end === "gone") return gone;
    if (end === undefined) return { ok: false, reason: "timeout", why: `${id} has not ended` };
    if (end.is === "done") {
      const what = { item: `${this.#on.itemName} ${id}`, name: "its result" };
      const value = await readResult(this.#on, what, this.#definition.result, end.result);
      return { ok: true, value };
    }
    const failed = await this.#getStored(formatJobNumber(found.name), call);
    return { ok: false, reason: "failed", why: failed?.error ?? "the job failed" };
  }

  async cancel(id: string, options: CancelOptions = {}): Promise<Cancelled> {
    requireCallOptions(this.#on.object, options, { reason: true });
    const { reason = "no reason given", signal, timeoutMs } = options;
    const step = { do: "cancel", name: this.#nameOf(id), reason: errorText(reason) } as const;
    const reply = await this.#step(step, { signal, timeoutMs });
    if (reply.is !== "none")
      return { ...toAccepted(reply), started: reply.is === "ok" && reply.started === true };
    if (reply.exists !== true) return notFound(`${this.#on.itemName} ${id}`);
    return { ok: false, reason: "done", why: `${this.#on.itemName} ${id} is already done` };
  }

  async retry(id: string, options?: CallOptions): Promise<Retried> {
    const reply = await this.#step({ do: "retry", name: this.#nameOf(id) }, options);
    if (reply.is === "ok") return { ok: true };
    if (reply.is === "children") return { ok: false, reason: "children", why: reply.why };
    if (reply.is === "none" && reply.exists !== true) return notFound(`${this.#on.itemName} ${id}`);
    if (reply.is !== "taken")
      return {
        ok: false,
        reason: "not-failed",
        why: `${this.#on.itemName} ${id} is neither failed nor delayed`,
      };
    return {
      ok: false,
      reason: "taken",
      why: `${this.#on.itemName} ${formatJobNumber(reply.name)} now has the same id`,
    };
  }

  async retryAll(options: BulkOptions = {}): Promise<number> {
    const parents: number[] = [];
    let count = await this.#changeAll("failed", options, async (id, call) => {
      const retried = await this.retry(id, call).catch((error: unknown) => {
        if (!QuorateError.is(error, "LAYOUT")) throw error;
      });
      // An unreadable job stays set aside.
      if (retried === undefined) return false;
      if (!retried.ok && retried.reason === "children") parents.push(Number(id.slice(1)));
      return retried.ok;
    });
    // Children must be requeued before their parents. A child has a higher job number than its
    // parent, so sort in descending order.
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    for (const number of parents.toSorted((x, y) => y - x))
      if ((await this.retry(`#${number}`, call)).ok) count++;
    return count;
  }

  /** Ends the delay of all delayed jobs, and returns their count. */
  retryDelayed(options: BulkOptions): Promise<number> {
    return this.#changeAll("delayed", options, async (id, call) => (await this.retry(id, call)).ok);
  }

  cancelAll(state: JobState, options: BulkOptions = {}): Promise<number> {
    return this.#changeAll(state, options, async (id, call) => (await this.cancel(id, call)).ok);
  }

  async *list(options: ListOptions<JobState> = {}): AsyncGenerator<Listed<JobInfo>, void> {
    const part = options?.state === undefined ? ranges.jobs : this.#letterOf(options.state);
    requireListOptions(this.#on, options, Object.keys(STATE_LETTERS));
    await waitForStaged(this.#on, { signal: options.signal, timeoutMs: options.timeoutMs });
    const jobs = listItems(this.#on, options, {
      states: Object.keys(STATE_LETTERS),
      part,
      paging: LIST_PAGING,
      mayBeLarge: true,
      read: (kvs, call) =>
        Promise.all(kvs.map(({ key }) => this.#getStored(this.#numberAt(part, key), call))),
    });
    for await (const job of jobs) yield await this.#typed(job);
  }

  async *children(
    id: string,
    options: ChildrenOptions = {},
  ): AsyncGenerator<Listed<ChildInfo>, void> {
    requireCallOptions(this.#on.object, options, { queue: 0, state: 0, limit: 0, after: 0 });
    const { queue: given, ...listing } = options;
    requireListOptions(this.#on, listing, CHILD_STATES);
    const only = given === undefined ? undefined : definitionOf(given);
    const found = await this.#find(id, { signal: options.signal, timeoutMs: options.timeoutMs });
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

  async *follow(id: string, options: CallOptions = {}): AsyncGenerator<JobInfo, void> {
    let number = id;
    const read = async (): Promise<JobInfo | "gone"> =>
      (await this.#getStored(number, options)) ?? "gone";
    for await (const job of pollChanges(this.#on, options.signal, read, JSON.stringify)) {
      if (job === "gone") return;
      yield await this.#typed(job);
      if (job.endedAt !== undefined) return;
      number = job.number;
    }
  }

  async pause(options?: CallOptions): Promise<Accepted> {
    return toAccepted(await this.#step({ do: "pause" }, options));
  }
  async resume(options?: CallOptions): Promise<Accepted> {
    return toAccepted(await this.#step({ do: "resume" }, options));
  }

  async explain(options: CallOptions = {}): Promise<QueueExplanation<K>> {
    requireCallOptions(this.#on.object, options, {});
    const call = await waitForStaged(this.#on, options);
    return await explainQueue(
      this.#kind,
      this.#on,
      (number) => this.#getStored(number, options),
      call,
    );
  }

  watch(options: CallOptions = {}): AsyncGenerator<QueueExplanation<K>, void> {
    return watchExplanation(this.#on, options, () => this.explain(options));
  }

  async #changeAll(
    state: JobState,
    options: BulkOptions,
    change: (id: string, call: CallOptions) => Promise<boolean>,
  ): Promise<number> {
    requireCallOptions(this.#on.object, options, { onProgress: true });
    const { onProgress, ...call } = options;
    if (onProgress !== undefined) requireCallback(this.#on.object, onProgress);
    const letter = this.#letterOf(state);
    let began: number | undefined;
    let changed = 0;
    for await (const { kvs, revision } of readPages(this.#on, letter, call, BULK_PAGING)) {
      const last = (began ??= revision);
      // Skip jobs that entered the state later. Otherwise a failing job could be retried forever.
      const older = kvs.filter(({ createRevision }) => createRevision <= last);
      const changes = older.map(({ key }) => change(this.#numberAt(letter, key), call));
      changed += (await Promise.all(changes)).filter(Boolean).length;
      onProgress?.(changed);
    }
    return changed;
  }

  #numberAt(letter: string, key: string): string {
    const { length } = this.#on.withNamespace(this.#on.key(letter));
    return formatJobNumber(jobAt(letter, key.slice(length)));
  }

  #letterOf(state: JobState): string {
    if (Object.hasOwn(STATE_LETTERS, state)) return STATE_LETTERS[state];
    throw this.#on.invalidValue("state", state, `Use ${Object.keys(STATE_LETTERS).join(", ")}.`);
  }

  /** Converts a job id, or a job number such as `#17`, to the form that the backend expects. */
  #nameOf(id: string): string {
    const [, number] = /^#(\d{1,15})$/.exec(id) ?? [];
    return number === undefined
      ? (partOf(this.#on, "id", id ?? "") ?? "")
      : `#${jobName(Number(number))}`;
  }

  async #find(id: string, options?: CallOptions): Promise<FoundJob | undefined> {
    const reply = await this.#step({ do: "look", name: this.#nameOf(id) }, options);
    return reply.is === "found" ? reply.found : undefined;
  }

  #step(step: StepOf<QueueStep>, options?: CallOptions): Promise<QueueReply> {
    const given = { ...step, prefix: this.#on.prefix } as QueueStep;
    const send = (): Promise<QueueReply> => this.#on.step(queueSteps, given, options);
    const isById = (step.do === "look" || step.do === "cancel") && !step.name.startsWith("#");
    return isById ? retryAfterStaged(this.#on, send, options) : send();
  }
}

function toAccepted(reply: QueueReply): Accepted {
  return { ok: true, duplicate: reply.is === "ok" && reply.duplicate === true };
}

type StepOf<S> = S extends unknown ? Omit<S, "prefix"> : never;
