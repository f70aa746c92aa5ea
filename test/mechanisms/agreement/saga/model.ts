/**
 * A reference model of a saga. It has no jobs, deadlines or tickets. After each event it looks at every
 * run again, until nothing changes.
 */
import type { PlannedStep, Preparation } from "../../../../src/mechanisms/agreement/saga/layout.ts";
import type { RunState, StepAction, StepState } from "../../../../src/sdk/index.ts";

export interface ModelStep extends PlannedStep {
  readonly stage: number;
  state: StepState;
  /** The action that a worker has to do. It is claimed, or can be claimed from `readyAt`. */
  todo?: { action: StepAction; readyAt: number; isClaimed: boolean; lost: number } | undefined;
  mayHaveRun?: boolean;
  /** Whether the step may have run before its latest claim. */
  mayHaveRunEarlier?: boolean;
  result?: unknown;
  until?: number | undefined;
  isOptional?: boolean | undefined;
}

export interface ModelRun {
  readonly id: string;
  readonly steps: readonly ModelStep[];
  readonly signals: Map<string, unknown>;
  state: RunState;
  locks: readonly string[];
  hasBegun?: boolean;
  isTurnedBack?: boolean;
}

export type Ending =
  | { readonly is: "done"; readonly value: unknown }
  | { readonly is: "again"; readonly at: number }
  | { readonly is: "failed" | "rejected" };

export class Model {
  readonly runs = new Map<string, ModelRun>();
  /** The runs that have asked for each lock, in order. The first holds it. */
  readonly queues = new Map<string, readonly string[]>();
  readonly #plan: readonly PlannedStep[];

  constructor(plan: readonly PlannedStep[]) {
    this.#plan = plan;
  }

