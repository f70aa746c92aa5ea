/**
 * The state machine of one run. Each method records an event, and `advance` then starts whatever
 * follows from it.
 *
 * Invariants:
 * - I1 A step starts only when all steps of earlier stages are done or skipped.
 * - I2 The transaction that gives a step to a worker also records that it needs compensation.
 * - I3 Compensation starts when no step is running. It goes in reverse order, one step at a time.
 * - I4 Once the pivot may have happened, only an operator can make the run compensate.
 * - I5 An open run has a job, waits for a deadline, a signal, a lock or its items, or needs attention.
 * - I6 A step that needs attention can keep its job, which retries. An operator's decision ends that
 *   job first, or waits for its attempt.
 *
 * Source: Garcia-Molina and Salem, Sagas (SIGMOD 1987); Richardson, Microservices Patterns (2018),
 * §4.3, for the pivot and semantic locks.
 */
import type { End } from "../../assignment/queue/jobs.ts";
import { partText, type Tries } from "../../assignment/queue/layout.ts";
import { definitionId } from "../../kit/records/stored-policy.ts";
import type { FanOut } from "./fan-out.ts";
import {
  actionOf,
  followsItems,
  isFanOut,
  isRetrying,
  type List,
  progressSchema,
  roundSchema,
  stuckSteps,
  type StepState,
  HISTORY_MAX,
  isWait,
  jsonBytes,
  preparationSchema,
  shortened,
  sizeProblem,
  stageAt,
  type Lock,
  type NewJob,
  type PlannedStep,
  type Run,
  type RunCause,
  type RunState,
  type Step,
} from "./layout.ts";

/** What a run does outside its own record. */
export interface Effects {
  readonly now: number;
  /** Returns the name of the new job. */
  addJob(round: number): string;
  /**
   * Cancels a job, and returns its attempts. Returns undefined if a worker has claimed the job.
   * That worker reports its end later.
   */
  cancelJob(name: string, reason: string): Tries | undefined;
  isRunning(name: string): boolean;
  /** Stores a timeout for a worker's listener. */
  reportTimeout(step: Step, error: string): void;
  setDeadline(atMs: number): void;
  cancelDeadline(atMs: number): void;
  /** Takes the locks, or queues for the first that is held. Returns true if it has all. */
  acquire(locks: readonly Lock[]): boolean;
  release(): void;
  startFanOut(step: Step, list: List): void;
  /** Returns undefined if it is unreadable. */
  fanOut(step: Step): FanOut | undefined;
  /** Adds the job of a `job` step to its queue. Returns it, and the step's own job, which waits for it. */
  handOver(step: Step, job: NewJob): Pick<Step, "job" | "handed"> | { readonly problem: string };
  /** Cancels the job that a step has handed over. Returns undefined until that job has ended. */
  stopHanded(step: Step, reason: string): { readonly result?: unknown } | undefined;
}

export type FanOutStatus = Exclude<StepState, "pending" | "skipped" | "cancelled">;

/**
 * A run and its descendants take their locks in no fixed order, so two such families can deadlock.
 * This default timeout ends the deadlock.
 */
const NESTED_LOCK_MS = 60_000;

/** Functions that tests replace to inject bugs. */
export interface SagaRules {
  readonly mayHaveRun: (
    work: Pick<Step, "kind" | "claims" | "rounds" | "result" | "isDoneByHand"> & { state: string },
  ) => boolean;
}

export const RULES: SagaRules = {
  // An operator who skips a step with a result has done it by hand.
  mayHaveRun: ({ claims = 0, rounds = 0, result, isDoneByHand }) =>
    claims + rounds > 0 || result !== undefined || isDoneByHand === true,
};

export class Machine {
  readonly run: Run;
  readonly #effects: Effects;

