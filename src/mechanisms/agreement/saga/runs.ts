/**
 * The runs of one saga within a transaction. Each action of a step is a job whose payload is the
 * run's id, or an `ItemRef`. The queue retries it, fences its claims and reports its end here.
 *
 * Invariants:
 * - I1 A run has a record and exactly one index entry.
 * - I2 The end of a job and the jobs that follow from it commit together.
 * - I3 An unreadable record is never rewritten. Only `delete` removes it.
 * - I4 Once an ancestor has begun to compensate, a newly claimed step or item reaches its worker
 *   marked as cancelled. This does not apply to compensations.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import type { Gate } from "../../assignment/queue/gates.ts";
import type { JobOwner, Rerouting } from "../../assignment/queue/job-owner.ts";
import { Jobs, type End } from "../../assignment/queue/jobs.ts";
import { retentionDeadlineAt } from "../../assignment/queue/retention.ts";
import { type Job, type JobRequest, keys, type Tries } from "../../assignment/queue/layout.ts";
import { addNotice } from "../../assignment/queue/notices.ts";
import { cancel } from "../../assignment/queue/job-steps.ts";
import { type Assignment, assignmentOf } from "./assignment.ts";
import { CONFLICT, conflictOf, type Release } from "./conflicts.ts";
import {
  hookAssignmentOf,
  hookEnded,
  markHookStuck,
  type RunEnd,
  runEndOf,
  runEndSchema,
} from "./end-hook.ts";
import type { FanOut } from "./fan-out.ts";
import { FanOuts } from "./fan-outs.ts";
import { handedOutcome, handOver, refusalOf, stopHanded } from "./handed-jobs.ts";
import { fanOutPart, fanOutsPart } from "./item-layout.ts";
import {
  actionOf,
  BY_OPERATOR,
  causeOf,
  entryOf,
  failuresOf,
  type HandOver,
  handOverSchema,
  isRetrying,
  type ItemRef,
  itemRefSchema,
  jsonBytes,
  OVERDUE,
  parentText,
  type Run,
  runId,
  runRecord,
  runPart,
  stageAt,
  stepKeyOf,
  tenantPart,
  type Step,
  type Target,
} from "./layout.ts";
import { Locks, prefixOf } from "./locks.ts";
import { type Effects, isPastPivot, Machine } from "./machine.ts";
import type { Sagas } from "./sagas.ts";
import { Versions } from "./versions.ts";

/**
 * Runs that have begun go before new ones, whose first job has no priority. While a newer version is
 * live, older workers claim only jobs with this priority.
 */
export const BEGUN_PRIORITY = 1;
/** The priority of a job that an older worker has left to the newest ones. */
const PASSED_ON_PRIORITY = 2;
/** The priority of a run counts this much, so that it outweighs the two above. */
const RUN_PRIORITY_WEIGHT = 3;
/** After this many rounds or items, a step queues behind new runs, so that it cannot starve them. */
const PREFERRED_MAX = 32;
/** A step fails after this many lost claims. The worker's retry policy limits other failures. */
const LOST_CLAIMS_MAX = 5;

/** Reports whether a full store refuses this item, to keep its reserve for other work and compensations. */
export function isNewData({ action, item }: Assignment): boolean {
  return (
    item !== undefined && item.index >= PREFERRED_MAX && action !== "compensate" && !item.child
  );
}

type Tenant = Pick<Run, "tenant" | "weight" | "priority">;

export class Runs implements JobOwner {
  readonly sagas: Sagas;
  readonly jobs: Jobs;
  readonly fanOuts: FanOuts = new FanOuts(this);
  /** The release of the worker that takes a turn. */
  reporter: Release | undefined;
  /** Set while `cancelJob` runs, whose caller records the end itself. */
  #cancelling: { tries?: Tries } | undefined;
  /** A turn ends one step of a run and claims the next. This saves decoding the run twice. */
  readonly #known = new Map<string, Run | undefined>();
  #hasOneVersion: boolean | undefined;
  #hasEndHook: boolean | undefined;

  constructor(sagas: Sagas, prefix: string) {
    [this.sagas, this.jobs] = [sagas, new Jobs(sagas.tx, prefix, sagas.deadlines, this)];
  }

