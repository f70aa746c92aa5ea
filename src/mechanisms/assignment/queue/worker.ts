/**
 * The queue worker. It claims jobs, runs the handler for each, and reports the outcomes.
 *
 * The worker sends one request at a time, called a turn. A turn delivers reports, claims new jobs
 * and renews all of the worker's claims.
 *
 * Invariants:
 * - I1 The signals of all jobs abort before their claims can expire. The time is measured from when
 *   the last successful turn was sent.
 * - I2 A worker that loses its claims continues under a new name.
 * - I3 The worker tracks a job until its final report is delivered, so a duplicate reply cannot
 *   start the job twice.
 */
import { text } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { jsonCopy } from "../../../contract/json-data.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { liveSignal } from "../../kit/live-signal.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import { dateOf } from "../../kit/date-of.ts";
import { follow } from "../../kit/follow.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { validateWithSchema } from "../../kit/standard-schema.ts";
import { errorText, warn } from "../../kit/error-text.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { isDuration } from "../../../contract/retry-options.ts";
import { parseWhen, type When } from "../../kit/when.ts";
import { policyOf, type QueueDefinition } from "./definition.ts";
import { LOG_LINES_MAX, formatJobId } from "./layout.ts";
import { queueSteps, type ClaimedJob, type Report } from "./procedures.ts";
import { type ChildInfo, childrenOf } from "./job-info.ts";

/** The argument passed to a job handler. */
export interface RunningJob<T> {
  readonly payload: T;
  /**
   * The job's id, which is the same for all attempts. If `add` was given no id, this is a number
   * such as `#17`. Such a number is unique only within this queue.
   */
  readonly id: string;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /**
   * A fencing token that increases each time a worker claims the job. A resource can use it to
   * reject a worker that has lost the job.
   */
  readonly token: FencingToken;
  /** Aborts if the job is cancelled or times out, the claim is lost, or the connection closes. */
  readonly signal: AbortSignal;
  /** Reports the job's progress to other processes. `value` can be any JSON data. */
  readonly progress: (value: unknown) => void;
  /** Appends to the job's log. The last 100 lines are kept, each truncated to 1,000 characters. */
  readonly log: (line: string) => void;
  /**
   * Returns the job's children and their results, in the order given to `add`. Cost: one round trip
   * per 32 children.
   */
  readonly children: () => Promise<readonly ChildInfo[]>;
}

/** An error that a handler can throw to override the retry policy. */
export class JobError extends Error {
  override readonly name = "JobError";
  /** When to start the next attempt, if any is left. `false` fails the job permanently. */
  readonly retry: false | When;

  constructor(message: string, options: Pick<JobError, "retry"> & { readonly cause?: unknown }) {
    super(message, options);
    const { retry } = options;
    if (retry !== false) {
      requireKnownOptions("JobError, retry", retry, { at: true, delayMs: true });
      if (retry.at !== undefined) parseWhen("JobError, retry", retry);
    }
    this.retry = retry;
  }
}

export type Handler<T> = (job: RunningJob<T>) => unknown;

export interface WorkOptions {
  /** The maximum number of concurrent jobs in this worker. Default: 1. */
  readonly concurrency?: number | undefined;
  /** Stops the worker. The worker finishes its running jobs and starts no new ones. */
  readonly signal?: AbortSignal | undefined;
}

export interface Work {
  /** Resolves when the worker has stopped and its jobs have ended. Rejects on a fatal error. */
  readonly done: Promise<void>;
}

/** One request claims at most this many jobs, and carries at most this many job reports. */
const TURN_MAX = 64;
const EXTEND_SHARE = 1 / 3;
const SAFE_SHARE = 0.9;
const RETRY_MS = 50;
const RETRY_MS_MAX = 2_000;
/**
 * After each successful request, the maximum number of jobs per request grows by this factor, up to
 * `TURN_MAX`.
 */
const GROWTH = 1.02;

