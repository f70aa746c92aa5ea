/**
 * The runs of one saga within a transaction. Each action of a step is a job whose payload is the
 * run's id. The queue retries it, fences its claims and reports its end here.
 *
 * Invariants:
 * - I1 A run has a record and exactly one index entry.
 * - I2 The end of a job and the jobs that follow from it commit together.
 * - I3 An unreadable record is never rewritten. Only `delete` removes it.
 */
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import {
  Jobs,
  retentionDeadlineAt,
  type Deadlines,
  type End,
  type JobOwner,
  type QueueArgs,
} from "../../assignment/queue/jobs.ts";
import type { Job, Tries } from "../../assignment/queue/layout.ts";
import { addNotice } from "../../assignment/queue/notices.ts";
import { cancel } from "../../assignment/queue/procedures.ts";
import {
  actionOf,
  entryOf,
  isWait,
  type PlannedStep,
  type Run,
  runId,
  runRecord,
  runPart,
  stageAt,
  tenantPart,
  type Step,
  type StepAction,
} from "./layout.ts";
import { Locks, type RunRef } from "./locks.ts";
import { type Effects, Machine } from "./machine.ts";

export interface SagaDeadlines extends Deadlines {
  readonly wake: Procedure<RunRef, void>;
  readonly purge: Procedure<QueueArgs, void>;
}

/** Runs that have begun go before new ones, whose first job has no priority. */
export const BEGUN_PRIORITY = 1;
/** A step fails when it has lost this many claims. Its attempts are up to the worker's policy. */
const LOST_CLAIMS_MAX = 5;

/** What a worker needs for one action. */
export interface Assignment extends Pick<Run, "input" | "nonce" | "traceparent"> {
  readonly id: string;
  readonly action: StepAction;
  readonly step: Pick<Step, "name" | "kind" | "hasCompensation" | "result">;
  /** The steps of earlier stages that have a result, and a last signal that is being checked. */
  readonly earlier: readonly Pick<Step, "name" | "kind" | "result">[];
}

export class Runs implements JobOwner {
  readonly jobs: Jobs;
  readonly #deadlines: SagaDeadlines;
  /** True while a run is being changed. The jobs that it cancels then need no report. */
  #isChanging = false;
  /** The attempts of the jobs that have ended, by job name. */
  readonly #attempts = new Map<string, Tries>();
  /** A turn ends one step of a run and claims the next. This saves decoding the run twice. */
  readonly #stored = new Map<string, Run>();

  constructor(tx: Tx, prefix: string, deadlines: SagaDeadlines) {
    this.jobs = new Jobs(tx, prefix, deadlines, this);
    this.#deadlines = deadlines;
  }

  /** Throws LAYOUT if the run is unreadable. */
  decode(id: string): Run | undefined {
    const kv = this.jobs.get(runPart(id));
    return kv && runRecord.decode(kv);
  }