  has(id: string): boolean {
    return this.jobs.get(runPart(id)) !== undefined;
  }

  /** Throws LAYOUT if the run is unreadable. */
  decode(id: string): Run | undefined {
    const kv = this.jobs.get(runPart(id));
    return kv && runRecord.decode(kv);
  }

  /** Returns undefined if the run is unreadable. */
  read(id: string): Run | undefined {
    if (this.#known.has(id)) return this.#known.get(id);
    const kv = this.jobs.get(runPart(id));
    return this.#known.set(id, kv && runRecord.read(kv)).get(id);
  }

  /**
   * Returns a run's outline: a copy without its data. Only a finished run with a parent and
   * children has one. `ancestryOf` reads outlines, as 8 full runs would exceed a request's budget.
   */
  outlineOf(nonce: string): Run | undefined {
    const kv = this.jobs.get(fanOutsPart(nonce));
    return kv && runRecord.read(kv);
  }

  create(
    id: string,
    given: Tenant & Pick<Run, "input" | "nonce" | "traceparent" | "tracedAt" | "parent">,
    { policy, mayRefuse }: Pick<JobRequest, "policy" | "mayRefuse">,
  ): void {
    const [{ jobs }, { tx, prefix }] = [this, this.jobs];
    jobs.withPolicy({ policy, tenant: given.tenant, mayRefuse });
    const { keepRunMs: keepMs, runTimeoutMs } = jobs.policyFor(policy);
    const dueAt = runTimeoutMs === undefined ? undefined : Math.ceil(tx.now + runTimeoutMs);
    if (dueAt !== undefined)
      tx.setDeadline(dueAt, prefix + OVERDUE + id, this.sagas.deadlines.wake, { prefix, id });
    const [firstJob, bytes] = [this.addJob(id, given, "first"), jsonBytes(given.input)];
    jobs.history.count("added");
    const times = { startedAt: tx.now, keepMs, dueAt };
    this.#store(
      id,
      { state: "running", ...given, ...times, bytes, firstJob, steps: [] },
      undefined,
    );
  }