  constructor(run: Run, effects: Effects) {
    [this.run, this.#effects] = [run, effects];
  }

  advance(): void {
    const { run } = this;
    if (run.endedAt !== undefined) return;
    this.checkTimeLimit();
    run.state = run.cause === undefined ? this.#forward() : this.#backward(run.cause.error);
    for (const step of run.steps) recordTimes(step, Math.floor(this.#effects.now));
    if (run.state !== "done" && run.state !== "compensated") return;
    run.endedAt = this.#effects.now;
    run.formerLocks = run.parent && run.state === "done" ? run.locks : undefined;
    this.#releaseLocks();
  }

  checkTimeLimit(): void {
    const { run } = this;
    if (run.dueAt === undefined || run.dueAt > this.#effects.now || run.cause) return;
    const step = this.#current();
    if (isPastPivot(run)) run.isOverdue = true;
    else if (step !== undefined || run.firstJob !== undefined) {
      const error = `the run took longer than ${Math.floor(run.dueAt - run.startedAt)} ms`;
      this.#effects.reportTimeout(step ?? { name: "start", state: "pending" }, error);
      this.turnBack("timeout", error);
    }
  }

  /** Gives the run its steps. Its first job serves the first step. */
  bind(plan: readonly PlannedStep[]): void {
    const job = this.run.firstJob;
    this.run.firstJob = undefined;
    const kept = plan.flatMap(({ limits: _limits, ...step }, at) => {
      const isFirst = plan.slice(stageAt(plan, at)[0], at).every(({ isRetired }) => isRetired);
      return step.isRetired ? [] : isFirst ? { ...step, isParallel: undefined } : step;
    });
    this.run.steps = kept.map((step, at) =>
      at === 0 ? { ...step, state: "running", job } : { ...step, state: "pending" },
    );
  }

  /** Adds `by` to the step's claims. Pass -1 for a claim that certainly had no effect. */
  countClaim(step: Step, by: 1 | -1): void {
    if (actionOf(step) === "run") step.claims = Math.max(0, (step.claims ?? 0) + by);
  }

  /** Makes a step need attention, although its job goes on. */
  markStuck(step: Step, error: string): void {
    step.state = actionOf(step) === "compensate" ? "compensation-failed" : "failed";
    step.error = shortened(error);
  }

  jobEnded(step: Step, tries: Tries, end: End): void {
    reopen(step);
    const [{ run }, action] = [this, actionOf(step)];
    const error = shortened(tries.error ?? "its job has ended");
    const isRound = step.kind === "repeat" && action === "run";
    const round = isRound ? roundSchema.read(end.result) : undefined;
    const noted = (tries.history ?? []).filter((each) => !isRound || each.error !== undefined);
    const attempts = noted.map((each) => ({
      ...each,
      by: shortened(each.by),
      error: each.error && shortened(each.error),
      stack: each.stack && shortened(each.stack),
      step: step.name,
      action,
    }));
    const all = [...(run.history ?? []), ...attempts];
    // The first attempts often show the real cause, so a long history loses its middle.
    run.history = all.toSpliced(HISTORY_MAX / 2, Math.max(0, all.length - HISTORY_MAX));
    const { skip } = step;
    [step.job, step.skip] = [undefined, undefined];
    if (action === "compensate") {
      const unfinished = skip === undefined ? "compensation-failed" : "compensation-skipped";
      step.state = end.is === "done" ? "compensated" : unfinished;
      if (end.is !== "done") step.error = error;
    } else if (end.is === "failed") {
      if (action === "run" && end.isRejected === true) this.#rejected(step, error);
      this.#fail(step, error);
    } else if (end.is === "cancelled" && !(step.stop && round)) {
      if (action === "run") this.setResult(step, (round ?? end).result);
      if (run.cause === undefined && step.stop === undefined) this.#fail(step, error);
      else step.state = "cancelled";
    } else if (action === "prepare") this.#prepared(step, end.result);
    else {
      const { result } = skip ?? round ?? end;
      if (isRound && result === undefined) this.clearResult(step);
      const problem = this.setResult(step, result);
      if (problem !== undefined)
        this.#fail(step, `the handler succeeded, but its result cannot be stored: ${problem}`);
      else if (isRound) this.#endRound(step, round?.delayMs);
      else step.state = skip === undefined ? "done" : "skipped";
    }
    const isSkipCheck = action === "skip" || Boolean(step.items?.counts["skipped"]);
    step.hasFailedSkip = (isSkipCheck && step.state === "failed") || undefined;
  }

  /** Stores or replaces a step's result, or returns why it does not fit. */
  setResult(step: Step, result: unknown): string | undefined {
    if (result === undefined) return undefined;
    const problem = this.addData(`the result of ${step.name}`, result, step.result);
    if (problem === undefined) step.result = result;
    return problem;
  }

  clearResult(step: Step): void {
    this.run.bytes = Math.max(0, this.run.bytes - jsonBytes(step.result));
    step.result = undefined;
  }

  /** Counts data against the run's limit, or returns why it does not fit. */
  addData(what: string, value: unknown, replaced: unknown): string | undefined {
    const [bytes, used] = [jsonBytes(value), Math.max(0, this.run.bytes - jsonBytes(replaced))];
    const problem = sizeProblem(what, bytes, used);
    if (problem === undefined) this.run.bytes = used + bytes;
    return problem;
  }

  /** Makes the run compensate, unless it does already. A child that is done opens again. */
  turnBack(
    reason: RunCause["reason"],
    error: string,
    step: Step | undefined = this.#current(),
  ): void {
    if (this.run.cause !== undefined) return;
    this.run.reason = reason;
    this.run.cause = { step: step?.name, error };
    this.run.endedAt = undefined;
    this.run.steps.forEach(reopen);
  }

  /** Applies the decision that an operator has made for the run's parent. */
  resolve(action: "retry" | "skip"): void {
    if (this.run.state === "needs-attention")
      for (const step of stuckSteps(this.run)) this[action](step, undefined);
  }

  /** Returns the fan-out that decides the state of a step, unless it is damaged. */
  fanOutOf(step: Step): FanOut | undefined {
    return followsItems(step, this.run) ? this.#effects.fanOut(step) : undefined;
  }

  retry(step: Step): void {
    if (followsItems(step, this.run)) return this.fanOutOf(step)?.retry();
    if (!this.#endRetries(step)) return;
    if (step.state === "compensation-failed" && step.kind !== "lock")
      return this.#startJob(step, "compensating");
    [step.state, step.error] = ["pending", undefined];
    if ((isWait(step) && step.result === undefined) || step.kind === "job")
      step.isPrepared = undefined;
  }

  /** Skips a step. If it has a schema, a worker checks `result` first: only workers have schemas. */
  skip(step: Step, result: unknown): void {
    step.stop = undefined;
    const fanOut = this.fanOutOf(step);
    if (fanOut !== undefined) return fanOut.skip("failed");
    if (!this.#endRetries(step)) {
      if (this.run.cause === undefined) step.stop = { result };
      else step.skip = {};
      return;
    }
    if (step.items !== undefined) step.hasAllItems = true;
    if (this.run.cause !== undefined) step.state = "compensation-skipped";
    else if (step.hasSchema) {
      if (result !== undefined || isPivot(step)) step.isDoneByHand = true;
      step.skip = { result: step.kind === "repeat" ? (result ?? step.result) : result };
      // If the result is refused, a retry of a round still needs the previous one.
      if (step.kind !== "repeat") this.clearResult(step);
      this.#startJob(step, "running");
    } else {
      this.setResult(step, result);
      step.state = "skipped";
    }
  }

  /** Takes its job from a step that `isRetrying`. If an attempt is running, reopens the step and returns false. */
  #endRetries(step: Step): boolean {
    if (step.job === undefined || !isRetrying(step)) return true;
    const tries = this.#effects.isRunning(step.job)
      ? undefined
      : this.#effects.cancelJob(step.job, "");
    if (tries === undefined) reopen(step);
    else this.jobEnded(step, tries, { is: "failed" });
    return tries !== undefined;
  }

  #current(): Step | undefined {
    return this.run.steps.find(({ state }) => state !== "done" && state !== "skipped");
  }

  #forward(): RunState {
    const { steps, firstJob } = this.run;
    if (firstJob !== undefined) return "running";
    for (let [from, to] = [0, 0]; from < steps.length; from = to) {
      [, to] = stageAt(steps, from);
      const stage = steps.slice(from, to);
      for (const step of stage)
        if (followsItems(step, this.run)) this.#followItems(step);
        else if (step.stop !== undefined) this.#stop(step, step.stop.result);
        else if (step.state === "waiting") this.#checkWait(step);
      if (this.run.cause !== undefined) return this.#backward(this.run.cause.error);
      const failed = stage.find(({ state, hasFailedSkip }) => state === "failed" && !hasFailedSkip);
      if (failed !== undefined && !isPastPivot(this.run) && !followsItems(failed, this.run)) {
        const hasTimedOut =
          isWait(failed) && failed.isPrepared === true && failed.error === timeoutText(failed);
        this.turnBack(hasTimedOut ? "timeout" : "failed", failed.error ?? "", failed);
        return this.#backward(`step ${failed.name} has failed`);
      }
      for (const step of stage) if (step.state === "pending") this.#startJob(step, "running");
      if (stage.some(({ state }) => state === "running")) return "running";
      if (stage.some(({ state }) => state === "waiting")) return "waiting";
      if (stage.some(({ state }) => state === "failed")) return "needs-attention";
    }
    return "done";
  }

  #backward(reason: string): RunState {
    const { run } = this;
    if (run.firstJob !== undefined) this.#effects.cancelJob(run.firstJob, reason);
    run.firstJob = undefined;
    for (const step of run.steps) {
      if (step.state === "waiting" || (step.state === "running" && step.items && !step.job))
        this.#endWait(step, "cancelled");
      // The check of an operator's result goes on, because the compensation needs that result.
      const isAborted =
        step.state === "running" && step.skip === undefined && this.#stopHanded(step, reason);
      const tries = isAborted && this.#effects.cancelJob(step.job ?? "", reason);
      if (tries) this.jobEnded(step, tries, { is: "cancelled" });
    }
    if (run.steps.some(({ state }) => state === "running")) return "compensating";
    const lock = run.formerLocks && run.steps.find(({ kind }) => kind === "lock");
    if (lock !== undefined && !this.#lockAgain(lock))
      return lock.state === "compensating" ? "compensating" : "needs-attention";
    for (const step of run.steps.filter(needsCompensation).toReversed()) {
      if (step.items !== undefined) {
        this.fanOutOf(step)?.undo(reason, run);
        this.#followItems(step);
      } else if (!step.state.startsWith("compensat")) this.#startJob(step, "compensating");
      if (step.state === "compensation-failed") return "needs-attention";
      if (step.state === "compensating") return "compensating";
    }
    return "compensated";
  }

  /** Returns false while the job that the step has handed over may still run. */
  #stopHanded(step: Step, reason: string): boolean {
    if (step.handed === undefined || actionOf(step) !== "run") return true;
    const ended = this.#effects.stopHanded(step, reason);
    this.setResult(step, ended?.result);
    return ended !== undefined;
  }

  /** Applies `stop`, once no worker has the job of the step. */
  #stop(step: Step, result: unknown): void {
    const tries = step.job && this.#effects.cancelJob(step.job, "skipped by an operator");
    if (tries) this.jobEnded(step, tries, { is: "cancelled" });
    if (step.job !== undefined) return;
    this.#endWait(step, "pending");
    this.skip(step, result);
  }