/** The state that a worker keeps when it loses its claims and restarts under a new name. */
interface WorkerState<T> {
  readonly on: PrimitiveObject;
  readonly definition: QueueDefinition<unknown, T>;
  readonly handler: Handler<T>;
  readonly concurrency: number;
  /** Aborts when the worker must stop starting jobs. */
  readonly stop: AbortSignal;
  /**
   * The number of handlers that are still running and have not timed out. This includes handlers
   * whose claim on the job was lost.
   */
  running: number;
  /** The current estimate of how many jobs and reports the backend accepts in one request. */
  turnLimit: number;
  /** Called when a handler ends after its claim was lost. */
  onCapacity?: () => void;
}

export function startWorker<T>(
  on: PrimitiveObject,
  definition: QueueDefinition<unknown, T>,
  handler: Handler<T>,
  { concurrency = 1, signal }: WorkOptions,
): Work {
  const { layer } = on;
  const { signal: stop, stop: unfollow } = layer.anySignal([signal, layer.closing]);
  const worker: WorkerState<T> = {
    on,
    definition,
    handler,
    concurrency,
    stop,
    running: 0,
    turnLimit: TURN_MAX,
  };
  // Closing the connection waits for the last reports.
  const ends = [layer.trackCallback(), layer.keepProcessAlive(), unfollow];
  const run = async (): Promise<void> => {
    try {
      while (!stop.aborted) await new Incarnation(worker).run();
      while (worker.running > 0)
        await new Promise<void>((resolve) => (worker.onCapacity = resolve));
    } catch (error) {
      if (!stop.aborted) throw error;
    } finally {
      for (const end of ends) end();
    }
  };
  return { done: run() };
}

/** One run of a worker under one name. It ends when the worker stops or loses its claims. */
class Incarnation<T> {
  readonly #worker: WorkerState<T>;
  readonly #name: string;
  readonly #lost = new AbortController();
  /** The claimed jobs by name. Each job has its own abort controller, `own`. */
  readonly #jobs = new Map<string, { readonly claim: number; readonly own: AbortController }>();
  /** Cancellation reasons by job name, including the jobs of other workers. */
  readonly #cancelled = new Map<string, string>();
  /** Job outcomes and progress updates that the backend has not yet confirmed, oldest first. */
  readonly #reports = new Map<string, Report>();
  #turn = 0;
  /** When to poll for jobs next, if the worker has free capacity. */
  #pollAt = 0;
  #renewAt = 0;
  #safeUntil = Infinity;
  #cancelCheck = (): void => {};
  #wake = (): void => {};
  /** True if the backend may have applied a request whose reply never arrived. */
  #isReplyLost = false;

  constructor(worker: WorkerState<T>) {
    this.#worker = worker;
    this.#name = id63(worker.on.layer.entropy).toString(36);
    worker.onCapacity = () => this.#pollNow();
  }