  /** Returns undefined if the run is unreadable. */
  read(id: string): Run | undefined {
    if (this.#stored.has(id)) return this.#stored.get(id);
    const kv = this.jobs.get(runPart(id));
    return kv && runRecord.read(kv);
  }

  create(
    id: string,
    given: Pick<Run, "input" | "nonce" | "keepMs" | "bytes" | "traceparent" | "tenant" | "weight">,
  ): void {
    const [firstJob, startedAt] = [this.#addJob(id, given, undefined), this.jobs.tx.now];
    this.#store(id, { state: "running", ...given, startedAt, firstJob, steps: [] }, undefined);
  }

  /** Records an event with `change`, advances the run and stores it. */
  change<R>(id: string, run: Run, change: (machine: Machine) => R): R {
    const [entry, machine] = [entryOf(id, run), new Machine(run, this.#effectsOf(id, run))];
    this.#isChanging = true;
    const result = change(machine);
    machine.advance();
    this.#isChanging = false;
    this.#store(id, run, entry);
    return result;
  }

  ended(name: string, job: Job, tries: Tries, end: End): void {
    this.#attempts.set(name, tries);
    this.#changeStep(name, job, (machine, step) => {
      const payload = assignmentOf(String(job.payload), machine.run, step);
      machine.jobEnded(step, tries, end);
      if (step.state === "failed" || step.state === "compensation-failed")
        addNotice(this.jobs, name, { ...job, payload }, { ...tries, error: step.error });
    });
  }

  returned(name: string, job: Job): void {
    this.#changeStep(name, job, (machine, step) => machine.countClaim(step, -1));
  }

  /** Records a claim. A run that has not begun takes the steps of the worker, `plan`. */
  claim(name: string, payload: unknown, plan: readonly PlannedStep[]): Assignment | undefined {
    const { id, run } = this.#runOf(payload);
    if (run === undefined) return undefined;
    return this.change(id, run, (machine) => {
      if (run.firstJob === name) {
        machine.bind(plan);
        // Older workers pass over new runs, and they may soon be the only ones with this step.
        this.jobs.setPriority(name, BEGUN_PRIORITY);
      }
      const step = run.steps.find(({ job }) => job === name);
      if (step === undefined) return undefined;
      if (step.claims === 0) step.isFinal = undefined;
      machine.countClaim(step, 1);
      // This worker's code may have an effect that the code of the run's first worker had not.
      const planned = plan.find((each) => each.name === step.name);
      step.hasCompensation ??= planned?.hasCompensation;
      if (!isWait(step) && planned?.kind === "pivot" && actionOf(step) === "run")
        step.isFinal = true;
      return assignmentOf(id, run, step);
    });
  }

  /** Returns the assignment of a job that is claimed already. */
  assignment(name: string, payload: unknown): Assignment | undefined {
    const { id, run } = this.#runOf(payload);
    const step = run?.steps.find(({ job }) => job === name);
    return run && step && assignmentOf(id, run, step);
  }

  /** Deletes a run's record, and its entry in the index of its tenant. */
  forget(id: string, run: Run | undefined): void {
    this.jobs.delete(runPart(id));
    if (run?.tenant) this.jobs.delete(tenantPart(run.tenant) + id);
  }

  locksOf(id: string): Locks {
    const { tx, prefix } = this.jobs;
    return new Locks(tx, { prefix, id }, this.#deadlines.wake);
  }

  #runOf(payload: unknown): { readonly id: string; readonly run: Run | undefined } {
    const id = runId.read(payload);
    return { id: id ?? "", run: id === undefined ? undefined : this.read(id) };
  }

  #changeStep(
    name: string,
    { payload }: Job,
    change: (machine: Machine, step: Step) => void,
  ): void {
    if (this.#isChanging) return;
    const { id, run } = this.#runOf(payload);
    const step = run?.steps.find(({ job }) => job === name);
    if (run !== undefined && step !== undefined) this.change(id, run, (m) => change(m, step));
  }

  #store(id: string, run: Run, oldEntry: string | undefined): void {
    const [{ jobs }, entry] = [this, entryOf(id, run)];
    jobs.put(runPart(id), runRecord.encode(run));
    this.#stored.set(id, run);
    if (entry === oldEntry) return;
    if (oldEntry !== undefined) jobs.delete(oldEntry);
    jobs.put(entry, "");
    if (run.tenant) jobs.put(tenantPart(run.tenant) + id, run.state);
    if (run.endedAt === undefined) return;
    const { tx, prefix } = jobs;
    const purgeAt = retentionDeadlineAt(tx.now, run.endedAt + run.keepMs);
    tx.setDeadline(purgeAt, `${prefix}S`, this.#deadlines.purge, { prefix });
  }

  #addJob(
    id: string,
    { tenant, weight }: Pick<Run, "tenant" | "weight">,
    priority: number | undefined,
  ): string {
    const job = { payload: id, priority, tenant, weight, retry: [LOST_CLAIMS_MAX], keep: [] };
    return this.jobs.create(job, { delayMs: 0 });
  }

  #effectsOf(id: string, own: Run): Effects {
    const [{ jobs }, { tx, prefix }] = [this, this.jobs];
    return {
      now: tx.now,
      addJob: () => this.#addJob(id, own, BEGUN_PRIORITY),
      cancelJob: (name, reason) => {
        if (!jobs.isCancelled(name)) cancel(jobs, name, reason);
        return jobs.isCancelled(name) ? undefined : (this.#attempts.get(name) ?? { count: 0 });
      },
      reportTimeout: (run, step) => {
        const job = { payload: assignmentOf(id, run, step), addedAt: tx.now, retry: [1], keep: [] };
        addNotice(jobs, `${step.name}/${id}`, job, { count: 1, error: step.error });
      },
      setDeadline: (atMs) =>
        tx.setDeadline(atMs, prefix + runPart(id), this.#deadlines.wake, { prefix, id }),
      cancelDeadline: (atMs) => tx.cancelDeadline(atMs, prefix + runPart(id)),
      acquire: (locks) => this.locksOf(id).acquire(locks),
      release: () => this.locksOf(id).release(),
    };
  }
}

function assignmentOf(id: string, run: Run, found: Step): Assignment {
  const { input, nonce, traceparent, steps } = run;
  const { name, kind, hasCompensation } = found;
  const action = actionOf(found);
  const result = action === "skip" ? found.skip?.result : found.result;
  const [from, to] = stageAt(steps, steps.indexOf(found));
  const earlier = steps
    .slice(0, kind === "signal" && action === "run" ? to : from)
    .filter((each) => each.result !== undefined)
    .map((each) => ({ name: each.name, kind: each.kind, result: each.result }));
  const step = { name, kind, hasCompensation, result };
  return { id, input, nonce, traceparent, action, step, earlier };
}