  #followItems(step: Step): void {
    const [{ run }, fanOut] = [this, this.#effects.fanOut(step)];
    const status = fanOut?.status;
    if (fanOut === undefined || status === undefined) {
      step.state = run.cause === undefined ? "failed" : "compensation-failed";
      step.error = "a record of its items is missing or unreadable";
      return;
    }
    const { cause, reason = "failed" } = fanOut.record;
    if (cause !== undefined) this.turnBack(reason, cause, step);
    // The run has the full cause now. A short marker in the fan-out saves space in large families.
    if (status === "compensated")
      Object.assign(fanOut.record, { cause: "undone", reason: undefined, causeStep: undefined });
    step.items = progressSchema.read(fanOut.record);
    step.error = status.endsWith("failed") ? fanOut.error : undefined;
    if (status === "done") step.hasAllItems = true;
    // Only a worker can check the results against the step's schema.
    step.state = status === "done" && step.hasSchema ? "pending" : status;
  }

  /** Takes the locks that a child released when it was done. Returns true once it may go on. */
  #lockAgain(step: Step): boolean {
    const [{ run }, held] = [this, this.run.parent?.heldLocks ?? []];
    if (step.state === "compensation-skipped") return true;
    if (step.state === "compensation-failed") return false;
    if (step.state !== "compensating") {
      // An ancestor may have taken this lock since. Its descendants then use a derived name, so
      // that they exclude each other without waiting for the ancestor.
      const nameOf = (name: string): string =>
        held.reduce((own, each) => (own === each ? `shared-${definitionId(own)}` : own), name);
      this.#setLocks(
        step,
        (run.formerLocks ?? []).map(({ name }) => nameOf(name)),
        step.lockMs,
      );
      step.state = "compensating";
    }
    if (this.#acquire(step)) {
      this.#endWait(step, "done");
      run.formerLocks = undefined;
    } else if ((step.until ?? Infinity) <= this.#effects.now)
      this.#timeOut(step, "compensation-failed");
    return run.formerLocks === undefined;
  }

  #setLocks(step: Step, names: readonly string[], timeoutMs: number | undefined): void {
    const { run } = this;
    // All runs take their locks in one order, so they cannot deadlock.
    run.locks = [...new Set(names)].toSorted().map((name) => ({ name }));
    step.lockMs = timeoutMs;
    if (timeoutMs !== undefined) this.#waitUntil(step, this.#effects.now + timeoutMs);
  }

  /** Returns true if the run has all its locks. `NESTED_LOCK_MS` restarts with each new holder. */
  #acquire(step: Step): boolean {
    const { locks = [] } = this.run;
    const before = JSON.stringify(locks);
    if (this.#effects.acquire(locks)) return true;
    const isNested = step.lockMs === undefined && Boolean(this.run.parent?.heldLocks.length);
    if (isNested && JSON.stringify(locks) !== before)
      this.#waitUntil(step, this.#effects.now + NESTED_LOCK_MS);
    return false;
  }

  #waitUntil(step: Step, atMs: number): void {
    if (step.until !== undefined) this.#effects.cancelDeadline(step.until);
    this.#effects.setDeadline((step.until = Math.ceil(atMs)));
  }

  #endRound(step: Step, delayMs: number | undefined): void {
    [step.rounds, step.claims] = [(step.rounds ?? 0) + 1, undefined];
    step.state = delayMs === undefined ? "done" : delayMs > 0 ? "waiting" : "pending";
    // A loop that has ended by itself keeps its own result.
    if (delayMs === undefined) step.stop = undefined;
    if (delayMs) this.#waitUntil(step, this.#effects.now + delayMs);
  }

  #startJob(step: Step, state: "running" | "compensating"): void {
    [step.state, step.job] = [state, this.#effects.addJob(step.rounds ?? 0)];
  }

  #fail(step: Step, error: string): void {
    [step.state, step.error] = ["failed", error];
  }

  /**
   * Handles a `JobError` with `retry: false`. If the worker's code declares the step as the pivot,
   * the attempt had no effect, so the claim is not counted. If that code declares the run's pivot
   * as a plain step, the claim counts, and the step is compensated.
   */
  #rejected(step: Step, error: string): void {
    if (step.isFinal) return this.countClaim(step, -1);
    const isBlocked =
      step.isDoneByHand || this.run.steps.some((each) => each !== step && isPassedPivot(each));
    if (step.kind === "pivot" && step.claims === 1 && !isBlocked)
      this.turnBack("failed", error, step);
  }

  #prepared(step: Step, given: unknown): void {
    const preparation = preparationSchema.read(given);
    if (preparation === undefined) return this.#fail(step, "its worker sent invalid arguments");
    const { isSkipped, atMs, delayMs, isOptional, locks = [], list, newJob } = preparation;
    const held = locks.find((name) => this.run.parent?.heldLocks.includes(name));
    if (held !== undefined)
      return this.#fail(
        step,
        `INVALID: an ancestor of this run holds the lock ${partText(held)}, and waits for it. Take the lock in only one of them.`,
      );
    step.isPrepared = true;
    step.isExcluded = isSkipped || undefined;
    step.state = isSkipped === true ? "skipped" : isWait(step) ? "waiting" : "pending";
    if (step.state === "pending" && step.kind === "job") this.#handOver(step, newJob);
    else if (step.state === "pending" && isFanOut(step)) {
      this.#effects.startFanOut(step, list ?? { values: [], concurrency: 1 });
      this.#followItems(step);
    } else if (step.state !== "waiting") return;
    else if (step.kind === "lock") this.#setLocks(step, locks, delayMs);
    else if ((atMs ?? delayMs) !== undefined) {
      step.isOptional = isOptional;
      this.#waitUntil(step, atMs ?? this.#effects.now + (delayMs ?? 0));
    }
  }

  #handOver(step: Step, job: NewJob | undefined): void {
    if (job === undefined) return this.#fail(step, "its worker sent invalid arguments");
    const added = this.#effects.handOver(step, job);
    if ("problem" in added) {
      step.isPrepared = undefined;
      return this.#fail(step, added.problem);
    }
    Object.assign(step, added);
    step.state = "running";
    this.countClaim(step, 1);
  }

  #checkWait(step: Step): void {
    const { run } = this;
    const signal = step.kind === "signal" && run.signals?.find(({ name }) => name === step.name);
    if (signal) {
      [step.result, run.signals] = [signal.value, run.signals?.filter((each) => each !== signal)];
      // The next step's worker validates the signal. If no step follows, a separate job does it.
      return this.#endWait(step, step.hasSchema && step === run.steps.at(-1) ? "pending" : "done");
    }
    if (step.kind === "lock" && this.#acquire(step)) return this.#endWait(step, "done");
    if (step.until === undefined || step.until > this.#effects.now) return;
    if (step.kind === "sleep") return this.#endWait(step, "done");
    if (step.isOptional === true) return this.#endWait(step, "skipped");
    if (step.kind === "repeat") return this.#endWait(step, "pending");
    this.#timeOut(step, "failed");
  }

  #timeOut(step: Step, state: "failed" | "compensation-failed"): void {
    this.#endWait(step, state);
    step.error = timeoutText(step);
    this.#effects.reportTimeout(step, step.error);
  }

  #endWait(step: Step, state: Step["state"]): void {
    if (step.until !== undefined) this.#effects.cancelDeadline(step.until);
    [step.state, step.until, step.isOptional] = [state, undefined, undefined];
    if (step.kind === "lock" && state !== "done") this.#releaseLocks();
  }

  #releaseLocks(): void {
    if (this.run.locks !== undefined) this.#effects.release();
    this.run.locks = undefined;
  }
}