  /** Runs jobs until the worker is stopped or loses its claims. */
  async run(): Promise<void> {
    const { on, stop } = this.#worker;
    const forget = onAbort(stop, () => this.#wake());
    const watches = [
      this.#keepWatching(() => this.#watchIdle()),
      this.#keepWatching(() => this.#watchCancels()),
    ];
    let retryMs = RETRY_MS;
    try {
      while (!this.#lost.signal.aborted) {
        const leaves = stop.aborted && this.#jobs.size === 0 && !this.#isReplyLost;
        const turnsAt = this.#capacity > 0 && !stop.aborted ? this.#pollAt : Infinity;
        const waitMs = Math.min(turnsAt, this.#renewAt) - on.layer.clock.monotonicMs();
        if (!leaves && !this.#isReplyLost && waitMs > 0 && this.#reports.size === 0) {
          const cancel = on.layer.clock.after(waitMs, () => this.#wake());
          await new Promise<void>((resolve) => (this.#wake = resolve));
          cancel();
          continue;
        }
        try {
          await this.#takeTurn(leaves);
          if (leaves) return;
          retryMs = RETRY_MS;
        } catch (error) {
          this.#pollAt = 0;
          const isSmaller = this.#shrinkTurn(error);
          if (!isSmaller && !this.#canRetry(error)) throw error;
          // The backend registers a new worker only on request number 1, so the retry must reuse
          // that number.
          if (this.#turn === 1 && !this.#isReplyLost) this.#turn = 0;
          if (isSmaller) continue;
          if (retryMs === RETRY_MS) warn(on, "a worker is waiting for the backend", String(error));
          // Give up if the worker is stopped before any request has succeeded. Retries normally end
          // when the worker's claims expire. This worker has no claims yet, so it could retry
          // forever.
          if (stop.aborted && this.#safeUntil === Infinity) return;
          await sleep(on.layer.clock, retryMs, this.#lost.signal);
          retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        }
      }
    } finally {
      forget();
      this.#lose("the worker has stopped");
      await Promise.all(watches);
    }
  }

  async #takeTurn(leaves: boolean): Promise<void> {
    const { on, definition, stop } = this.#worker;
    const { clock } = on.layer;
    const limit = Math.floor(this.#worker.turnLimit);
    const sent = [...this.#reports].slice(0, limit);
    const reports = sent.map(([, report]) => report);
    // Ask for no jobs after a lost reply. The unanswered request may already have claimed as many
    // jobs as the worker can run.
    const want = stop.aborted || this.#isReplyLost ? 0 : Math.min(this.#capacity, limit);
    const sentAt = clock.monotonicMs();
    this.#pollAt = Infinity;
    const { claimMs, concurrency, rate } = policyOf(definition);
    const [{ prefix }, worker, turn] = [on, this.#name, ++this.#turn];
    const step = { prefix, worker, turn, claimMs, reports, want, leaves, concurrency, rate };
    const call = { timeoutMs: claimMs * EXTEND_SHARE };
    let reply = await on.step(queueSteps, { do: "turn", ...step }, call);
    if (reply.is !== "claimed") return this.#lose("the worker was unresponsive for too long");
    for (const [key, report] of sent)
      if (this.#reports.get(key) === report) this.#reports.delete(key);
    this.#worker.turnLimit = Math.min(TURN_MAX, this.#worker.turnLimit * GROWTH);
    for (const { job, claim, is } of reports)
      if (is !== "progress" && this.#jobs.get(job)?.claim === claim) this.#jobs.delete(job);
    this.#setClaimDeadline(sentAt + claimMs * SAFE_SHARE);
    if (this.#isReplyLost) {
      // Fetch the jobs that the unanswered request may have claimed. If that request is still in
      // flight, the backend will ignore it, because a newer request has already arrived.
      const knows = Object.fromEntries([...this.#jobs].map(([name, { claim }]) => [name, claim]));
      reply = await on.step(queueSteps, { do: "claims", prefix, worker, knows }, call);
      [this.#isReplyLost, this.#pollAt] = [false, 0];
    }
    // The process may have been paused. Do not start jobs whose claims may have expired.
    this.#checkClaims();
    if (this.#lost.signal.aborted || reply.is !== "claimed") return;
    this.#renewAt = sentAt + claimMs * EXTEND_SHARE;
    const { jobs, pauseMs = Infinity, more } = reply;
    this.#pollAt = more === true ? 0 : Math.min(this.#pollAt, sentAt + pauseMs);
    for (const job of jobs) this.#begin(job, reply.tokenBase);
  }

  get #capacity(): number {
    return Math.max(0, this.#worker.concurrency - this.#worker.running);
  }

  #pollNow(): void {
    this.#pollAt = 0;
    this.#wake();
  }

  /**
   * Lowers the number of jobs per request if `error` says that the request was too large. Returns
   * true if the number was lowered.
   */
  #shrinkTurn(error: unknown): boolean {
    const isLarge = QuorateError.is(error, "TOO_LARGE");
    if (!isLarge && !QuorateError.is(error, "TOO_MANY_OPERATIONS")) return false;
    const [first] = this.#reports.values();
    if (this.#worker.turnLimit >= 2) this.#worker.turnLimit /= 2;
    else if (!isLarge || first?.value === undefined) return false;
    else {
      const failed = { is: "failed", error: "the result is too large", final: true } as const;
      this.#report({ ...first, value: undefined, ...(first.is === "done" ? failed : {}) });
    }
    return true;
  }

  /** Reports whether the request can be retried after `error`, and prepares for that retry. */
  #canRetry(error: unknown): boolean {
    if (!QuorateError.is(error)) return false;
    // On backends where each read is a round trip, a request for many jobs may always time out.
    if (error.code === "TIMEOUT") this.#worker.turnLimit = Math.max(1, this.#worker.turnLimit / 2);
    this.#isReplyLost ||= error.outcome === "indefinite";
    return error.retry !== "never" || error.outcome === "indefinite" || error.code === "QUOTA";
  }

  /** Records that the claims are valid until `safeUntil` on the local clock, and sets a timer. */
  #setClaimDeadline(safeUntil: number): void {
    const { clock } = this.#worker.on.layer;
    this.#safeUntil = safeUntil;
    this.#cancelCheck();
    this.#cancelCheck = clock.after(safeUntil - clock.monotonicMs(), () => this.#checkClaims());
  }

  #checkClaims(): void {
    if (this.#worker.on.layer.clock.monotonicMs() >= this.#safeUntil)
      this.#lose("the claim could not be extended in time");
  }

  #lose(what: string): void {
    this.#cancelCheck();
    if (this.#lost.signal.aborted) return;
    const remedy = "Stop the work: another worker may have begun it.";
    this.#lost.abort(fail("LOST", { object: this.#worker.on.object, what, remedy }));
    this.#wake();
  }

  /**
   * Queues a report for the next request. At most two reports per attempt are queued: its latest
   * progress and its outcome.
   */
  #report(report: Report): void {
    const kind = report.is === "progress" ? "progress" : "end";
    this.#reports.set(`${report.job} ${report.claim} ${kind}`, report);
    this.#wake();
  }

  /** Starts an attempt. Reports the outcome when the handler ends or times out. */
  #begin(claimed: ClaimedJob, tokenBase: number): void {
    const { name, claim, attempt, job } = claimed;
    if (this.#jobs.get(name)?.claim === claim) return;
    const { on, stop } = this.#worker;
    const own = new AbortController();
    this.#jobs.set(name, { claim, own });
    if (stop.aborted) return this.#report({ job: name, claim, is: "release" });
    this.#worker.running++;
    const id = formatJobId(name, job);
    let isOver = false;
    const report = (update: Update, thrown: unknown = update.error): void => {
      if (isOver) return;
      this.#report({ job: name, claim, ...update });
      if (update.is === "progress") return;
      isOver = true;
      cancelTimeout?.();
      this.#worker.running--;
      if (this.#lost.signal.aborted) this.#worker.onCapacity?.();
      if (update.is === "failed") warn(on, `${on.itemName} ${id}, attempt ${attempt}`, thrown);
    };
    const timeOut = (): void => {
      const what = `took longer than ${job.timeoutMs} ms`;
      const remedy = `Raise timeoutMs, or do less for one ${on.itemName}.`;
      own.abort(fail("TIMEOUT", { object: `${on.itemName} ${id} of ${on.object}`, what, remedy }));
      // Report now, so that a hung handler blocks neither the next job nor shutdown.
      report({ is: "failed", error: what });
    };
    const { clock, closing } = on.layer;
    const cancelTimeout =
      job.timeoutMs === undefined ? undefined : clock.after(job.timeoutMs, timeOut);
    this.#abortIfCancelled(name);
    this.#callHandler(claimed, tokenBase, own, report).then(report, (error: unknown) =>
      report(closing.aborted && !own.signal.aborted ? { is: "release" } : failureOf(error), error),
    );
  }

  async #callHandler(
    { name, claim, attempt, job }: ClaimedJob,
    tokenBase: number,
    own: AbortController,
    report: (update: Update) => void,
  ): Promise<Update> {
    const { on, definition, handler } = this.#worker;
    const parsed = await validateWithSchema(definition.payload, job.payload);
    if ("problem" in parsed)
      throw new Error(`the payload does not match the schema: ${parsed.problem}`);
    this.#checkClaims();
    this.#lost.signal.throwIfAborted();
    let notes: Update = { is: "progress" };
    const note = (changed: Partial<Update>): void => report((notes = { ...notes, ...changed }));
    // Create the signal lazily, because short jobs rarely read it.
    let followed: ReturnType<typeof on.layer.anySignal> | undefined;
    const signalOf = (): AbortSignal => {
      if (followed !== undefined) return followed.signal;
      followed = on.layer.anySignal([own.signal, this.#lost.signal, on.layer.closing]);
      return liveSignal(followed.signal, () => this.#checkClaims());
    };
    const running: RunningJob<T> = {
      payload: parsed.value,
      id: formatJobId(name, job),
      attempt,
      plannedAt: job.plannedAt === undefined ? undefined : dateOf(job.plannedAt),
      token: fencingToken(tokenBase, claim),
      progress: (given) => note({ value: jsonCopy(given) }),
      log: (line) =>
        note({ lines: [...(notes.lines ?? []), errorText(line)].slice(-LOG_LINES_MAX) }),
      children: () => allChildren(on, name, signalOf()),
      get signal() {
        return signalOf();
      },
    };
    try {
      return successOf(job, await handler(running));
    } finally {
      followed?.stop();
    }
  }

  /**
   * Polls for jobs whenever the backend wakes this worker by removing it from the list of idle
   * workers.
   */
  async #watchIdle(): Promise<void> {
    const { on } = this.#worker;
    let wasIdle = true;
    for await (const { kv } of follow(on, on.key("b"), { signal: this.#lost.signal })) {
      const isIdle = kv?.value.split(" ").includes(this.#name) === true;
      if (wasIdle && !isIdle) this.#pollNow();
      wasIdle = isIdle;
    }
  }

  async #watchCancels(): Promise<void> {
    const { on } = this.#worker;
    const { signal } = this.#lost;
    const first = on.withNamespace(on.key("x"));
    const cancel = ({ key, value }: KeyValue): void => {
      this.#cancelled.set(key.slice(first.length), text(value));
      this.#abortIfCancelled(key.slice(first.length));
    };
    const range = { key: first, end: prefixEnd(first) };
    const { kvs, revision } = await on.layer.keyspace.call({ kind: "range", ...range }, { signal });
    this.#cancelled.clear();
    for (const kv of kvs) cancel(kv);
    const request = { ...range, startRevision: revision + 1 };
    for await (const { events } of on.layer.keyspace.watch(request, { signal }))
      for (const { kind, kv } of events)
        if (kind === "put") cancel(kv);
        else this.#cancelled.delete(kv.key.slice(first.length));
  }

  /**
   * Restarts a watch whenever it fails. Errors are ignored here, because the worker's regular
   * requests already report backend errors.
   */
  async #keepWatching(watch: () => Promise<void>): Promise<void> {
    const [{ clock }, { signal }] = [this.#worker.on.layer, this.#lost];
    while (!signal.aborted) await watch().catch(() => sleep(clock, RETRY_MS_MAX, signal));
  }

  #abortIfCancelled(name: string): void {
    const [reason, job] = [this.#cancelled.get(name), this.#jobs.get(name)];
    if (reason === undefined || job === undefined) return;
    const [object, what] = [
      `${this.#worker.on.itemName} of ${this.#worker.on.object}`,
      `was cancelled: ${reason}`,
    ];
    job.own.abort(fail("CANCELLED", { object, what, remedy: "Stop the work." }));
  }
}

type Update = Omit<Report, "job" | "claim">;

function failureOf(thrown: unknown): Update {
  // Match by name, because the ESM and CommonJS builds each have their own `JobError` class.
  const { name, retry } = (thrown ?? {}) as Partial<JobError>;
  const failure = { is: "failed", error: errorText(thrown) } as const;
  if (name !== "JobError") return failure;
  if (retry === false) return { ...failure, final: true };
  const retryAtMs = Number(retry?.at);
  if (Number.isFinite(retryAtMs)) return { ...failure, retryAtMs };
  // A delay often comes from a response header. If it is invalid, the retry policy applies.
  return isDuration(retry?.delayMs) ? { ...failure, retryAfterMs: retry.delayMs } : failure;
}

function successOf(job: ClaimedJob["job"], value: unknown): Update {
  const [keepMs = 0] = job.keep;
  if (keepMs === 0 && job.parent === undefined) return { is: "done" };
  try {
    return { is: "done", value: jsonCopy(value) };
  } catch (error) {
    // Fail permanently. The handler succeeded, so a retry would repeat its effect.
    return { is: "failed", error: `the result is not JSON data: ${String(error)}`, final: true };
  }
}

async function allChildren(on: PrimitiveObject, name: string, signal: AbortSignal) {
  const all = [];
  for await (const child of childrenOf(on, name, {})) all.push(child);
  // If the claim was lost, the children's outcomes may have been deleted during the read.
  signal.throwIfAborted();
  return all;
}
