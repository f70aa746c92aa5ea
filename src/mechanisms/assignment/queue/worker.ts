/**
 * A worker: claims jobs, runs the handler for each, and reports what came of them.
 *
 * One call at a time carries everything that the worker has to say: a turn. Each turn extends all of its claims.
 *
 * Invariants:
 * I1 the signals of all jobs abort before the claims can run out, counted from when the last good turn was sent.
 * I2 after its claims were lost, a worker goes on under a new name.
 * I3 a job stays known until a turn has carried its report: a repeated reply starts nothing twice.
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
import { validated } from "../../kit/standard-schema.ts";
import { errorText, warn } from "../../kit/error-text.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { isDuration } from "../../../contract/retry-options.ts";
import { parseWhen, type When } from "../../kit/when.ts";
import { policyOf, type QueueDefinition } from "./definition.ts";
import { LOG_LINES_MAX, shownId } from "./layout.ts";
import { queueSteps, type Claimed, type Report } from "./procedures.ts";
import { type ChildInfo, childrenOf } from "./job-info.ts";

/** What a handler is given. */
export interface RunningJob<T> {
  readonly payload: T;
  /** The id given to `add`, or `#` and a number that is unique only in this queue. The same at each attempt. */
  readonly id: string;
  /** 1 for the first. */
  readonly attempt: number;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /** Larger for each later claim of the job: a guarded resource refuses a worker that has been replaced. */
  readonly token: FencingToken;
  /** Aborts when the job was cancelled, took too long, or is no longer this worker's, and when the connection is closed. */
  readonly signal: AbortSignal;
  /** Shows others how far it is: any JSON data. */
  readonly progress: (value: unknown) => void;
  /** Adds a line to the log of the job. The last 100 lines are kept with it, each cut at 1,000 characters. */
  readonly log: (line: string) => void;
  /** Its children with their results, in the order in which they were given. Cost: one round trip for 32. */
  readonly children: () => Promise<readonly ChildInfo[]>;
}

/** Thrown by a handler that knows better than the retry policy. */
export class JobError extends Error {
  override readonly name = "JobError";
  /** False: the job fails for good. Otherwise: when the next attempt starts, if one is left. */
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
  /** How many jobs run at once in this worker; default 1. */
  readonly concurrency?: number | undefined;
  /** Aborting it stops the worker: no job begins any more, those that run are finished. */
  readonly signal?: AbortSignal | undefined;
}

export interface Work {
  /** Resolves when the worker has stopped and its jobs have ended. Rejects if it cannot go on. */
  readonly done: Promise<void>;
}

/** Jobs and reports of one turn, at most. */
const TURN_MAX = 64;
const EXTEND_SHARE = 1 / 3;
const SAFE_SHARE = 0.9;
const RETRY_MS = 50;
const RETRY_MS_MAX = 2_000;
/** After a turn was too large, each good turn raises the limit by this factor. */
const GROWTH = 1.02;

/** What a worker keeps when it goes on under a new name. */
interface WorkerState<T> {
  readonly on: PrimitiveObject;
  readonly definition: QueueDefinition<unknown, T>;
  readonly handler: Handler<T>;
  readonly concurrency: number;
  /** Aborts when no job may begin any more. */
  readonly stop: AbortSignal;
  /** Handlers that have neither ended nor timed out, also those without a claim. */
  running: number;
  /** Jobs and reports that the backend takes in one turn, as far as is known. */
  most: number;
  /** Called when a handler ends whose claim was lost. */
  onRoom?: () => void;
}

export function startWorker<T>(
  on: PrimitiveObject,
  definition: QueueDefinition<unknown, T>,
  handler: Handler<T>,
  { concurrency = 1, signal }: WorkOptions,
): Work {
  const { layer } = on;
  const { signal: stop, stop: unfollow } = layer.follow([signal, layer.closing]);
  const worker: WorkerState<T> = {
    on,
    definition,
    handler,
    concurrency,
    stop,
    running: 0,
    most: TURN_MAX,
  };
  // Closing the connection waits for the last reports.
  const ends = [layer.working(), layer.busy(), unfollow];
  const live = async (): Promise<void> => {
    try {
      while (!stop.aborted) await new Incarnation(worker).run();
      while (worker.running > 0) await new Promise<void>((resolve) => (worker.onRoom = resolve));
    } catch (error) {
      if (!stop.aborted) throw error;
    } finally {
      for (const end of ends) end();
    }
  };
  return { done: live() };
}

