/** Connects the fan-outs of one saga with their jobs and child runs, within a transaction. */
import type { End } from "../../assignment/queue/jobs.ts";
import type { Job, Tries } from "../../assignment/queue/layout.ts";
import { addNotice } from "../../assignment/queue/notices.ts";
import { FanOut } from "./fan-out.ts";
import { fanOutPart, type Item, itemActionOf } from "./item-layout.ts";
import { Items } from "./items.ts";
import {
  childStartSchema,
  DEPTH_MAX,
  type FanOutRef,
  heldLocksOf,
  type ItemRef,
  itemRefSchema,
  jsonBytes,
  type List,
  parentText,
  type PlannedStep,
  type Run,
  isRetrying,
  type RunRef,
  runText,
  sizeProblem,
  type Step,
} from "./layout.ts";
import { isPastPivot } from "./machine.ts";
import type { Assignment } from "./assignment.ts";
import type { Runs } from "./runs.ts";

export class FanOuts {
  readonly #runs: Runs;
  readonly #known = new Map<string, FanOut | undefined>();

  constructor(runs: Runs) {
    this.#runs = runs;
  }

  /** Returns undefined if the fan-out is missing or unreadable. */
  get(ref: FanOutRef): FanOut | undefined {
    if (!this.#known.has(fanOutPart(ref))) this.#open(ref, Items.read(this.#runs.jobs, ref));
    return this.#known.get(fanOutPart(ref));
  }

  create(ref: FanOutRef, run: Run, step: Step, { values, ...settings }: List): void {
    const { tenant, weight, priority, traceparent, tracedAt } = run;
    // Keep only the fields of an `ItemRef`. Otherwise the next read would write the record again.
    const parent = itemRefSchema.read(run.parent);
    const items = new Items(this.#runs.jobs, ref, {
      ...settings,
      ...{ count: values.length, counts: { pending: values.length }, begun: 0 },
      ...{ resultBytes: 0, largestBytes: 0, tenant, weight, traceparent, tracedAt, parent },
      depth: (run.parent?.depth ?? 0) + 1,
      priority,
      rank: run.rank,
      heldLocks: heldLocksOf(run),
      hasCompensation: step.hasCompensation,
      isSingle: step.kind === "child" || undefined,
      isPastPivot: isPastPivot(run) || undefined,
    });
    items.storeList(values);
    this.#open(ref, items);
    this.#runs.sagas.wake(ref);
  }

  store(): void {
    for (const fanOut of this.#known.values()) fanOut?.items.store();
  }

  /** Continues a fan-out. With `index`, updates that item from the state of its child. */
  resume(ref: FanOutRef, index: number | undefined): void {
    const fanOut = this.get(ref);
    const needs = fanOut?.record.childPrefix;
    if (needs !== undefined && this.#runs.handsOver({ ...ref, index }, [needs])) return;
    if (fanOut === undefined) this.#wakeRun(ref);
    else if (index === undefined) fanOut.advance();
    else fanOut.change(index, (item) => fanOut.followChild(item));
  }

  ended(ref: ItemRef, name: string, job: Job, tries: Tries, end: End): void {
    this.#change(ref, name, (fanOut, item) => {
      const [payload, before] = [assignmentOf(ref, fanOut, item), item.error];
      fanOut.jobEnded(item, tries, end);
      if (end.is === "failed" || (item.error !== undefined && item.error !== before))
        addNotice(this.#runs.jobs, name, { ...job, payload }, { ...tries, error: item.error });
    });
  }

  keepsRetrying(ref: ItemRef, name: string, job: Job, tries: Tries): boolean {
    const goesOn = this.#change(ref, name, (fanOut, item) => {
      if (!fanOut.mustFinish(item)) return false;
      if (isRetrying(item)) return true;
      const payload = assignmentOf(ref, fanOut, item);
      fanOut.markFailed(item, tries);
      addNotice(this.#runs.jobs, name, { ...job, payload }, { ...tries, error: item.error });
      return true;
    });
    return goesOn === true;
  }

