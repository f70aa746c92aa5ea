/**
 * The state machine of one run. Each method records an event, and `advance` then starts whatever
 * follows from it.
 *
 * Invariants:
 * - I1 A step starts only when all steps of earlier stages are done or skipped.
 * - I2 The transaction that gives a step to a worker also records that it needs compensation.
 * - I3 Compensation starts when no step is running. It goes in reverse order, one step at a time.
 * - I4 Once the pivot may have happened, only an operator can make the run compensate.
 * - I5 An open run has a job, waits for a deadline, a signal or a lock, or needs attention.
 *
 * Source: Garcia-Molina and Salem, Sagas (SIGMOD 1987); Richardson, Microservices Patterns (2018),
 * §4.3, for the pivot and semantic locks.
 */
import type { End } from "../../assignment/queue/jobs.ts";
import type { Tries } from "../../assignment/queue/layout.ts";
import {
  actionOf,
  HISTORY_MAX,
  isWait,
  jsonBytes,
  preparationSchema,
  shortened,
  sizeProblem,
  stageAt,
  type Lock,
  type PlannedStep,
  type Run,
  type RunState,
  type Step,
} from "./layout.ts";

/** What a run does outside its own record. */
export interface Effects {
  readonly now: number;
  /** Returns the name of the new job. */
  addJob(): string;
  /** Returns the job's attempts, or undefined if a worker has claimed it. Its end is then reported later. */
  cancelJob(name: string, reason: string): Tries | undefined;
  /** Stores the failure of a wait for a worker's listener. */
  reportTimeout(run: Run, step: Step): void;
  setDeadline(atMs: number): void;
  cancelDeadline(atMs: number): void;
  /** Takes the locks, or queues for the first that is held. Returns true if it has all. */
  acquire(locks: readonly Lock[]): boolean;
  release(): void;
}

/** Functions that tests replace to inject bugs. */
export interface SagaRules {
  readonly mayHaveRun: (step: Step) => boolean;
}

export const RULES: SagaRules = {
  // An operator who skips a step with a result has done it by hand.
  mayHaveRun: ({ claims = 0, result }) => claims > 0 || result !== undefined,
};

export class Machine {
  readonly run: Run;
  readonly #effects: Effects;