/** A worker under one name. */
class Incarnation<T> {
  readonly #crew: WorkerState<T>;
  readonly #name: string;
  readonly #lost = new AbortController();
  /** `own` aborts when this job alone has to stop. */
  readonly #jobs = new Map<string, { readonly claim: number; readonly own: AbortController }>();
  /** Reasons of cancelled jobs, of all workers. */
  readonly #cancelled = new Map<string, string>();
  /** Reports that no turn has delivered yet, the oldest first. */
  readonly #reports = new Map<string, Report>();
  #turn = 0;
  /** When to ask for jobs, if there is room, and when to extend the claims. */
  #asksAt = 0;
  #extendsAt = 0;
  #safeUntil = Infinity;
  #cancelCheck = (): void => {};
  #wake = (): void => {};
  /** The reply to a turn may have been lost. */
  #missed = false;

  constructor(worker: WorkerState<T>) {
    this.#crew = worker;
    this.#name = id63(worker.on.layer.entropy).toString(36);
    worker.onRoom = () => this.#ask();
  }

  /** Works until it is stopped or has lost its claims. */
  async run(): Promise<void> {
    const { on, stop } = this.#crew;
    const forget = onAbort(stop, () => this.#wake());
    const watches = [this.#keep(() => this.#watchIdle()), this.#keep(() => this.#watchCancels())];
    let retryMs = RETRY_MS;
    try {
      while (!this.#lost.signal.aborted) {
        const leaves = stop.aborted && this.#jobs.size === 0 && !this.#missed;
        const turnsAt = this.#room > 0 && !stop.aborted ? this.#asksAt : Infinity;
        const waitMs = Math.min(turnsAt, this.#extendsAt) - on.layer.clock.monotonicMs();
        if (!leaves && !this.#missed && waitMs > 0 && this.#reports.size === 0) {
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
          this.#asksAt = 0;
          const isSmaller = this.#shrinks(error);
          if (!isSmaller && !this.#canGoOn(error)) throw error;
          // The backend accepts a new worker only with its turn 1.
          if (this.#turn === 1 && !this.#missed) this.#turn = 0;
          if (isSmaller) continue;
          if (retryMs === RETRY_MS) warn(on, "a worker waits for the backend", String(error));
          // No turn has succeeded, so no deadline would end these retries.
          if (stop.aborted && this.#safeUntil === Infinity) return;
          await sleep(on.layer.clock, retryMs, this.#lost.signal);
          retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        }
      }
    } finally {
      forget();
      this.#lose("its worker has stopped");
      await Promise.all(watches);
    }
  }

  async #takeTurn(leaves: boolean): Promise<void> {
    const { on, definition, stop } = this.#crew;
    const { clock } = on.layer;
    const most = Math.floor(this.#crew.most);
    const sent = [...this.#reports].slice(0, most);
    const reports = sent.map(([, report]) => report);
    // Claims of a lost reply may fill the room already.
    const want = stop.aborted || this.#missed ? 0 : Math.min(this.#room, most);
    const sentAt = clock.monotonicMs();
    this.#asksAt = Infinity;
    const { claimMs, concurrency, rate } = policyOf(definition);
    const [{ prefix }, worker, turn] = [on, this.#name, ++this.#turn];
    const step = { prefix, worker, turn, claimMs, reports, want, leaves, concurrency, rate };
    const call = { timeoutMs: claimMs * EXTEND_SHARE };
    let answer = await on.step(queueSteps, { do: "turn", ...step }, call);
    if (answer.is !== "claimed") return this.#lose("its worker was silent for too long");
    for (const [key, report] of sent)
      if (this.#reports.get(key) === report) this.#reports.delete(key);
    this.#crew.most = Math.min(TURN_MAX, this.#crew.most * GROWTH);
    for (const { job, claim, is } of reports)
      if (is !== "progress" && this.#jobs.get(job)?.claim === claim) this.#jobs.delete(job);
    this.#keepUntil(sentAt + claimMs * SAFE_SHARE);
    if (this.#missed) {
      // This turn has overtaken the lost one, so the claims are final.
      const knows = Object.fromEntries([...this.#jobs].map(([name, { claim }]) => [name, claim]));
      answer = await on.step(queueSteps, { do: "claims", prefix, worker, knows }, call);
      [this.#missed, this.#asksAt] = [false, 0];
    }
    // The reply may have come late, after a pause: no job begins on claims whose time may be over.
    this.#check();
    if (this.#lost.signal.aborted || answer.is !== "claimed") return;
    this.#extendsAt = sentAt + claimMs * EXTEND_SHARE;
    const { jobs, pauseMs = Infinity, more } = answer;
    this.#asksAt = more === true ? 0 : Math.min(this.#asksAt, sentAt + pauseMs);
    for (const job of jobs) this.#begin(job, answer.tokenBase);
  }

  get #room(): number {
    return Math.max(0, this.#crew.concurrency - this.#crew.running);
  }

  #ask(): void {
    this.#asksAt = 0;
    this.#wake();
  }

  /** Makes the next turn smaller if this one was refused for its size; returns whether it could. */
  #shrinks(error: unknown): boolean {
    const isLarge = QuorateError.is(error, "TOO_LARGE");
    if (!isLarge && !QuorateError.is(error, "TOO_MANY_OPERATIONS")) return false;
    const [first] = this.#reports.values();
    if (this.#crew.most >= 2) this.#crew.most /= 2;
    else if (!isLarge || first?.value === undefined) return false;
    else {
      const failed = { is: "failed", error: "the result is too large", final: true } as const;
      this.#report({ ...first, value: undefined, ...(first.is === "done" ? failed : {}) });
    }
    return true;
  }

  /** Whether another turn can help after `error`. */
  #canGoOn(error: unknown): boolean {
    if (!QuorateError.is(error)) return false;
    // Where each read is a round trip, a large turn may never be in time.
    if (error.code === "TIMEOUT") this.#crew.most = Math.max(1, this.#crew.most / 2);
    this.#missed ||= error.outcome === "indefinite";
    return error.retry !== "never" || error.outcome === "indefinite" || error.code === "QUOTA";
  }

  /** Claims hold until then, by this process's clock. */
  #keepUntil(safeUntil: number): void {
    const { clock } = this.#crew.on.layer;
    this.#safeUntil = safeUntil;
    this.#cancelCheck();
    this.#cancelCheck = clock.after(safeUntil - clock.monotonicMs(), () => this.#check());
  }

  #check(): void {
    if (this.#crew.on.layer.clock.monotonicMs() >= this.#safeUntil)
      this.#lose("its claim could not be extended in time");
  }

  #lose(what: string): void {
    this.#cancelCheck();
    if (this.#lost.signal.aborted) return;
    const remedy = "Stop the work: another worker may have begun it.";
    this.#lost.abort(fail("LOST", { object: this.#crew.on.object, what, remedy }));
    this.#wake();
  }

  /** A claim has two reports at most: its latest progress, then its end. */
  #report(report: Report): void {
    const kind = report.is === "progress" ? "progress" : "end";
    this.#reports.set(`${report.job} ${report.claim} ${kind}`, report);
    this.#wake();
  }

  /** Starts an attempt, and reports what ends it first: the handler or the timeout. */
  #begin(claimed: Claimed, tokenBase: number): void {
    const { name, claim, attempt, job } = claimed;
    if (this.#jobs.get(name)?.claim === claim) return;
    const { on, stop } = this.#crew;
    const own = new AbortController();
    this.#jobs.set(name, { claim, own });
    if (stop.aborted) return this.#report({ job: name, claim, is: "release" });
    this.#crew.running++;
    const id = shownId(name, job);
    let isOver = false;
    const report = (update: Update, thrown: unknown = update.error): void => {
      if (isOver) return;
      this.#report({ job: name, claim, ...update });
      if (update.is === "progress") return;
      isOver = true;
      cancelTimeout?.();
      this.#crew.running--;
      if (this.#lost.signal.aborted) this.#crew.onRoom?.();
      if (update.is === "failed") warn(on, `job ${id}, attempt ${attempt}`, thrown);
    };
    const timeOut = (): void => {
      const what = `took longer than ${job.timeoutMs} ms`;
      const remedy = "Raise timeoutMs, or do less in one job.";
      own.abort(fail("TIMEOUT", { object: `job ${id} of ${on.object}`, what, remedy }));
      // A handler that hangs must block neither the next job nor the end of the worker.
      report({ is: "failed", error: what });
    };
    const { clock, closing } = on.layer;
    const cancelTimeout =
      job.timeoutMs === undefined ? undefined : clock.after(job.timeoutMs, timeOut);
    this.#tellCancelled(name);
    this.#callHandler(claimed, tokenBase, own, report).then(report, (error: unknown) =>
      report(closing.aborted && !own.signal.aborted ? { is: "release" } : failureOf(error), error),
    );
  }

  async #callHandler(
    { name, claim, attempt, job }: Claimed,
    tokenBase: number,
    own: AbortController,
    report: (update: Update) => void,
  ): Promise<Update> {
    const { on, definition, handler } = this.#crew;
    const parsed = await validated(definition.payload, job.payload);
    if ("wrong" in parsed) throw new Error(`the payload does not fit: ${parsed.wrong}`);
    this.#check();
    this.#lost.signal.throwIfAborted();
    let notes: Update = { is: "progress" };
    const note = (changed: Partial<Update>): void => report((notes = { ...notes, ...changed }));
    // The signal is made when the handler reads it, which short jobs never do.
    let followed: ReturnType<typeof on.layer.follow> | undefined;
    const signalOf = (): AbortSignal => {
      if (followed !== undefined) return followed.signal;
      followed = on.layer.follow([own.signal, this.#lost.signal, on.layer.closing]);
      return liveSignal(followed.signal, () => this.#check());
    };
    const running: RunningJob<T> = {
      payload: parsed.value,
      id: shownId(name, job),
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

  /** Asks for jobs when this worker was taken off the list of idle workers. */
  async #watchIdle(): Promise<void> {
    const { on } = this.#crew;
    let wasIdle = true;
    for await (const { kv } of follow(on, on.key("b"), { signal: this.#lost.signal })) {
      const isIdle = kv?.value.split(" ").includes(this.#name) === true;
      if (wasIdle && !isIdle) this.#ask();
      wasIdle = isIdle;
    }
  }

  async #watchCancels(): Promise<void> {
    const { on } = this.#crew;
    const { signal } = this.#lost;
    const first = on.inStore(on.key("x"));
    const cancel = ({ key, value }: KeyValue): void => {
      this.#cancelled.set(key.slice(first.length), text(value));
      this.#tellCancelled(key.slice(first.length));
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

  /** Keeps a watch running. Its errors are ignored, because turns report what is wrong with the backend. */
  async #keep(watch: () => Promise<void>): Promise<void> {
    const [{ clock }, { signal }] = [this.#crew.on.layer, this.#lost];
    while (!signal.aborted) await watch().catch(() => sleep(clock, RETRY_MS_MAX, signal));
  }

  #tellCancelled(name: string): void {
    const [reason, job] = [this.#cancelled.get(name), this.#jobs.get(name)];
    if (reason === undefined || job === undefined) return;
    const [object, what] = [`job of ${this.#crew.on.object}`, `was cancelled: ${reason}`];
    job.own.abort(fail("CANCELLED", { object, what, remedy: "Stop the work." }));
  }
}

type Update = Omit<Report, "job" | "claim">;

function failureOf(thrown: unknown): Update {
  // By name: the ESM and the CommonJS build each have their own class.
  const { name, retry } = (thrown ?? {}) as Partial<JobError>;
  const failure = { is: "failed", error: errorText(thrown) } as const;
  if (name !== "JobError") return failure;
  if (retry === false) return { ...failure, final: true };
  if (retry?.at !== undefined) return { ...failure, retryAtMs: Number(retry.at) };
  // A delay often comes from a response header. If it is invalid, the retry policy applies.
  return isDuration(retry?.delayMs) ? { ...failure, retryAfterMs: retry.delayMs } : failure;
}

function successOf(job: Claimed["job"], value: unknown): Update {
  const [keepMs = 0] = job.keep;
  if (keepMs === 0 && job.parent === undefined) return { is: "done" };
  try {
    return { is: "done", value: jsonCopy(value) };
  } catch (error) {
    // It has happened: another attempt would do it again.
    return { is: "failed", error: `the result is no JSON data: ${String(error)}`, final: true };
  }
}

async function allChildren(on: PrimitiveObject, name: string, signal: AbortSignal) {
  const all = [];
  for await (const child of childrenOf(on, name, {})) all.push(child);
  // Without the claim, the outcomes may have been deleted during the read.
  signal.throwIfAborted();
  return all;
}
