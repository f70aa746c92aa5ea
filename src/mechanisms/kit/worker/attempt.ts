/**
 * One attempt in a worker, from its claim until the backend has stored its outcome.
 *
 * Invariants:
 * - I1 The handler runs at most once, and begins only while the claim is certain to be held.
 * - I2 An attempt has one outcome. After a timeout it is a failure, unless work that must finish returns.
 * - I3 That failure waits for the handler, up to `overrunMs`. So the handler keeps its claim, and
 *   overlaps with no retry, no compensation and no later work of its key.
 * - I4 A handler that has seen its signal abort has not succeeded, even if it returns.
 * - I5 Nothing that a handler or `onError` throws reaches the worker.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { type Cancel, REAL_IO_REMEDY } from "../../../base/ports/clock.ts";
import { plural } from "../../../base/plural.ts";
import type { DiagnosticEvents } from "../../../contract/diagnostics.ts";
import type { CommitmentLayer, Frame } from "../../../contract/layer.ts";
import { type Failure, LOST_ERROR } from "./attempt-history.ts";
import type { Claim } from "../holds/claim.ts";
import { runAlone } from "../holds/enclosing.ts";
import { HandlerSignal } from "../holds/handler-signal.ts";
import { subjectOf, traceProcess } from "../object/diagnostics.ts";
import { errorText } from "../values/error-text.ts";
import { warn } from "../object/warn.ts";
import type { PrimitiveObject } from "../object/object.ts";
import { failureOf, isAbortBy, type Outcome, UNSTARTED, unstorableResult } from "./outcome.ts";
import { snoozeOf } from "./snooze.ts";
import type { Prepared, StoredFailure, Task, WorkSource } from "./work-source.ts";

/** Receives the error of a failed attempt. `isFinal` is true if the work has failed for good. */
export type ErrorListener<J> = (
  error: unknown,
  work: J,
  details: { readonly isFinal: boolean },
) => unknown;

/** What all attempts of a worker share. */
export interface AttemptContext<T extends Task, J, D> {
  readonly on: PrimitiveObject;
  readonly source: Pick<WorkSource<T, J, D>, "prepare">;
  readonly handler: (work: J) => unknown;
  readonly onError: ErrorListener<J> | undefined;
  /** Set if the backend confirms final failures. `onError` gets them only after that. */
  readonly storesFailures?: boolean | undefined;
  readonly onEnd: (attempt: Attempt<T, J, D>) => void;
  /** The handler goes on after its timeout. It keeps its claim, but other work may use its slot. */
  readonly onOverrun: (attempt: Attempt<T, J, D>) => void;
  readonly onProgress?: (attempt: Attempt<T, J, D>) => void;
}

/** An outbox retries without limit, and a message should not show that number. */
const ATTEMPTS_SHOWN_MAX = 1_000_000;

/** The longest wait is that of `fetch` for a response. */
const OVERRUN = { timeouts: 10, minMs: 5_000, maxMs: 300_000 };

/** Returns how long an attempt waits for a handler that goes on after its timeout. It may hang for good. */
export function overrunMs(timeoutMs: number): number {
  return Math.min(OVERRUN.maxMs, Math.max(OVERRUN.minMs, OVERRUN.timeouts * timeoutMs));
}

/** Returns the fields of a log line about a task. */
export function logFieldsOf(task: Task, isFinal?: boolean): object {
  const { id, step, fields, attempt, lastAttempt } = task;
  const maxAttempts = lastAttempt > ATTEMPTS_SHOWN_MAX ? undefined : lastAttempt;
  return { id, step, ...fields, attempt, maxAttempts, isFinal };
}

export class Attempt<T extends Task, J, D> {
  task: T;
  outcome: Outcome<D> | undefined;
  /** The latest progress, until the backend has stored it. */
  progress: object | undefined;
  /** False once the backend has ended the claim. The outcome may still count. */
  isHeld = true;
  /** When the worker received the task, by the monotonic clock. */
  readonly claimedAt: number;
  readonly #context: AttemptContext<T, J, D>;
  readonly #signal: HandlerSignal;
  #claim: Pick<Claim, "isHeld"> | undefined;
  #prepared: Prepared<J, D> | undefined;
  /** The error of a last attempt, until the backend has answered its report. */
  #untold: { readonly thrown: unknown } | undefined;
  #isReclaimed = false;
  /** True if an operator has retried the work since this attempt began. Its error then does not count. */
  #isOutdated = false;
  #isMuted = false;
  #hasReturned = false;
  #cancelTimeout: Cancel | undefined;
  /** Set from the timeout on. */
  #timeoutError: QuorateError | undefined;
  /** Set while the handler runs, until the attempt ends. */
  #frame: Frame | undefined;
  #untrack: (() => void) | undefined;
  /** When the handler began, by the monotonic clock. Set only if the channel has subscribers. */
  #beganAt: number | undefined;