  start(id: string): string {
    if (this.runs.has(id)) return "exists";
    let stage = 0;
    const steps = this.#plan.map((step): ModelStep => {
      return { ...step, stage: step.isParallel ? stage : ++stage, state: "pending" };
    });
    this.runs.set(id, { id, steps, signals: new Map(), state: "running", locks: [] });
    return "ok";
  }

  signal(run: ModelRun, name: string, value: unknown): string {
    const step = run.steps.find((each) => each.name === name && each.kind === "signal");
    if (run.signals.has(name)) return "exists";
    if (run.isTurnedBack || run.state === "done" || step?.state === "skipped") return "late";
    if (step === undefined && run.hasBegun) return "no-step";
    run.signals.set(name, value);
    return "ok";
  }

  cancel(run: ModelRun): string {
    if (run.isTurnedBack) return "ok";
    if (run.state === "done") return "done";
    if (isPastPivot(run)) return "pivot";
    run.isTurnedBack = true;
    return "ok";
  }

  resolve(run: ModelRun, decision: "retry" | "compensate"): string {
    if (run.state !== "needs-attention") return "not-stuck";
    for (const step of run.steps)
      if (step.state === "compensation-failed") begin(step, "compensate");
      else if (step.state === "failed" && !run.isTurnedBack && decision !== "compensate")
        // The decision of a condition stays, but a wait starts anew.
        begin(step, !isWait(step) && step.mayHaveRun !== undefined ? "run" : "prepare");
    run.isTurnedBack ||= decision === "compensate";
    return "ok";
  }

  skip(run: ModelRun, step: ModelStep | undefined): string {
    if (run.state !== "needs-attention" || step === undefined) return "not-stuck";
    step.state = run.isTurnedBack ? "compensation-skipped" : "skipped";
    return "ok";
  }

  delete(run: ModelRun): string {
    if (!["done", "compensated", "needs-attention"].includes(run.state)) return "open";
    this.#unlock(run);
    this.runs.delete(run.id);
    return "ok";
  }

  claim(run: ModelRun, step: ModelStep): void {
    run.hasBegun = true;
    if (step.todo !== undefined) step.todo.isClaimed = true;
    if (step.todo?.action !== "run") return;
    step.mayHaveRunEarlier = step.mayHaveRun === true;
    step.mayHaveRun = true;
  }

  /** Ends the claim on a step's action. */
  end(run: ModelRun, step: ModelStep, ending: Ending, now: number): void {
    const { todo } = step;
    const isAborted = run.isTurnedBack === true && todo?.action !== "compensate";
    if (todo !== undefined && ending.is === "again" && !isAborted)
      return void Object.assign(todo, { isClaimed: false, readyAt: ending.at });
    step.todo = undefined;
    if (ending.is === "done" && todo?.action === "run") step.result = ending.value;
    if (isAborted) step.state = "cancelled";
    else if (todo?.action === "compensate")
      step.state = ending.is === "done" ? "compensated" : "compensation-failed";
    else if (ending.is !== "done") {
      step.state = "failed";
      if (ending.is === "rejected" && step.kind === "pivot")
        step.mayHaveRun &&= step.mayHaveRunEarlier === true;
    } else if (todo?.action === "run") step.state = "done";
    else {
      const { isSkipped, delayMs, isOptional, locks = [] } = ending.value as Preparation;
      if (isSkipped) step.state = "skipped";
      else if (!isWait(step)) begin(step, "run");
      else Object.assign(step, { state: "waiting", isOptional, until: now + (delayMs ?? NaN) });
      if (step.kind === "lock" && !isSkipped) run.locks = locks.toSorted();
    }
  }

  /** Applies everything that follows from the events so far. */
  settle(now: number): void {
    const summary = (): string => JSON.stringify([...this.runs.values(), ...this.queues]);
    for (let before = ""; before !== (before = summary());)
      for (const run of this.runs.values()) {
        run.state = run.isTurnedBack ? this.#goBack(run) : this.#goOn(run, now);
        if (run.state === "done" || run.state === "compensated") this.#unlock(run);
      }
  }

  #goOn(run: ModelRun, now: number): RunState {
    const next = run.steps.find(({ state }) => state !== "done" && state !== "skipped");
    if (next === undefined) return "done";
    if (next.state === "waiting") this.#wait(run, next, now);
    const stage = run.steps.filter((step) => step.stage === next.stage);
    const has = (wanted: StepState): boolean => stage.some(({ state }) => state === wanted);
    if (has("failed") && !isPastPivot(run)) run.isTurnedBack = true;
    // Until a worker has begun the run, it has one action.
    for (const step of run.hasBegun ? stage : [next])
      if (step.state === "pending") begin(step, "prepare");
    return has("running") ? "running" : has("waiting") ? "waiting" : "needs-attention";
  }

  #wait(run: ModelRun, step: ModelStep, now: number): void {
    const isFirst = (lock: string): boolean => {
      const queue = this.queues.get(lock) ?? [];
      if (!queue.includes(run.id)) this.queues.set(lock, [...queue, run.id]);
      return this.queues.get(lock)?.[0] === run.id;
    };
    if (step.kind === "signal" && run.signals.has(step.name))
      [step.state, step.result] = ["done", run.signals.get(step.name)];
    else if (step.kind === "lock" && run.locks.every(isFirst)) step.state = "done";
    else if ((step.until ?? NaN) <= now) {
      step.state = step.kind === "sleep" ? "done" : step.isOptional ? "skipped" : "failed";
      if (step.kind === "lock") this.#unlock(run);
    }
  }

  #goBack(run: ModelRun): RunState {
    for (const step of run.steps)
      if (step.state === "waiting" || (step.state === "running" && !step.todo?.isClaimed)) {
        if (step.kind === "lock") this.#unlock(run);
        [step.state, step.todo] = ["cancelled", undefined];
      }
    if (run.steps.some(({ todo }) => todo !== undefined)) return "compensating";
    const last = run.steps
      .filter(({ kind, mayHaveRun }) => kind === undefined && mayHaveRun)
      .findLast(({ state }) => state !== "compensated" && state !== "compensation-skipped");
    if (last === undefined) return "compensated";
    if (last.state === "compensation-failed") return "needs-attention";
    begin(last, "compensate");
    return "compensating";
  }

  #unlock({ id }: ModelRun): void {
    for (const [lock, queue] of this.queues)
      this.queues.set(
        lock,
        queue.filter((each) => each !== id),
      );
  }
}

/** A plain step has nothing to prepare, so it runs at once. */
function begin(step: ModelStep, wanted: StepAction): void {
  const action = wanted === "prepare" && !isWait(step) && !step.hasCondition ? "run" : wanted;
  step.state = action === "compensate" ? "compensating" : "running";
  step.todo = { action, readyAt: 0, isClaimed: false, lost: 0 };
  if (action === "run") step.mayHaveRun ??= false;
}

function isWait({ kind }: ModelStep): boolean {
  return kind === "sleep" || kind === "signal" || kind === "lock";
}

function isPastPivot({ steps }: ModelRun): boolean {
  return steps.some(
    ({ kind, state, mayHaveRun }) => kind === "pivot" && (mayHaveRun || state === "skipped"),
  );
}