/** A skipped pivot counts too, because the steps after it need not have compensations. */
export function isPastPivot({ steps }: Run): boolean {
  return steps.some(isPassedPivot);
}

function timeoutText({ kind, name }: Step): string {
  return `timed out while waiting for the ${kind} ${name}`;
}

/** Undoes `markStuck`. */
function reopen(step: Step): void {
  if (!isRetrying(step)) return;
  step.error = undefined;
  if (step.state === "failed") step.endedAt = undefined;
  else step.compensationEndedAt = undefined;
  step.state = step.state === "failed" ? "running" : "compensating";
}

function needsCompensation(step: Step): boolean {
  const { kind, state } = step;
  if (state === "compensated" || state === "compensation-skipped" || isWait(step)) return false;
  if (isFanOut(step)) return step.items !== undefined;
  return (kind !== "pivot" || step.hasCompensation === true) && RULES.mayHaveRun(step);
}

export function isPivot({ kind, isFinal }: Step): boolean {
  return kind === "pivot" || isFinal === true;
}

export function isPassedPivot(step: Step): boolean {
  return isPivot(step) && (step.state === "skipped" || RULES.mayHaveRun(step));
}

/** Notes when a step or its compensation has begun or ended. The times decide nothing. */
function recordTimes(step: Step, now: number): void {
  const { state } = step;
  if (state === "pending") return;
  step.startedAt ??= now;
  step.endedAt = state === "running" || state === "waiting" ? undefined : (step.endedAt ?? now);
  if (state === "compensating")
    [step.compensationStartedAt, step.compensationEndedAt] = [
      step.compensationStartedAt ?? now,
      undefined,
    ];
  else if (step.compensationStartedAt !== undefined) step.compensationEndedAt ??= now;
}