  /** Records an event with `change`, advances the run and stores it. */
  change<R>(id: string, run: Run, change: (machine: Machine) => R): R {
    const [entry, machine] = [entryOf(id, run), new Machine(run, this.#effectsOf(id, run))];
    const [news, { isOverdue, state, endedAt }] = [run.parent && newsOf(run), run];
    const result = change(machine);
    machine.advance();
    // A child that is done opens again when its parent compensates.
    if (run.state !== state && endedAt !== undefined) this.jobs.history.count("added");
    if (run.state !== state && run.endedAt !== undefined) {
      this.jobs.history.count(endOf(run));
      this.addEndHook(id, run);
    }
    if (run.isOverdue && !isOverdue) this.jobs.put(OVERDUE + id, "");
    if (run.endedAt !== undefined) this.#endTimeLimit(id, run);
    if (this.sagas.isFull && run.parent && run.state === "compensated") dropHistory(run);
    this.#store(id, run, entry);
    if (run.parent !== undefined && newsOf(run) !== news) this.wake(run.parent);
    return result;
  }

  addEndHook(id: string, run: Run): void {
    // A child can end twice, and the ordering key keeps the two calls in order.
    const key = run.parent && run.nonce;
    if (this.#expectsEndHook()) this.addJob(runEndOf(id, run), run, 0, 1, { key });
  }

  /** Wakes a target that may belong to another saga. */
  wake(target: Target): void {
    if (!this.handsOver(target, [target.prefix])) this.sagas.wake(target);
  }

  /** Adds a job for the wake-up and returns true, unless the caller may write all `prefixes`. */
  handsOver(target: Target, prefixes: readonly string[]): boolean {
    const needs = prefixes.find((prefix) => !this.jobs.tx.may("write", prefix as Bytes));
    if (needs !== undefined) this.addJob({ target, needs }, {}, 0);
    return needs !== undefined;
  }

  /** Continues a run, a fan-out or an item that was woken. */
  resume({ prefix, id, nonce, step, index }: Target): void {
    if (nonce !== undefined && step !== undefined)
      return this.fanOuts.resume({ prefix, id, nonce, step }, index);
    const run = this.read(id);
    const locks = run?.locks ?? run?.formerLocks ?? [];
    if (run === undefined || this.handsOver({ prefix, id }, locks.map(prefixOf))) return;
    this.change(id, run, (machine) => this.#takeCommand(id, machine));
  }

  ended(name: string, job: Job, tries: Tries, end: End): void {
    const [item, wakeUp] = [itemRefSchema.read(job.payload), handOverSchema.read(job.payload)];
    const runEnd = runEndSchema.read(job.payload);
    if (this.#cancelling !== undefined) this.#cancelling.tries = tries;
    else if (runEnd !== undefined) hookEnded(this.jobs, runEnd, name, job, tries, end);
    else if (wakeUp !== undefined) this.#takeOver(wakeUp.target);
    else if (item !== undefined) this.fanOuts.ended(item, name, job, tries, end);
    else
      this.#changeStep(name, job, (machine, step) => {
        const payload = assignmentOf(String(job.payload), machine.run, step);
        machine.jobEnded(step, tries, end);
        if (step.state === "failed" || step.state === "compensation-failed")
          addNotice(this.jobs, name, { ...job, payload }, { ...tries, error: step.error });
      });
  }

  keepsRetrying(name: string, job: Job, tries: Tries): boolean {
    const item = itemRefSchema.read(job.payload);
    if (item !== undefined) return this.fanOuts.keepsRetrying(item, name, job, tries);
    const runEnd = runEndSchema.read(job.payload);
    if (runEnd !== undefined) markHookStuck(this.jobs, runEnd, name, job, tries);
    let goesOn = runEnd !== undefined;
    this.#changeStep(name, job, (machine, step) => {
      const payload = assignmentOf(String(job.payload), machine.run, step);
      goesOn = payload.mustFinish === true && step.skip === undefined;
      if (!goesOn || isRetrying(step)) return;
      machine.markStuck(step, tries.error ?? "");
      addNotice(this.jobs, name, { ...job, payload }, { ...tries, error: step.error });
    });
    return goesOn;
  }

  returned(name: string, job: Job): void {
    const item = itemRefSchema.read(job.payload);
    if (item === undefined)
      return this.#changeStep(name, job, (machine, step) => machine.countClaim(step, -1));
    this.fanOuts.returned(item, name);
    // `delete` cannot cancel the jobs of all items that are being retried. No worker can run them now.
    if (this.fanOuts.get(item) === undefined && !this.has(item.id))
      this.jobs.markCancelled(name, "its run was deleted");
  }

  requeued(name: string, job: Job): void {
    const item = itemRefSchema.read(job.payload);
    if (item !== undefined) this.fanOuts.requeued(item, name);
  }

  /** The limits of a step apply to its `run` function. The worker that is about to claim the job supplies them. */
  gateOf(name: string, { payload }: Job): Gate | undefined {
    const { plan = [] } = this.reporter ?? {};
    if (!plan.some(({ limits }) => limits)) return undefined;
    const step = this.#stepToRun(name, payload);
    const limits = plan.find((each) => each.name === step)?.limits;
    return step === undefined || limits === undefined ? undefined : { name: step, limits };
  }

  idOf({ payload }: Job): string {
    const named = itemRefSchema.read(payload) ?? runEndSchema.read(payload);
    return text((named?.id ?? runId.read(payload) ?? "") as Bytes);
  }

  /** Reports whether a worker has claimed the job. */
  isRunning(job: string | undefined): boolean {
    return job !== undefined && this.jobs.find(job)?.state === "running";
  }

  /** An older worker passes the job on to the newest ones. Those offer it to all workers. */
  refused({ payload }: Job, error = ""): Rerouting {
    const isEndless = error.startsWith(CONFLICT);
    if (!this.reporter?.hasNewer) return { priority: BEGUN_PRIORITY, isEndless };
    const { run } = this.#runOf(payload);
    // Only a recorded refusal lets a run take a newer list.
    const mayRebind = run && !run.history && (run.rank ?? 0) === this.reporter.rank;
    return { priority: PASSED_ON_PRIORITY, isEndless, isRelease: !mayRebind };
  }

  /** A release can move work between steps, so its runs need its functions, unless its workers refuse. */
  passOn({ payload }: Job, { refusedAt }: Tries): number | undefined {
    if (!this.reporter?.hasNewer || refusedAt !== undefined) return undefined;
    const item = itemRefSchema.read(payload);
    const { rank = 0 } = (item ? this.fanOuts.get(item)?.record : this.#runOf(payload).run) ?? {};
    return rank > this.reporter.rank ? PASSED_ON_PRIORITY : undefined;
  }

  beforeClaims(): void {
    this.sagas.drain();
  }

  dataOf(name: string, payload: unknown): unknown {
    const assignment = this.reporter && this.assignment(name, payload, this.reporter);
    return assignment ?? this.#runOf(payload).run?.input;
  }

  /** Records a claim. A run that has not begun takes the worker's list. */
  claim(name: string, payload: unknown, release: Release): Assignment | undefined {
    const [item, { plan, rank }] = [itemRefSchema.read(payload), release];
    if (item !== undefined) {
      this.#offerToOlder(name, item.index);
      const planned = plan.find((each) => each.name === item.step);
      const claimed = this.fanOuts.claim(item, name, planned);
      return claimed && { ...claimed, rank };
    }
    const { id, run } = this.#runOf(payload);
    if (run === undefined) return this.#withoutRun(payload);
    return this.change(id, run, (machine) => {
      const mayRebind = isOlderAtStart(run, rank) && run.steps.some(({ job }) => job === name);
      if (mayRebind && this.#hasRefusal(run) && !run.steps.some(({ claims }) => claims)) {
        for (const { job } of run.steps)
          if (job !== undefined && job !== name) this.cancelJob(job, "the run has a newer list");
        run.firstJob = name;
      }
      if (run.firstJob === name) {
        machine.bind(plan);
        run.rank = rank || undefined;
        this.jobs.setPriority(name, BEGUN_PRIORITY + RUN_PRIORITY_WEIGHT * (run.priority ?? 0));
      }
      const step = run.steps.find(({ job }) => job === name);
      if (step === undefined) return undefined;
      machine.checkTimeLimit();
      this.#followAncestors(machine);
      if (step.claims === 0) step.isFinal = undefined;
      machine.countClaim(step, 1);
      this.#offerToOlder(name, step.rounds ?? 0);
      // This worker may run a newer version of the step, so record its compensation too.
      const planned = plan.find((each) => each.name === step.name);
      step.hasCompensation ??= planned?.hasCompensation;
      if (
        (step.kind ?? "pivot") === "pivot" &&
        planned?.kind === "pivot" &&
        actionOf(step) === "run"
      )
        step.isFinal = true;
      return this.#assign(id, run, step, release);
    });
  }

  /** Returns the assignment of a job that is claimed already. */
  assignment(name: string, payload: unknown, release: Release): Assignment | undefined {
    const item = itemRefSchema.read(payload);
    if (item !== undefined) {
      const claimed = this.fanOuts.assignment(item);
      return claimed && { ...claimed, rank: release.rank };
    }
    const { id, run } = this.#runOf(payload);
    const step = run?.steps.find(({ job }) => job === name);
    if (run === undefined || step === undefined) return this.#withoutRun(payload);
    return this.#assign(id, run, step, release);
  }

  /** Deletes a run's record, its items, and its entry in the index of its tenant. */
  forget(id: string, run: Run | undefined): void {
    this.jobs.delete(runPart(id));
    this.#known.set(id, undefined);
    if (run === undefined) return this.jobs.delete(OVERDUE + id);
    if (run.tenant) this.jobs.delete(tenantPart(run.tenant) + id);
    for (const step of run.steps.filter(isRetrying))
      this.cancelJob(step.job ?? "", "its run was deleted");
    this.#endTimeLimit(id, run);
    const last = run.steps.findLast(({ items, state }) => items && state.endsWith("failed"));
    // Delete the fan-out now, so that a child that finishes later does not start the next item.
    if (last !== undefined) this.jobs.delete(fanOutPart({ nonce: run.nonce, step: last.name }));
    if (run.steps.some(({ items }) => items)) this.purgeItems(run.nonce);
  }

  purgeItems(nonce: string): void {
    const { tx, prefix } = this.jobs;
    tx.setDeadline(tx.now, prefix + fanOutsPart(nonce), this.sagas.deadlines.purge, {
      prefix,
      nonce,
    });
  }

  locksOf(id: string): Locks {
    const { tx, prefix } = this.jobs;
    return new Locks(tx, { prefix, id }, (next) => this.wake(next));
  }

  fanOutOf(id: string, { nonce }: Run, { name }: Step): FanOut | undefined {
    return this.fanOuts.get({ prefix: this.jobs.prefix, id, nonce, step: name });
  }

  /** Adds a job. `number` is that of its round or item, or "first" for the first job of a run. */
  addJob(
    payload: string | ItemRef | HandOver | RunEnd,
    { tenant, weight, priority: ofRun = 0 }: Tenant,
    number: number | "first",
    concurrency = 1,
    more?: Pick<Job, "isParent" | "key">,
  ): string {
    const waits = number === "first" || this.#takesTurns(number % (PREFERRED_MAX + concurrency));
    const sum = (waits ? 0 : BEGUN_PRIORITY) + RUN_PRIORITY_WEIGHT * ofRun;
    const priority = sum === 0 ? undefined : sum;
    const job = { payload, priority, tenant, weight, ...more, retry: [LOST_CLAIMS_MAX], keep: [] };
    return this.jobs.create(job, { delayMs: 0 });
  }

  /** See `Effects`. */
  cancelJob(name: string, reason: string): Tries | undefined {
    const ended: { tries?: Tries } = (this.#cancelling = {});
    const { jobs } = this;
    if (!jobs.isCancelled(name)) cancel(jobs, name, reason);
    this.#cancelling = undefined;
    // Skip this read if the job has ended. A full stage is close to the limit of reads.
    return ended.tries ?? (jobs.isCancelled(name) ? undefined : { count: 0 });
  }

  /** Stores a failure that has no job, for a worker's listener. */
  reportFailure(payload: Assignment, error: string | undefined): void {
    const [{ id, step, item }, addedAt] = [payload, this.jobs.tx.now];
    const name = `${step.name}${item ? `.${item.index}` : ""}/${id}`;
    addNotice(this.jobs, name, { payload, addedAt, retry: [1], keep: [] }, { count: 1, error });
    // The reporting worker ran no attempt for this failure, so send it the payload.
    const { failures = [] } = this.jobs.reporter ?? {};
    const own = failures.pop();
    if (own) failures.push({ ...own, job: { ...own.job, payload }, hasPayload: true });
  }

  /** During a deployment, lets older workers retry a round or an item that has queued behind new runs. */
  #offerToOlder(name: string, number: number): void {
    if (number >= PREFERRED_MAX && !this.#takesTurns(number))
      this.jobs.setPriority(name, BEGUN_PRIORITY);
  }

  #assign(id: string, run: Run, step: Step, release: Release): Assignment {
    const given = {
      ...assignmentOf(id, run, step),
      conflict: this.#conflictOf(run, step, release),
      handed: step.handed && actionOf(step) === "run" ? handedOutcome(this.jobs, step) : undefined,
    };
    if (run.history) return given;
    const [from, to] = stageAt(run.steps, run.steps.indexOf(step));
    return to - from > 1 ? { ...given, reportsStart: true } : given;
  }

  #conflictOf(run: Run, step: Step, release: Release): string | undefined {
    // The worker that has a parallel step may be about to refuse it. The run then takes this list.
    // Preparations count no claims. They hold back only later steps, so two never wait for each other.
    const isInCheck = (other: Step, at: number): boolean =>
      other !== step &&
      (actionOf(other) === "prepare" ? at < run.steps.indexOf(step) : other.claims === 1) &&
      this.jobs.find(other.job ?? "")?.state === "running";
    // A worker reports the start of a step as its progress. The run then keeps its list.
    const hasBegun = ({ job }: Step): boolean =>
      job !== undefined && this.jobs.get(keys.notes(job)) !== undefined;
    if (isOlderAtStart(run, release.rank) && run.steps.some(isInCheck) && !run.steps.some(hasBegun))
      return `${CONFLICT}, until an older worker has reported on a parallel step`;
    return conflictOf(run, step.name, release);
  }

  /** Reports whether a worker has refused a job of the run for another reason than a conflict. */
  #hasRefusal({ steps }: Run): boolean {
    return steps.some(({ job }) => job && this.jobs.get(keys.refused(job))?.value === "");
  }

