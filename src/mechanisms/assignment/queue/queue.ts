/**
 * Queue: jobs that any process adds and any worker does.
 *
 * Guarantee: an added job is done at least once, unless it is cancelled or all of its attempts fail. One worker at a time has a
 * valid claim on it. Its effect happens once if the receiver deduplicates by `id`, and never late if it checks `token`.
 * Source: start-time fair queueing (Goyal, Vin, Cheng 1996) for tenants; SQS and Sidekiq for claims with a deadline.
 */
import {
  requireCallOptions,
  requireKnownOptions,
  requireWork,
  shownValue,
} from "../../../contract/call-options.ts";
import { later } from "../../../contract/sql.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { summaries, until, type WaitOptions } from "../../kit/follow.ts";
import { afterStaged, includingStaged, join, type TxOptions } from "../../kit/sql-transaction.ts";
import { prefixEnd, type Name } from "../../kit/name.ts";
import {
  objectOf,
  withObjectName,
  type Kind,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object.ts";
import { pages } from "../../kit/pages.ts";
import { errorText } from "../../kit/error-text.ts";
import { type Listed, listItems, type ListOptions, requireListOptions } from "../../kit/list.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import type { StandardSchema } from "../../kit/standard-schema.ts";
import { addFlow, type JobOptions, partOf, prepareJob, prepareParts } from "./producer.ts";
import { inBatches, type BatchHandler, type BatchOptions } from "./batches.ts";
import {
  definitionOf,
  policyOf,
  QUEUE,
  type QueueDefinition,
  type QueueOptions,
} from "./definition.ts";
import { jobAt, jobName, jobRecord, type JobState, PLACES, shownName } from "./layout.ts";
import { type Found, type QueueAnswer, type QueueStep, queueSteps } from "./procedures.ts";
import { CHILD_STATES, type ChildInfo, childOf, infoOf, type JobInfo, PAGING } from "./job-info.ts";
import { startWorker, type Handler, type Work, type WorkOptions } from "./worker.ts";

/**
 * With `tx`, the job appears about 50 ms after the commit. A job whose `id` exists by then is not
 * added, although `add` has returned `duplicate: false`. Without an `id` the job gets a random one.
 */
export interface AddOptions extends TxOptions, JobOptions {
  /** No other job has this id while this one waits or runs: adding it again does nothing, and says so. */
  readonly id?: string | undefined;
  /**
   * Takes the place of a job with the same `id`, and the delay begins anew: of many changes only the last one is worked on. If that
   * job runs already, this one follows it.
   */
  readonly replace?: boolean | undefined;
}

/** `duplicate`: a job with this id already waits or runs, so nothing was added. */
export type Added = Accepted & { readonly id: string };

/** "done": the job has already succeeded. */
export type Cancelled = Accepted | Refused<"not-found" | "done">;

type CancelOptions = CallOptions & { readonly reason?: string | undefined };

export type JobResult =
  | { readonly ok: true; readonly value: unknown }
  /** "not-found": it was cancelled, or is no longer kept. "timeout": it has not ended. */
  | Refused<"failed" | "not-found" | "timeout">;

export type Retried =
  | { readonly ok: true }
  /** "taken": another job has its id now. "children": they would fail it again. */
  | Refused<"not-found" | "not-failed" | "taken" | "children">;

/** How many jobs are in which state. */
export interface QueueSummary {
  readonly object: string;
  readonly ready: number;
  readonly delayed: number;
  /** They wait for others with the same key. */
  readonly parked: number;
  /** They wait for their children. */
  readonly blocked: number;
  readonly running: number;
  readonly failed: number;
  readonly workers: number;
  readonly paused: boolean;
}

/** A job is named by the id given to `add`, or by its number, as in `#17`. */
export interface QueueHandle<In = unknown, Out = In> {
  readonly name: string;
  /**
   * Adds a job. Throws INVALID for a payload that does not fit. Cost: one round trip and flush for all callers of the process.
   * Many `children` are added in pages. If that stops halfway, the error is indefinite and the flow is cancelled.
   */
  add(payload: In, options?: AddOptions): Promise<Added>;
  /** Starts a worker in this process: `handler` is called for each job. If it throws, the job is tried again later. */
  work(handler: Handler<Out>, options?: WorkOptions): Work;
  /** Starts a worker that gets many jobs at once, one batch after the other. If `handler` throws, all of them have failed. */
  workBatches(handler: BatchHandler<Out>, options: BatchOptions): Work;
  get(id: string, options?: CallOptions): Promise<JobInfo | undefined>;
  /** Waits for the end of a job; needs `keepResultMs`. */
  result(id: string, options?: WaitOptions): Promise<JobResult>;
  /**
   * A job that waits never runs; one that runs sees its signal aborted, and is not tried again; a failed one is deleted. Its
   * children are cancelled right afterwards.
   */
  cancel(id: string, options?: CancelOptions): Promise<Cancelled>;
  /** Queues a failed job again, with all of its attempts. */
  retry(id: string, options?: CallOptions): Promise<Retried>;
  /** Queues all failed jobs again, and returns how many. Not atomic. */
  retryAll(options?: CallOptions): Promise<number>;
  /** Cancels the jobs that were in this state when the call listed them, and returns how many. Not atomic. */
  cancelAll(state: Exclude<JobState, "done">, options?: CallOptions): Promise<number>;
  /** Lists jobs. One that moves meanwhile may be missed. Cost: two round trips for 32 jobs. */
  list(options?: ListOptions<JobState>): AsyncGenerator<Listed<JobInfo>, void>;
  /** The children of a job, for as long as the job is kept. */
  children(
    id: string,
    options?: ListOptions<ChildInfo["state"]>,
  ): AsyncGenerator<Listed<ChildInfo>, void>;
  /** The job now and after changes, at most once a second, until it has ended. */
  follow(id: string, options?: CallOptions): AsyncGenerator<JobInfo, void>;
  /** No job begins until `resume`, in any process. */
  pause(options?: CallOptions): Promise<Accepted>;
  resume(options?: CallOptions): Promise<Accepted>;
  explain(options?: CallOptions): Promise<QueueSummary>;
  /** The summary now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<QueueSummary, void>;
}

/** The queue of this name or definition. No I/O. */
export function queue<In, Out = In>(
  on: OnCommitment,
  given: QueueDefinition<In, Out>,
): QueueHandle<In, Out>;
export function queue<In, Out = In>(
  on: OnCommitment,
  name: Name,
  options: QueueOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): QueueHandle<In, Out>;
export function queue<T = unknown>(
  on: OnCommitment,
  name: Name,
  options?: QueueOptions<T>,
): QueueHandle<T>;
export function queue(
  on: OnCommitment,
  given: QueueDefinition | Name,
  options?: QueueOptions<unknown>,
): QueueHandle {
  return new Queue(on, definitionOf(given, options));
}

/** Other primitives keep a queue under a `kind` of their own. */
export class Queue<In, Out> implements QueueHandle<In, Out> {
  readonly name: string;
  readonly #on: PrimitiveObject;
  readonly #definition: QueueDefinition<In, Out>;

  constructor(on: OnCommitment, definition: QueueDefinition<In, Out>, kind: Kind = QUEUE) {
    this.#on = objectOf(on, kind, definition.name);
    this.name = this.#on.name;
    this.#definition = definition;
  }

  async add(payload: In, options: AddOptions = {}, extra?: never): Promise<Added> {
    const on = this.#on;
    if (extra !== undefined) throw on.invalid("add got 3 arguments", "Call add(payload, options).");
    const names = { id: 0, at: 0, delayMs: 0, priority: 0, replace: 0, children: 0, tx: 0 };
    requireCallOptions(on.object, options, names);
    const { id, replace, children = [] } = options;
    if (replace === true && id === undefined)
      throw on.invalid("replace needs an id", "Give the id of the job to be replaced.");
    const { job, ...start } = await prepareJob(on, this.#definition, payload, options);
    const parts = job.isParent === true && (await prepareParts(on, this.#definition, children));
    if (parts !== false && (replace === true || options.tx !== undefined))
      throw on.invalid("children cannot go with replace or tx", "Add a job that adds the flow.");
    if (options.tx !== undefined) {
      const named = { ...job, id: job.id ?? randomId(on.layer.entropy) };
      const step = { do: "add", prefix: on.prefix, job: named, ...start, replace } as const;
      await (await join(on, options)).stage(later(queueSteps, [step]));
      return { ok: true, duplicate: false, id: id ?? named.id };
    }
    let call: CallOptions = { signal: options.signal, timeoutMs: options.timeoutMs };
    const hasKeyedChild = parts && parts.some((p) => p !== "end" && p.job.key !== undefined);
    if (this.#definition.key !== undefined || hasKeyedChild) call = await afterStaged(on, call);
    const answer = await (parts === false
      ? this.#step({ do: "add", job, ...start, replace }, call)
      : addFlow(on, { job, ...start }, parts, call));
    const number = "name" in answer ? shownName(answer.name) : "";
    return { ok: true, duplicate: answer.is !== "added", id: id ?? number };
  }

  work(handler: Handler<Out>, options: WorkOptions = {}): Work {
    const on = this.#on;
    requireKnownOptions(on.object, options, { concurrency: true, signal: true });
    on.requireCount("concurrency", options.concurrency ?? 1);
    requireWork(on.object, handler);
    return startWorker(on, this.#definition, handler, options);
  }

  workBatches(handler: BatchHandler<Out>, options: BatchOptions): Work {
    requireKnownOptions(this.#on.object, options, { size: true, waitMs: true, signal: true });
    this.#on.requireCount("size", options.size);
    requireWork(this.#on.object, handler);
    const each = inBatches(this.#on.layer.clock, handler, options);
    return this.work(each, { concurrency: options.size, signal: options.signal });
  }

  async get(id: string, options?: CallOptions): Promise<JobInfo | undefined> {
    const found = await this.#find(id, options);
    return found === undefined ? undefined : infoOf(found);
  }

  async result(id: string, options: WaitOptions = {}): Promise<JobResult> {
    const gone = notFound(`job ${id}`);
    requireCallOptions(this.#on.object, options, { waitMs: true });
    const call = { signal: options.signal, timeoutMs: options.timeoutMs };
    const found = await this.#find(id, call);
    const [keepMs] = (found?.job ?? policyOf(this.#definition)).keep;
    if (keepMs === 0)
      throw this.#on.invalid("keeps no results", "Define the queue with keepResultMs.");
    if (found === undefined) return gone;
    const end = await until(this.#on, this.#on.key(`j${found.name}`), options, (kv) =>
      kv === undefined ? "gone" : jobRecord.decode(kv).end,
    );
    if (end === "gone") return gone;
    if (end === undefined) return { ok: false, reason: "timeout", why: `${id} has not ended` };
    if (end.is === "done") return { ok: true, value: end.result };
    const failed = await this.get(shownName(found.name), call);
    return { ok: false, reason: "failed", why: failed?.error ?? "it has failed" };
  }

  async cancel(id: string, options: CancelOptions = {}): Promise<Cancelled> {
    requireCallOptions(this.#on.object, options, { reason: true });
    const { reason = "no reason given", signal, timeoutMs } = options;
    const step = { do: "cancel", name: this.#nameOf(id), reason: errorText(reason) } as const;
    const answer = await this.#step(step, { signal, timeoutMs });
    if (answer.is !== "none") return accepted(answer);
    if (answer.exists !== true) return notFound(`job ${id}`);
    return { ok: false, reason: "done", why: `job ${id} is already done` };
  }

  async retry(id: string, options?: CallOptions): Promise<Retried> {
    const answer = await this.#step({ do: "retry", name: this.#nameOf(id) }, options);
    if (answer.is === "ok") return { ok: true };
    if (answer.is === "children") return { ok: false, reason: "children", why: answer.why };
    if (answer.is === "none" && answer.exists !== true) return notFound(`job ${id}`);
    if (answer.is !== "taken")
      return { ok: false, reason: "not-failed", why: `job ${id} has not failed` };
    return { ok: false, reason: "taken", why: `job ${shownName(answer.name)} has its id now` };
  }

  async retryAll(options: CallOptions = {}): Promise<number> {
    const parents: number[] = [];
    let count = await this.#changeAll("failed", options, async (id) => {
      const retried = await this.retry(id, options);
      if (!retried.ok && retried.reason === "children") parents.push(Number(id.slice(1)));
      return retried.ok;
    });
    // Children go first, and have higher numbers than their parents.
    for (const number of parents.toSorted((x, y) => y - x))
      if ((await this.retry(`#${number}`, options)).ok) count++;
    return count;
  }

  cancelAll(state: JobState, options: CallOptions = {}): Promise<number> {
    return this.#changeAll(state, options, async (id) => (await this.cancel(id, options)).ok);
  }

  async *list(options: ListOptions<JobState> = {}): AsyncGenerator<Listed<JobInfo>, void> {
    const part = options?.state === undefined ? "j" : this.#letterOf(options.state);
    yield* listItems(this.#on, options, {
      states: Object.keys(PLACES),
      part,
      paging: PAGING,
      read: (kvs, call) =>
        Promise.all(kvs.map(({ key }) => this.get(this.#numberAt(part, key), call))),
    });
  }

  async *children(id: string, options: ListOptions = {}): AsyncGenerator<Listed<ChildInfo>, void> {
    requireListOptions(this.#on, options, CHILD_STATES);
    const found = await this.#find(id, { signal: options.signal, timeoutMs: options.timeoutMs });
    if (found === undefined) return;
    yield* listItems(this.#on, options, {
      states: CHILD_STATES,
      part: `o${found.name}/`,
      paging: PAGING,
      read: (kvs) => kvs.map(childOf),
    });
  }

  async *follow(id: string, options: CallOptions = {}): AsyncGenerator<JobInfo, void> {
    let number = id;
    const read = async (): Promise<JobInfo | "gone"> => (await this.get(number, options)) ?? "gone";
    for await (const job of summaries(this.#on, options.signal, read, JSON.stringify)) {
      if (job === "gone") return;
      yield job;
      if (job.endedAt !== undefined) return;
      number = job.number;
    }
  }

  async pause(options?: CallOptions): Promise<Accepted> {
    return accepted(await this.#step({ do: "pause" }, options));
  }
  async resume(options?: CallOptions): Promise<Accepted> {
    return accepted(await this.#step({ do: "resume" }, options));
  }

  async explain(options: CallOptions = {}): Promise<QueueSummary> {
    const on = this.#on;
    requireCallOptions(on.object, options, {});
    const success = ["r", "d", "p", "h", "c", "f", "w", "q"].map((letter) => {
      const key = on.inStore(on.key(letter));
      return { kind: "range", key, end: prefixEnd(key), countOnly: true } as const;
    });
    const request = { kind: "txn", compare: [], success, failure: [] } as const;
    const answers = (await withObjectName(on, on.layer.keyspace.call(request, options))).responses;
    const counts = answers.map((each) => (each.kind === "range" ? each.count : 0));
    const [ready = 0, delayed = 0, parked = 0, blocked = 0, ...others] = counts;
    const [running = 0, failed = 0, workers = 0, pauses] = others;
    const paused = pauses === 1;
    return { object: on.object, ready, delayed, parked, blocked, running, failed, workers, paused };
  }

  watch(options: CallOptions = {}): AsyncGenerator<QueueSummary, void> {
    requireCallOptions(this.#on.object, options, {});
    return summaries(this.#on, options.signal, () => this.explain(options), JSON.stringify);
  }

  async #changeAll(
    state: JobState,
    call: CallOptions,
    change: (id: string) => Promise<boolean>,
  ): Promise<number> {
    requireCallOptions(this.#on.object, call, {});
    // All are listed first: a job that fails again meanwhile must not be retried for ever.
    const all = [];
    for await (const ids of this.#numbers(this.#letterOf(state), call)) all.push(ids);
    let changed = 0;
    for (const ids of all) changed += (await Promise.all(ids.map(change))).filter(Boolean).length;
    return changed;
  }

  async *#numbers(letter: string, call: CallOptions): AsyncGenerator<readonly string[], void> {
    for await (const { kvs } of pages(this.#on, letter, call, PAGING))
      yield kvs.map(({ key }) => this.#numberAt(letter, key));
  }

  #numberAt(letter: string, key: string): string {
    const { length } = this.#on.inStore(this.#on.key(letter));
    return shownName(jobAt(letter, key.slice(length)));
  }

  #letterOf(state: JobState): string {
    if (Object.hasOwn(PLACES, state)) return PLACES[state];
    throw this.#on.invalid(
      `state is ${shownValue(state)}`,
      `Use ${Object.keys(PLACES).join(", ")}.`,
    );
  }

  /** Encodes an id or a number for a step. */
  #nameOf(id: string): string {
    const [, number] = /^#(\d{1,15})$/.exec(id) ?? [];
    return number === undefined
      ? (partOf(this.#on, "id", id ?? "") ?? "")
      : `#${jobName(Number(number))}`;
  }

  async #find(id: string, options?: CallOptions): Promise<Found | undefined> {
    const answer = await this.#step({ do: "look", name: this.#nameOf(id) }, options);
    return answer.is === "found" ? answer.found : undefined;
  }

  #step(step: StepOf<QueueStep>, options?: CallOptions): Promise<QueueAnswer> {
    const given = { ...step, prefix: this.#on.prefix } as QueueStep;
    const ask = (): Promise<QueueAnswer> => this.#on.step(queueSteps, given, options);
    const isById = (step.do === "look" || step.do === "cancel") && !step.name.startsWith("#");
    return isById ? includingStaged(this.#on, ask, options) : ask();
  }
}

function accepted(answer: QueueAnswer): Accepted {
  return { ok: true, duplicate: answer.is === "ok" && answer.duplicate === true };
}

type StepOf<S> = S extends unknown ? Omit<S, "prefix"> : never;