  constructor(run: Run, effects: Effects) {
    [this.run, this.#effects] = [run, effects];
  }

  /** A skipped pivot counts too, because the steps after it need not have compensations. */
  get isPastPivot(): boolean {
    return this.run.steps.some(isPassedPivot);
  }

  advance(): void {
    const { run } = this;
    if (run.endedAt !== undefined) return;
    run.state = run.cause === undefined ? this.#forward() : this.#backward(run.cause.error);
    for (const step of run.steps) recordTimes(step, Math.floor(this.#effects.now));
    if (run.state !== "done" && run.state !== "compensated") return;
    run.endedAt = this.#effects.now;
    this.#releaseLocks();
  }

  /** Gives the run its steps. Its first job serves the first step. */
  bind(plan: readonly PlannedStep[]): void {
    const job = this.run.firstJob;
    this.run.firstJob = undefined;
    this.run.steps = plan.map((step, at) =>
      at === 0 ? { ...step, state: "running", job } : { ...step, state: "pending" },
    );
  }

  /** Counts a claim on a step's job, or with -1 takes back one that certainly had no effect. */
  countClaim(step: Step, by: 1 | -1): void {
    if (actionOf(step) === "run") step.claims = Math.max(0, (step.claims ?? 0) + by);
  }

  jobEnded(step: Step, tries: Tries, end: End): void {
    const [{ run }, action] = [this, actionOf(step)];
    const error = shortened(tries.error ?? "its job has ended");
    const attempts = (tries.history ?? []).map((each) => ({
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
      step.state = end.is === "done" ? "compensated" : "compensation-failed";
      if (end.is !== "done") step.error = error;
    } else if (end.is === "failed") {
      if (action === "run" && end.isRejected === true) this.#rejected(step, error);
      this.#fail(step, error);
    } else if (end.is === "cancelled") {
      if (action === "run") this.setResult(step, end.result);
      if (run.cause === undefined) this.#fail(step, error);
      else step.state = "cancelled";
    } else if (action === "prepare") this.#prepared(step, end.result);
    else {
      const problem = this.setResult(step, (skip ?? end).result);
      if (problem === undefined) step.state = skip === undefined ? "done" : "skipped";
      else this.#fail(step, `the handler succeeded, but its result cannot be stored: ${problem}`);
    }
  }

  /** Stores a step's result, or returns why it does not fit. */
  setResult(step: Step, result: unknown): string | undefined {
    if (result === undefined) return undefined;
    const problem = this.addData(`the result of ${step.name}`, result);
    if (problem === undefined) step.result = result;
    return problem;
  }

  clearResult(step: Step): void {
    this.run.bytes = Math.max(0, this.run.bytes - jsonBytes(step.result));
    step.result = undefined;
  }

  /** Counts data against the run's limit, or returns why it does not fit. */
  addData(what: string, value: unknown): string | undefined {
    const bytes = jsonBytes(value);
    const problem = sizeProblem(what, bytes, this.run.bytes);
    if (problem === undefined) this.run.bytes += bytes;
    return problem;
  }

  /** Makes the run compensate, unless it does already. */
  turnBack(error: string, step: Step | undefined = this.#current()): void {
    this.run.cause ??= { step: step?.name, error };
  }

  retry(step: Step): void {
    if (step.state === "compensation-failed") return this.#startJob(step, "compensating");
    [step.state, step.error] = ["pending", undefined];
    if (isWait(step) && step.result === undefined) step.isPrepared = undefined;
  }

  /** Only workers have the schemas. So a step with a schema is skipped once one accepts `result`. */
  skip(step: Step, result: unknown): void {
    if (this.run.cause !== undefined) step.state = "compensation-skipped";
    else if (step.hasSchema) {
      this.clearResult(step);
      step.skip = { result };
      this.#startJob(step, "running");
    } else {
      this.setResult(step, result);
      step.state = "skipped";
    }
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
      for (const step of stage) if (step.state === "waiting") this.#checkWait(step);
      const failed = stage.find(({ state }) => state === "failed");
      if (failed !== undefined && !this.isPastPivot) {
        this.turnBack(failed.error ?? "", failed);
        return this.#backward(`step ${failed.name} has failed`);
      }
      for (const step of stage) if (step.state === "pending") this.#startJob(step, "running");
      if (stage.some(({ state }) => state === "running")) return "running";
      if (stage.some(({ state }) => state === "waiting")) return "waiting";
      if (failed !== undefined) return "needs-attention";
    }
    return "done";
  }

  #backward(reason: string): RunState {
    const { run } = this;
    if (run.firstJob !== undefined) this.#effects.cancelJob(run.firstJob, reason);
    run.firstJob = undefined;
    for (const step of run.steps) {
      if (step.state === "waiting") this.#endWait(step, "cancelled");
      const tries = step.state === "running" && this.#effects.cancelJob(step.job ?? "", reason);
      if (tries) this.jobEnded(step, tries, { is: "cancelled" });
    }
    if (run.steps.some(({ state }) => state === "running")) return "compensating";
    const last = run.steps.findLast(
      (step) =>
        (step.kind === undefined || (step.kind === "pivot" && step.hasCompensation)) &&
        RULES.mayHaveRun(step) &&
        step.state !== "compensated" &&
        step.state !== "compensation-skipped",
    );
    if (last === undefined) return "compensated";
    if (last.state === "compensation-failed") return "needs-attention";
    if (last.state !== "compensating") this.#startJob(last, "compensating");
    return "compensating";
  }

  #startJob(step: Step, state: "running" | "compensating"): void {
    [step.state, step.job] = [state, this.#effects.addJob()];
  }

  #fail(step: Step, error: string): void {
    [step.state, step.error] = ["failed", error];
  }

  /**
   * Only the code of a pivot promises that a rejected attempt had no effect. If a worker has run the
   * run's pivot as a plain step, its claim stays, so that the step is compensated.
   */
  #rejected(step: Step, error: string): void {
    if (step.isFinal) return this.countClaim(step, -1);
    const isBlocked = this.run.steps.some((each) => each !== step && isPassedPivot(each));
    if (step.kind === "pivot" && step.claims === 1 && !isBlocked) this.turnBack(error, step);
  }

  #prepared(step: Step, given: unknown): void {
    const preparation = preparationSchema.read(given);
    if (preparation === undefined) return this.#fail(step, "its worker sent invalid arguments");
    const { isSkipped, atMs, delayMs, isOptional, locks = [] } = preparation;
    step.isPrepared = true;
    step.state = isSkipped === true ? "skipped" : isWait(step) ? "waiting" : "pending";
    if (step.state !== "waiting") return;
    // All runs take their locks in one order, so they cannot deadlock.
    if (step.kind === "lock")
      this.run.locks = [...new Set(locks)].toSorted().map((name) => ({ name }));
    const until = atMs ?? (delayMs === undefined ? undefined : this.#effects.now + delayMs);
    if (until === undefined) return;
    [step.until, step.isOptional] = [Math.ceil(until), isOptional];
    this.#effects.setDeadline(Math.ceil(until));
  }

  #checkWait(step: Step): void {
    const { run } = this;
    const signal = step.kind === "signal" && run.signals?.find(({ name }) => name === step.name);
    if (signal) {
      [step.result, run.signals] = [signal.value, run.signals?.filter((each) => each !== signal)];
      // A worker checks a signal before the next step. The last step needs a job of its own for that.
      return this.#endWait(step, step.hasSchema && step === run.steps.at(-1) ? "pending" : "done");
    }
    if (step.kind === "lock" && this.#effects.acquire(run.locks ?? []))
      return this.#endWait(step, "done");
    if (step.until === undefined || step.until > this.#effects.now) return;
    if (step.kind === "sleep") return this.#endWait(step, "done");
    if (step.isOptional === true) return this.#endWait(step, "skipped");
    this.#endWait(step, "failed");
    step.error = `timed out while waiting for the ${step.kind} ${step.name}`;
    this.#effects.reportTimeout(run, step);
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

function isPassedPivot(step: Step): boolean {
  const isPivot = step.kind === "pivot" || step.isFinal === true;
  return isPivot && (step.state === "skipped" || RULES.mayHaveRun(step));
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