  #takeOver(target: Target): void {
    const { tx, prefix } = this.jobs;
    const run = target.prefix === prefix && !target.step ? this.read(target.id) : undefined;
    if (run?.endedAt !== undefined)
      tx.setDeadline(
        Math.ceil(run.endedAt + run.keepMs),
        `${prefix}S`,
        this.sagas.deadlines.purge,
        { prefix },
      );
    this.wake(target);
  }

  /** Returns the name of the step whose `run` function a job would call, if any. */
  #stepToRun(name: string, payload: unknown): string | undefined {
    const item = itemRefSchema.read(payload);
    if (item !== undefined)
      return this.fanOuts.get(item)?.record.cause === undefined ? item.step : undefined;
    const { run } = this.#runOf(payload);
    const first = run?.firstJob === name && this.reporter?.plan.find(({ isRetired }) => !isRetired);
    const step = first
      ? { ...first, state: "running" as const }
      : run?.steps.find(({ job }) => job === name);
    return step && step.kind !== "each" && actionOf(step) === "run" ? step.name : undefined;
  }

  #expectsEndHook(): boolean {
    // A turn stores its worker's version only at its end.
    if (this.reporter?.hasEndHook === true) return true;
    return (this.#hasEndHook ??= new Versions(this.jobs).mayHaveEndHook);
  }

  /** Returns the assignment of an end hook or a wake-up. */
  #withoutRun(payload: unknown): Assignment | undefined {
    const runEnd = runEndSchema.read(payload);
    // This is not cached, because the worker that claims may have registered the first version.
    if (runEnd !== undefined)
      return hookAssignmentOf(runEnd, new Versions(this.jobs).mayHaveEndHook);
    const { target, needs } = handOverSchema.read(payload) ?? {};
    if (target === undefined) return undefined;
    const problem = `the worker may not write ${text(needs as Bytes)}`;
    const wakeUp = this.jobs.tx.may("write", needs as Bytes) ? {} : { problem };
    const step = { name: target.step ?? "wake-up" };
    return { id: target.id, nonce: "", action: "prepare", step, earlier: [], handOver: wakeUp };
  }

  #takesTurns(number: number): boolean {
    if (number < PREFERRED_MAX) return false;
    return (this.#hasOneVersion ??= new Versions(this.jobs).live.length < 2);
  }

  #followAncestors(machine: Machine): void {
    const { parent, cause } = machine.run;
    if (parent === undefined || cause !== undefined || isPastPivot(machine.run)) return;
    const above = this.sagas.causeAbove(parent);
    if (above !== undefined) machine.turnBack("cancelled", parentText(parent, above));
  }

  /** Applies the parent's latest command (undo, retry or skip) to a child run. */
  #takeCommand(id: string, machine: Machine): void {
    const [{ run }, { parent }] = [machine, machine.run];
    const fanOut = parent && this.sagas.ifAllowed("read", parent)?.fanOuts.get(parent);
    const item = parent && fanOut?.items.get(parent.index);
    if (!parent || !fanOut || item?.child?.id !== id || item.commands === parent.commands) return;
    parent.commands = item.commands;
    const { cause, isForced } = fanOut.record;
    run.isForced ||= isForced;
    // An ancestor may have taken locks since the child began.
    parent.heldLocks = fanOut.record.heldLocks;
    if (cause !== undefined && run.cause === undefined && (isForced || !isPastPivot(run)))
      machine.turnBack("cancelled", parentText(parent, cause));
    else if (item.command === "skip") machine.resolve("skip");
    else if (item.command === "retry" || isForced) machine.resolve("retry");
  }

  #endTimeLimit(id: string, run: Run): void {
    const { tx, prefix } = this.jobs;
    if (run.dueAt !== undefined) tx.cancelDeadline(run.dueAt, prefix + OVERDUE + id);
    if (run.isOverdue) this.jobs.delete(OVERDUE + id);
    run.dueAt = run.isOverdue = undefined;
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
    const { id, run } = this.#runOf(payload);
    const step = run?.steps.find(({ job }) => job === name);
    if (run !== undefined && step !== undefined) this.change(id, run, (m) => change(m, step));
  }

  #store(id: string, run: Run, oldEntry: string | undefined): void {
    const [{ jobs }, entry] = [this, entryOf(id, run)];
    jobs.put(runPart(id), runRecord.encode(run));
    this.#known.set(id, run);
    if (entry === oldEntry) return;
    if (oldEntry !== undefined) jobs.delete(oldEntry);
    jobs.put(entry, "");
    if (run.tenant) jobs.put(tenantPart(run.tenant) + id, run.state);
    if (run.parent && run.steps.some(({ items }) => items?.hasChildren)) this.#storeOutline(run);
    if (run.endedAt === undefined) return;
    const { tx, prefix } = jobs;
    const purgeAt = retentionDeadlineAt(tx.now, run.endedAt + run.keepMs);
    tx.setDeadline(purgeAt, `${prefix}S`, this.sagas.deadlines.purge, { prefix });
  }

  #storeOutline({ input: _input, signals: _signals, history: _history, ...run }: Run): void {
    if (run.endedAt === undefined) return this.jobs.delete(fanOutsPart(run.nonce));
    const steps = run.steps.map((step) => ({ ...step, result: undefined }));
    this.jobs.put(fanOutsPart(run.nonce), runRecord.encode({ ...run, steps }));
  }

  #effectsOf(id: string, run: Run): Effects {
    const { tx, prefix } = this.jobs;
    return {
      now: tx.now,
      addJob: (round) => this.addJob(id, run, round),
      cancelJob: (name, reason) => this.cancelJob(name, reason),
      isRunning: (name) => this.isRunning(name),
      reportTimeout: (step, error) => this.reportFailure(assignmentOf(id, run, step), error),
      setDeadline: (atMs) =>
        tx.setDeadline(atMs, prefix + runPart(id), this.sagas.deadlines.wake, { prefix, id }),
      cancelDeadline: (atMs) => tx.cancelDeadline(atMs, prefix + runPart(id)),
      acquire: (locks) => this.locksOf(id).acquire(locks),
      release: () => this.locksOf(id).release(),
      startFanOut: (step, list) =>
        this.fanOuts.create({ prefix, id, nonce: run.nonce, step: step.name }, run, step, list),
      fanOut: (step) => this.fanOutOf(id, run, step),
      handOver: ({ name }, job) => {
        const problem = refusalOf(this.jobs, job);
        if (problem !== undefined) return { problem };
        return handOver(
          this.jobs,
          this.addJob(id, run, 0, 1, { isParent: true }),
          job,
          stepKeyOf(run, name),
        );
      },
      stopHanded: (step, reason) => stopHanded(this, id, step, reason),
    };
  }
}

/**
 * Drops a compensated child's history and times. That frees more space than its compensation used,
 * so a full store can undo any family.
 */
function dropHistory(run: Run): void {
  run.history = undefined;
  if (run.cause?.error.startsWith("its parent,")) run.cause = { error: "its parent compensates" };
  for (const step of run.steps)
    step.startedAt =
      step.endedAt =
      step.compensationStartedAt =
      step.compensationEndedAt =
        undefined;
}

function endOf(run: Run): "done" | "failed" | "cancelled" {
  const cause = causeOf(run);
  if (cause === undefined) return "done";
  // An operator's `compensate` follows a failure.
  return cause.reason === "cancelled" && !cause.error.startsWith(BY_OPERATOR)
    ? "cancelled"
    : "failed";
}

/** Summarises what the parent needs to know about this run. A change wakes the parent. */
function newsOf(run: Run): string {
  const { state, parent } = run;
  const news =
    state === "needs-attention" ? failuresOf(run) : state === "waiting" ? "running" : state;
  return `${parent?.commands} ${news}`;
}

/** Reports whether the run's list is older than `rank`, and none of its jobs has ended. */
function isOlderAtStart(run: Run, rank: number): boolean {
  return rank > (run.rank ?? 0) && !run.history && !run.cause;
}