  constructor(context: AttemptContext<T, J, D>, task: T, claimedAt = 0) {
    [this.#context, this.task, this.claimedAt] = [context, task, claimedAt];
    this.#signal = new HandlerSignal(context.on.layer, () => this.#claim?.isHeld());
  }

  get hasStarted(): boolean {
    return this.#claim !== undefined;
  }

  /** True until the attempt has ended or timed out. */
  get needsSlot(): boolean {
    return this.outcome === undefined && this.#timeoutError === undefined;
  }

  /** The handler's argument, once `prepare` has built it. */
  get argument(): J | undefined {
    return this.#prepared?.argument;
  }

  /** The reason of the handler's signal, if it has aborted. */
  get reason(): QuorateError | undefined {
    return this.#signal.reason;
  }

  /** The same, if the handler has noticed it. */
  get seenReason(): QuorateError | undefined {
    return this.#signal.seenReason;
  }

  /** Runs the handler. Never rejects. */
  async run(claim: Pick<Claim, "isHeld">): Promise<void> {
    await this.prepare(claim);
    if (this.confirmStart()) await this.call(this.#context.handler);
  }

  /** The first part of `run`. Starts the timeout, and builds the handler's argument. */
  async prepare(claim: Pick<Claim, "isHeld">): Promise<void> {
    this.#claim = claim;
    if (this.outcome === undefined) this.#untrack = this.#context.on.layer.trackHandler();
    this.#setTimeout();
    this.#logLostClaims();
    const prepared = await this.#prepare();
    if (!this.confirmStart()) return;
    if ("problem" in prepared) this.#refuse(prepared.problem);
    else this.#prepared = prepared;
  }

  /** Reports whether the handler may begin now. If not, the attempt has ended. */
  confirmStart(): boolean {
    if (this.#claim?.isHeld() !== true || this.#signal.reason !== undefined) this.end(UNSTARTED);
    return this.outcome === undefined;
  }

  /** The last part of `run`. It must follow `confirmStart` at once. */
  async call(handler: (work: J) => unknown): Promise<void> {
    const prepared = this.#prepared as Prepared<J, D>;
    try {
      const result = await this.#callHandler(handler, prepared.argument);
      // Work that is retried without end would repeat its effect for ever, if it is always late.
      if (this.task.mustFinish === true && this.seenReason === undefined)
        this.#timeoutError = undefined;
      const seen = this.#timeoutError ?? this.seenReason;
      const isKept = seen?.code === "CANCELLED" && prepared.keepsResultIfCancelled === true;
      if (seen !== undefined && !isKept) throw seen;
      this.#hasReturned = true;
      const data = await prepared.dataOf?.(result);
      this.#cancelTimeout?.();
      if (data !== undefined) await prepared.beforeReport?.();
      this.end({ is: "done", data });
    } catch (thrown) {
      if (this.outcome !== undefined) return;
      if (this.#timeoutError !== undefined) return this.fail(this.#timeoutError);
      const snooze = snoozeOf(thrown);
      if (snooze !== undefined) return this.end({ is: "snoozed", snooze });
      const interruption = this.#hasReturned ? undefined : this.#interruptionOf(thrown);
      if (interruption === undefined) this.fail(thrown);
      else this.end({ is: interruption });
    }
  }

  abort(reason: QuorateError): void {
    if (this.outcome !== undefined) return;
    this.#signal.abort(reason);
    // A worker that has ended renews no claim.
    if (reason.code === "SHUTDOWN" && this.#timeoutError !== undefined)
      this.fail(this.#timeoutError);
  }

  /** Reports whether this work's cancellation or timeout caused the error of `other` in its batch. */
  hasInterrupted(other: Task, thrown: unknown): boolean {
    const [{ reason }, { timeoutMs = Infinity }] = [this.#signal, this.task];
    // Work with the same timeout has used up its own time, although its timer may not have fired yet.
    const isEarlyTimeout = reason?.code === "TIMEOUT" && timeoutMs < (other.timeoutMs ?? Infinity);
    if (reason === undefined || !(isEarlyTimeout || reason.code === "CANCELLED")) return false;
    return isCausedBy(reason, thrown);
  }

  /** Reports whether `task` shows that this failure or snooze has counted, although no reply has said so. */
  isRetriedBy({ attempt, lost = 0, snoozes, resets }: T): boolean {
    const isReset = resets !== this.task.resets;
    if (this.outcome?.is === "snoozed") return isReset || snoozes !== this.task.snoozes;
    const before = this.task.attempt - (this.task.lost ?? 0);
    return this.outcome?.is === "failed" && (attempt - lost > before || isReset);
  }

  /** Continues under a new claim on the same work, so that the work does not run twice. */
  reclaim(task: T): void {
    this.#isOutdated ||= this.hasStarted && task.resets !== this.task.resets;
    [this.task, this.isHeld, this.#isReclaimed] = [task, true, true];
    if (this.outcome?.is === "lost") this.outcome = { is: "release" };
    this.#prepared?.onReclaim?.(task);
  }

  /** Sets the outcome, unless there is one. */
  end(outcome: Outcome<D>): void {
    if (this.outcome !== undefined) return;
    this.outcome = outcome;
    this.#cancelTimeout?.();
    this.#untrack?.();
    if (this.#frame !== undefined) this.#frame.hasEnded = true;
    if (this.#beganAt !== undefined) this.#publish(outcome, this.#beganAt);
    this.#context.onEnd(this);
  }

  /** Ends the attempt with an error, or replaces its outcome. Passes the error on to the user. */
  fail(thrown: unknown): void {
    if (this.#isOutdated && this.outcome === undefined) {
      this.end({ is: "release" });
      return void this.#tell(thrown, false);
    }
    const failure = failureOf(thrown);
    if (this.outcome === undefined) this.end(failure);
    else this.outcome = failure;
    const isFinal = this.#isFinal(failure);
    if (isFinal && this.#context.storesFailures === true) this.#untold = { thrown };
    else void this.#tell(thrown, isFinal);
  }

  /** Drops refused progress and all later progress, because each update repeats the whole log. */
  muteProgress(error: QuorateError): void {
    [this.progress, this.#isMuted] = [undefined, true];
    this.#log(`${this.task.label} stores no more progress or log lines in this attempt`, error);
  }

  /** Tells the user that the backend has failed the work for good. Never rejects. */
  async tellFinal({ error, hasPayload }: StoredFailure<T>): Promise<void> {
    const untold = this.#untold;
    this.#untold = undefined;
    if (untold !== undefined) return await this.#tell(untold.thrown, true);
    if (!this.hasStarted && hasPayload) {
      const prepared = await this.#prepare();
      if (!("problem" in prepared)) this.#prepared = prepared;
    }
    // The stack of this call says nothing about the failure.
    await this.#tell(Object.assign(new Error(error), { stack: "" }), true, this.task.label);
  }

  /** Reports a last attempt's error as not final, because the backend has not confirmed it. */
  tellUnconfirmed(): void {
    if (this.#untold !== undefined) void this.#tell(this.#untold.thrown, false);
    this.#untold = undefined;
  }

  async #tell(thrown: unknown, isFinal: boolean, what = this.#title): Promise<void> {
    const [{ on, onError }, { argument }] = [this.#context, this];
    const logger = on.layer.logger ?? (isFinal ? on.layer.standardError : undefined);
    if (onError === undefined || argument === undefined) {
      const isRetried = this.task.mustFinish === true && failureOf(thrown).final !== true;
      const end =
        isRetried && this.hasStarted ? ", needs attention and is retried" : ", failed for good";
      return this.#log(what + (isFinal ? end : ""), thrown, logger, isFinal);
    }
    try {
      await onError(thrown, argument, { isFinal });
    } catch (error) {
      this.#log("onError threw", error);
    }
  }

  #log(what: string, thrown: unknown, logger?: CommitmentLayer["logger"], isFinal?: boolean): void {
    warn(this.#context.on, what, thrown, logger, logFieldsOf(this.task, isFinal));
  }

  get #title(): string {
    const { label, attempt, lastAttempt } = this.task;
    const of = lastAttempt > ATTEMPTS_SHOWN_MAX ? "" : ` of ${lastAttempt}`;
    return `${label}, attempt ${attempt}${of}`;
  }

  #prepare(): Promise<Prepared<J, D> | { readonly problem: string }> {
    const onProgress = (progress: object): void => {
      if (this.#isMuted) return;
      this.progress = progress;
      this.#context.onProgress?.(this);
    };
    return this.#context.source
      .prepare(this.task, () => this.#signal.get(), onProgress)
      .catch((error: unknown) => ({ problem: `the worker's schema threw: ${errorText(error)}` }));
  }

  #isFinal({ final }: Failure): boolean {
    const { attempt, lastAttempt, isBatch } = this.task;
    return isBatch !== true && (final === true || attempt >= lastAttempt);
  }

  #callHandler(handler: (work: J) => unknown, argument: J): unknown {
    const { on } = this.#context;
    const { channels, clock } = on.layer;
    if (channels?.attempt.hasSubscribers === true) this.#beganAt = clock.monotonicMs();
    // A lock of the handler aborts with it, and the handler may watch only that.
    const onAbortSeen = (): void => this.#signal.markSeen();
    this.#frame = { isHandler: true, onAbortSeen, hasEnded: false };
    return runAlone(on.layer, this.#frame, () =>
      traceProcess(on, this.task, () => handler(argument)),
    );
  }

  #publish(ended: Outcome<D>, beganAt: number): void {
    const [{ on }, { attempt, addedAt, snoozes }] = [this.#context, this.task];
    const { channels, clock } = on.layer;
    const durationMs = clock.monotonicMs() - beganAt;
    const isFirst = attempt === 1 && snoozes === undefined && addedAt !== undefined;
    const waitedMs = isFirst ? Math.max(0, clock.wallMs() - durationMs - addedAt) : undefined;
    let outcome: DiagnosticEvents["attempt"]["outcome"] = "released";
    if (ended.is === "failed") outcome = this.#isFinal(ended) ? "failed" : "retry";
    else if (ended.is !== "release" && ended.is !== "refused") outcome = ended.is;
    channels?.attempt.publish({ ...subjectOf(on), outcome, durationMs, waitedMs });
  }

  /** A process cannot log its own crash, so the next worker logs the lost claims. */
  #logLostClaims(): void {
    const [{ on }, { label, lost = 0, isLastClaim }] = [this.#context, this.task];
    if (lost === 0) return;
    const what = `${label} runs again after ${plural(lost, "lost claim")}`;
    const last = isLastClaim ? ". It fails for good if this process stops too" : "";
    const logger = on.layer.logger ?? (isLastClaim ? on.layer.standardError : undefined);
    this.#log(what, LOST_ERROR + last, logger);
  }

  #refuse(problem: string): void {
    const error = errorText(problem);
    this.#log(`${this.task.label} waits for another worker`, error);
    this.end({ is: "refused", error });
  }

  /** Returns the outcome of a handler that threw because the worker interrupted it. */
  #interruptionOf(thrown: unknown): "release" | "lost" | undefined {
    const { reason } = this.#signal;
    if (reason === undefined) return undefined;
    if (reason.code === "SHUTDOWN" && isOwnRejection(reason, thrown)) return undefined;
    // A shutdown also closes the handler's resources, so it may have caused any other error.
    if (reason.code !== "LOST") return "release";
    if (!isCausedBy(reason, thrown)) return undefined;
    return this.#isReclaimed ? "release" : "lost";
  }

  #setTimeout(): void {
    const { on } = this.#context;
    const { label, timeoutMs } = this.task;
    if (timeoutMs === undefined) return;
    this.#cancelTimeout = on.layer.clock.after(timeoutMs, () => {
      if (this.#hasReturned) return this.#limitValidation(timeoutMs);
      const what = `took longer than ${timeoutMs} ms`;
      const hint = on.layer.clock.rest === undefined ? "" : ` ${REAL_IO_REMEDY}`;
      const remedy = `Raise timeoutMs, or do less in one attempt.${hint}`;
      const error = fail("TIMEOUT", { object: `${label} of ${on.object}`, what, remedy });
      // The stack of a timer says nothing about the handler.
      error.stack = "";
      this.abort(error);
      if (this.#frame === undefined || this.#signal.reason?.code === "SHUTDOWN")
        return this.fail(error);
      this.#timeoutError = error;
      this.#cancelTimeout = on.layer.clock.after(overrunMs(timeoutMs), () => this.fail(error));
      this.#context.onOverrun(this);
    });
  }

  /** Gives result validation its own timeout. That failure is final: the handler has succeeded. */
  #limitValidation(timeoutMs: number): void {
    this.#cancelTimeout = this.#context.on.layer.clock.after(timeoutMs, () =>
      this.fail(unstorableResult(`a schema took longer than ${timeoutMs} ms`)),
    );
  }
}

/** Reports whether `thrown` is a final `JobError` that the abort has not caused. */
function isOwnRejection(reason: QuorateError, thrown: unknown): boolean {
  if (failureOf(thrown).final !== true) return false;
  return !isAbortBy(reason, thrown) && !isAbortBy(reason, (thrown as Error).cause);
}

/**
 * Reports whether the abort caused `thrown`. Libraries such as axios throw their own abort errors,
 * so this also checks the error's text, except for a final `JobError`.
 */
function isCausedBy(reason: QuorateError, thrown: unknown): boolean {
  const { error = "", final } = failureOf(thrown);
  return isAbortBy(reason, thrown) || (final !== true && /abort|cancel/i.test(error));
}