  returned(ref: ItemRef, name: string): void {
    this.#change(ref, name, (_, item) => {
      if (item.state === "running") item.claims = Math.max(0, (item.claims ?? 0) - 1);
    });
  }

  requeued(ref: ItemRef, name: string): void {
    this.get(ref)?.items.change(ref.index, (item) => {
      if (item.job === name) item.isClaimed = undefined;
    });
  }

  /** Records a claim. `planned` is the step in the worker's own list. */
  claim(ref: ItemRef, name: string, planned: PlannedStep | undefined): Assignment | undefined {
    return this.#change(ref, name, (fanOut, item) => {
      const { record } = fanOut;
      record.hasCompensation ||= planned?.hasCompensation;
      const parent = record.isPastPivot ? undefined : record.parent;
      const above = this.#runs.sagas.causeAbove(parent);
      fanOut.claimed(item, parent && above !== undefined ? parentText(parent, above) : undefined);
      return assignmentOf(ref, fanOut, item);
    });
  }

  assignment(ref: ItemRef): Assignment | undefined {
    const fanOut = this.get(ref);
    const item = fanOut?.items.get(ref.index);
    return fanOut && item && assignmentOf(ref, fanOut, item);
  }

  #change<R>(ref: ItemRef, job: string, change: (fanOut: FanOut, item: Item) => R): R | undefined {
    const fanOut = this.get(ref);
    if (fanOut === undefined) this.#wakeRun(ref);
    return fanOut?.change(ref.index, (item) =>
      item.job === job ? change(fanOut, item) : undefined,
    );
  }

  /**
   * Some backends first run a procedure on an empty cache to find its reads. All items then look
   * damaged. The wake-up is deferred in that case, so that this pass does not read the run.
   */
  #wakeRun(ref: FanOutRef): void {
    const fanOut = this.get(ref);
    this.#runs.sagas.wake({ prefix: ref.prefix, id: ref.id }, fanOut?.items.hasMetDamage ?? true);
  }

  #open({ id, nonce, step }: FanOutRef, items: Items | undefined): void {
    const [runs, { sagas, jobs }] = [this.#runs, this.#runs];
    const ref = { prefix: jobs.prefix, id, nonce, step };
    if (items === undefined) return void this.#known.set(fanOutPart(ref), undefined);
    const fanOut: FanOut = new FanOut(items, {
      addJob: (index) =>
        runs.addJob({ ...ref, index }, items.record, index, items.record.concurrency),
      cancelJob: (name, reason) => runs.cancelJob(name, reason),
      isRunning: (name) => runs.isRunning(name),
      startChild: (index, start) => this.#startChild({ ...ref, index }, items, start),
      readChild: (child) => sagas.of(child.prefix).read(child.id),
      reportFailure: (item) => runs.reportFailure(assignmentOf(ref, fanOut, item), item.error),
      wake: (who) =>
        who === "run" ? this.#wakeRun(ref) : runs.wake(who === "fan-out" ? ref : who),
    });
    this.#known.set(fanOutPart(ref), fanOut);
  }

  #startChild(ref: ItemRef, { record }: Items, given: unknown): RunRef | string {
    const start = childStartSchema.read(given);
    if (start === undefined) return "its worker sent invalid arguments";
    const { prefix, id, input, policy } = start;
    const { depth, heldLocks, priority, traceparent, tracedAt } = record;
    const runs = this.#runs.sagas.ifAllowed("write", start);
    if (depth >= DEPTH_MAX) return `runs cannot be nested deeper than ${DEPTH_MAX} levels`;
    if (runs === undefined) return `its worker has no permission to start ${runText(start)}`;
    if (runs.has(id)) return `${runText(start)} exists`;
    const problem = sizeProblem("the child's input", jsonBytes(input));
    if (problem !== undefined) return problem;
    const { tenant, weight } = start.tenant === undefined ? record : start;
    const parent = { ...ref, depth, heldLocks, isSingle: record.isSingle };
    const child = { input, nonce: id, traceparent, tracedAt, tenant, weight, priority, parent };
    runs.create(id, child, { policy });
    record.childPrefix = prefix;
    return { prefix, id };
  }
}

function assignmentOf({ id, nonce, step }: FanOutRef, fanOut: FanOut, item: Item): Assignment {
  const { record } = fanOut;
  const { hasChildren, hasCompensation, traceparent, tracedAt } = record;
  const { index, value, child, result } = item;
  const kind = record.isSingle ? "child" : "each";
  const { cause: error, reason = "failed", causeStep = step } = record;
  return {
    ...{ id, nonce, traceparent, tracedAt, action: itemActionOf(item, hasChildren), earlier: [] },
    step: { name: step, kind, hasCompensation: hasCompensation || undefined, result },
    item: { index, value, child, hasChildren },
    cause: error === undefined ? undefined : { reason, step: causeStep, error },
    mustFinish: fanOut.mustFinish(item) || undefined,
  };
}
