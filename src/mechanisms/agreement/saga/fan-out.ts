/**
 * The state machine of the items of an `each` or `child` step. An item is a job, or a child run.
 *
 * Invariants:
 * - I1 At most `concurrency` items are in progress. An item that needs attention counts as one.
 * - I2 Once an item has failed for good, no worker begins another, unless `onFailure` is "collect".
 * - I3 Compensation starts when no item is running. It reaches each item that may have begun.
 * - I4 One call changes a bounded number of items. If more are due, the fan-out wakes itself.
 * - I5 An item reads its child's state only after the child has applied the item's latest command.
 */
import type { End } from "../../assignment/queue/jobs.ts";
import type { Tries } from "../../assignment/queue/layout.ts";
import { PAGE_BYTES } from "../../kit/records/procedure.ts";
import {
  type FanOutRecord,
  type Item,
  itemActionOf,
  RESULTS_BYTES_MAX,
  OPEN_RANKS,
} from "./item-layout.ts";
import type { Items } from "./items.ts";
import {
  failuresOf,
  heldLocksOf,
  isRetrying,
  jsonBytes,
  type Run,
  type RunRef,
  runText,
  shortened,
  sizeProblem,
  type Step,
  compensatedText,
} from "./layout.ts";
import { type Effects, type FanOutStatus, isPassedPivot, isPastPivot, RULES } from "./machine.ts";

/** What a fan-out does outside its own keys. */
export interface FanOutEffects extends Pick<Effects, "cancelJob" | "isRunning"> {
  addJob(index: number): string;
  /** Returns the new run, or why it cannot start. */
  startChild(index: number, start: unknown): RunRef | string;
  readChild(child: RunRef): Run | undefined;
  /** Stores the failure of a child for a worker's listener. */
  reportFailure(item: Item): void;
  wake(who: "fan-out" | "run" | RunRef): void;
}

/** One deadline's transaction can start or cancel the jobs of this many items. */
const PAGE = 6;

/** Reports whether a child needs attention after a skip. A repeated call must not skip that failure too. */
export function hasFailedAgain({ command, state, isSpent }: Item): boolean {
  return (
    command === "skip" &&
    !isSpent &&
    (state === "needs-attention" || state === "compensation-failed")
  );
}

/**
 * Reports whether a pivot of an ended child or of its descendants may have had an effect that
 * remains. A replacement for the child would run that pivot again, with another key.
 */
function hasKeptPivot({ steps, endedAt }: Run): boolean {
  const isKept = (step: Step): boolean =>
    isPassedPivot(step) && !(step.hasCompensation && step.state === "compensated");
  return endedAt !== undefined && steps.some((step) => isKept(step) || step.items?.hasKeptPivot);
}

export class FanOut {
  readonly items: Items;
  readonly record: FanOutRecord;
  readonly #effects: FanOutEffects;

  constructor(items: Items, effects: FanOutEffects) {
    [this.items, this.record, this.#effects] = [items, items.record, effects];
  }

  get status(): FanOutStatus {
    const [{ items }, { cause, hasChildren }] = [this, this.record];
    if (this.#next() !== undefined || items.count("running", "waiting", "compensating") > 0)
      return cause !== undefined ? "compensating" : hasChildren ? "waiting" : "running";
    if (cause === undefined)
      return this.#isHalted || items.count("needs-attention") > 0 ? "failed" : "done";
    if (items.count("compensation-failed") > 0) return "compensation-failed";
    return items.count("compensation-skipped") > 0 ? "compensation-skipped" : "compensated";
  }

  /** True if a child needs attention. Its siblings may wait for its locks, and so never end. */
  get hasStuckChild(): boolean {
    const { cause, hasChildren, sweep } = this.record;
    const state = cause === undefined ? "needs-attention" : "compensation-failed";
    return hasChildren === true && sweep === undefined && this.items.count(state) > 0;
  }

  /** The error of the first item that needs attention. */
  get error(): string {
    const [first] = this.items.scan("o", 1);
    const item = first && this.items.get(first.index);
    return item === undefined ? "an item has failed" : this.#errorOf(item);
  }

  /** Records an event of one item with `change`, and starts the item that can follow it. */
  change<R>(index: number, change: (item: Item) => R): R | undefined {
    return this.advance(1, () => this.items.change(index, change));
  }

  /** Changes up to `most` items that are due. Wakes the run if the status changes or was a failure. */
  advance<R>(most: number = PAGE, change?: () => R): R | undefined {
    const [before, bytesMax] = [this.status, this.items.readBytes + PAGE_BYTES];
    const result = change?.();
    for (let left = most; left > 0 && this.items.readBytes < bytesMax; left--) this.#next()?.();
    if (this.#next() !== undefined) this.#effects.wake("fan-out");
    if (this.status !== before || before.endsWith("failed")) this.#effects.wake("run");
    return result;
  }

  /** Makes the items compensate. Copies `run`'s current locks and `isForced` for the children. */
  undo(cause: string, run?: Run): void {
    const { record } = this;
    if (run !== undefined) [record.isForced, record.heldLocks] = [run.isForced, heldLocksOf(run)];
    if (record.cause !== undefined) return;
    [record.cause, record.skips] = [run?.cause?.error ?? cause, undefined];
    if (run !== undefined) [record.reason, record.causeStep] = [run.reason, run.cause?.step];
    this.#startSweep("stop");
  }

  retry(): void {
    this.#startSweep("retry");
  }

  /** "failed" skips the items that have failed or will fail. "all" skips every unfinished item. */
  skip(which: "failed" | "all"): void {
    this.record.skips = which;
    this.#startSweep("skip");
  }

  /** Skips one item. Returns why its result does not fit, if so. */
  skipItem(index: number, result: unknown): string | undefined {
    this.#startSweep("resume");
    return this.items.change(index, (item) => this.#setGiven(item, result) ?? this.#skip(item));
  }

  /** Replaces the result of an item that has ended. Returns why it does not fit, if so. */
  correct(index: number, result: unknown): string | undefined {
    const { record } = this;
    record.corrections = (record.corrections ?? 0) + 1;
    return this.items.change(index, (item) => {
      record.resultBytes = Math.max(0, record.resultBytes - jsonBytes(item.result ?? undefined));
      [item.state, item.result] = ["skipped", undefined];
      return this.#setGiven(item, result);
    });
  }

  /**
   * Cancels the job of an item that no worker can run. With `isRetry`, adds a new job. Otherwise
   * marks the item as failed, so that it can be skipped.
   */
  dropJob(index: number, isRetry: boolean): void {
    this.items.change(index, (item) => {
      this.#reopen(item);
      this.#effects.cancelJob(item.job ?? "", "");
      const isUndoing = item.state === "compensating";
      item.job = isRetry ? this.#effects.addJob(index) : undefined;
      if (!isRetry) item.state = isUndoing ? "compensation-failed" : "failed";
    });
  }

  /** Records a claim. `cause` is set if an ancestor has begun to compensate. */
  claimed(item: Item, cause: string | undefined): void {
    const { record } = this;
    if (cause !== undefined && record.cause === undefined) record.reason = "cancelled";
    if (cause !== undefined) this.undo(cause);
    if (item.state !== "running") return;
    item.isClaimed = true;
    // After another item has failed, an item that never began returns to "pending".
    // The next retry or skip starts it.
    const isHeld = this.#isHalted && !item.claims && !item.child;
    if (isHeld || record.cause !== undefined)
      this.#effects.cancelJob(item.job ?? "", record.cause ?? "another item has failed");
    item.claims = (item.claims ?? 0) + 1;
  }

  /** Reports whether the item's job should go on after its attempts. A failure would stop the run for good. */
  mustFinish(item: Item): boolean {
    const { cause, skips, collects, isPastPivot: goesOn } = this.record;
    if (skips !== undefined) return false;
    return (
      itemActionOf(item) === "compensate" || (cause === undefined && goesOn === true && !collects)
    );
  }

  /** Records that the item has used up its attempts. If it keeps its job, that goes on retrying. */
  markFailed(item: Item, tries: Tries): void {
    const stack = tries.history?.at(-1)?.stack;
    this.#fail(item, tries.error ?? "its job has ended", stack && shortened(stack));
  }

  jobEnded(item: Item, tries: Tries, end: End): void {
    this.#reopen(item);
    const [{ record }, action] = [this, itemActionOf(item, this.record.hasChildren)];
    item.job = undefined;
    if (end.is === "failed") return this.markFailed(item, tries);
    const problem = action === "run" ? this.#setResult(item, end.result) : undefined;
    if (action === "compensate") {
      item.state = end.is === "done" ? "compensated" : "compensation-skipped";
      // Drop `claims` so that the record does not grow. A full store can then still compensate.
      item.claims = undefined;
    } else if (end.is === "cancelled" || (action === "prepare" && record.cause !== undefined)) {
      const held = record.skips === "all" ? "skipped" : "pending";
      item.state = record.cause === undefined ? held : "cancelled";
      if (item.state === "pending" && !this.#isHalted) this.#start(item);
    } else if (action === "prepare") {
      const child = this.#effects.startChild(item.index, end.result);
      if (typeof child === "string") this.#fail(item, child);
      else [item.state, item.child] = ["waiting", child];
    } else if (problem === undefined)
      [item.state, item.isOk] = ["done", record.collects || undefined];
    else this.#fail(item, `the handler succeeded, but its result cannot be stored: ${problem}`);
  }

  /** Brings an item up to date with its child. */
  followChild(item: Item): void {
    const { child, state, error: before, commands = 0 } = item;
    const isUndoing = state === "compensating" || state === "compensation-failed";
    if (!child || !(isUndoing || state === "waiting" || state === "needs-attention")) return;
    const [run, name] = [this.#effects.readChild(child), runText(child)];
    if (run !== undefined && (run.parent?.commands ?? 0) < commands) return;
    const failed = (error: string): void => {
      this.#fail(item, `${name} ${error}`);
      if (item.state !== state) this.#effects.reportFailure(item);
    };
    item.isSpent = run === undefined || run.state === "compensated" || undefined;
    item.error = undefined;
    if (run !== undefined && hasKeptPivot(run)) this.record.hasKeptPivot = true;
    if (run === undefined)
      failed("is missing or unreadable. Do or undo its work by hand, and skip it");
    else if (run.state === "needs-attention") {
      item.state = isUndoing ? "compensation-failed" : "needs-attention";
      item.error = shortened(`${name} needs attention: ${failuresOf(run)}`);
      if (item.error !== before) this.record.stuckChildren = (this.record.stuckChildren ?? 0) + 1;
    } else if (!isUndoing) {
      if (item.isSpent && hasKeptPivot(run))
        failed(
          `has kept its pivot, which may have had an effect. So retry does not replace it. Finish its work by hand, and skip it. It ${compensatedText(run)}`,
        );
      else if (run.state === "compensated") failed(compensatedText(run));
      else if (this.record.cause !== undefined) this.#command(item, "undo");
      else if (run.state === "done") this.#start(item);
      else item.state = "waiting";
    } else if (run.cause !== undefined) item.state = item.isSpent ? "compensated" : "compensating";
    else if (!isPastPivot(run)) this.#command(item, "undo");
    else if (item.isKept || this.record.skips)
      item.state = run.state === "done" ? "compensation-skipped" : "compensating";
    else failed("is past its pivot");
  }

  get #isHalted(): boolean {
    return !this.record.collects && this.items.count("failed") > 0;
  }

  /** Returns the next change that is due, without making it. */
  #next(): (() => void) | undefined {
    const { items, record } = this;
    const { sweep, begun, undone = 0, concurrency } = record;
    if (record.damaged !== undefined)
      return () => items.hasMetDamage || items.replaceDamaged((item) => this.#failLost(item));
    if (sweep !== undefined) return () => this.#sweepOne(sweep);
    if (record.cause === undefined) {
      const hasRoom = items.count("running", "waiting", "needs-attention") < concurrency;
      if (!hasRoom || this.#isHalted || begun >= record.count) return undefined;
      return () => items.begin((item) => this.#start(item));
    }
    // Even if no compensation is recorded, one item gets a job: a newer worker may have added one.
    const hasAsked = Object.keys(record.counts).some((state) => state.startsWith("compensat"));
    if (undone >= begun || (hasAsked && !record.hasCompensation && !record.hasChildren))
      return undefined;
    const hasRoom = items.count("compensating", "compensation-failed") < concurrency;
    if (!hasRoom || items.count("running") > 0) return undefined;
    return () => {
      record.undone = undone + 1;
      items.change(begun - record.undone, (item) => this.#undo(item));
    };
  }

  #startSweep(action: NonNullable<FanOutRecord["sweep"]>["do"]): void {
    this.record.sweep = { do: action, after: "" };
    this.#effects.wake("fan-out");
  }

  #sweepOne(sweep: NonNullable<FanOutRecord["sweep"]>): void {
    const [{ record }, [next]] = [this, this.items.scan("o", 1, sweep.after)];
    record.sweep = next && { ...sweep, after: next.entry };
    if (next === undefined) return;
    this.items.change(next.index, (item) => {
      const { state, job } = item;
      if (job !== undefined && (sweep.do === "stop" || record.skips === "all")) {
        this.#reopen(item);
        const tries = this.#effects.cancelJob(job, record.cause ?? "skipped");
        if (tries) this.jobEnded(item, tries, { is: "cancelled" });
      } else if (sweep.do === "stop") {
        if (state === "waiting" || state === "needs-attention") this.#command(item, "undo");
      } else if (state === "pending") {
        if (record.cause === undefined && !this.#isHalted) this.#start(item);
      } else if (sweep.do === "skip" && this.isStuck(item)) this.#skip(item);
      else if (sweep.do === "retry" && this.isStuck(item)) this.#retry(item);
    });
  }

  /** Reports whether an item waits for an operator. */
  isStuck({ state }: Item): boolean {
    if (this.record.cause !== undefined) return state === "compensation-failed";
    return state === "needs-attention" || (state === "failed" && !this.record.collects);
  }

  #start(item: Item): void {
    const isUndoing = this.record.cause !== undefined;
    if (this.record.skips === "all") item.state = isUndoing ? "compensation-skipped" : "skipped";
    else {
      item.state = isUndoing ? "compensating" : "running";
      item.job = this.#effects.addJob(item.index);
    }
  }

  #undo(item: Item): void {
    if (item.state.startsWith("compensat")) return;
    if (item.isLost) this.#failLost(item);
    else if (item.child !== undefined && !item.isSpent) this.#command(item, "undo");
    else if (!this.record.hasChildren && RULES.mayHaveRun(item)) this.#start(item);
  }

  /**
   * Fails an item whose record is lost. Its job or child may still be running, so only an operator
   * can start its compensation.
   */
  #failLost(item: Item): void {
    if (this.record.cause !== undefined && item.claims) item.state = "compensating";
    const remedy = this.#canRepeat(item) ? "" : ". Do or undo its work by hand, and skip it";
    this.#fail(item, `its record is missing or unreadable${remedy}`);
  }

  #canRepeat({ isLost, value }: Item): boolean {
    return !isLost || (value !== undefined && !this.record.hasChildren);
  }

  #retry(item: Item): void {
    if (!this.#canRepeat(item) || !this.#endRetries(item)) return;
    if (item.child !== undefined && item.state !== "failed") return this.#command(item, "retry");
    if (item.isSpent) {
      const child = item.child && this.#effects.readChild(item.child);
      if (child === undefined || hasKeptPivot(child)) return;
      item.child = item.isSpent = item.command = item.commands = undefined;
    }
    item.error = item.stack = item.isLost = undefined;
    this.#start(item);
  }

  /** Takes its job from an item that `isRetrying`. If an attempt is running, reopens the item and returns false. */
  #endRetries(item: Item): boolean {
    if (item.job === undefined) return true;
    if (this.#effects.isRunning(item.job)) {
      this.#reopen(item);
      return false;
    }
    this.#effects.cancelJob(item.job, "");
    item.job = undefined;
    return true;
  }

  /** Undoes `markFailed` for an item that still has its job. */
  #reopen(item: Item): void {
    if (!isRetrying(item)) return;
    // The failure may have held back other items. A sweep that is under way reaches those last.
    const { sweep } = this.record;
    const isUnderWay = sweep !== undefined && sweep.after < (OPEN_RANKS.pending ?? "");
    if (item.state === "failed" && !isUnderWay) this.#startSweep(sweep?.do ?? "resume");
    item.state = item.state === "failed" ? "running" : "compensating";
    item.error = undefined;
    item.stack = undefined;
  }

  #skip(item: Item): undefined {
    if (!this.#endRetries(item)) return;
    if (item.state === "failed") item.state = "skipped";
    else if (item.child === undefined || item.isSpent) item.state = "compensation-skipped";
    else if (!hasFailedAgain(item)) {
      item.isKept = this.record.cause !== undefined || undefined;
      this.#command(item, "skip");
    }
  }

  #command(item: Item, command: Item["command"]): void {
    [item.command, item.commands] = [command, (item.commands ?? 0) + 1];
    item.state = this.record.cause === undefined ? "waiting" : "compensating";
    if (item.child === undefined) return;
    this.#effects.wake(item.child);
    // A missing child will never wake this item, so update the item now.
    if (this.#effects.readChild(item.child) === undefined) this.followChild(item);
  }

  #fail(item: Item, error: string, stack?: string): void {
    const { skips, collects, isPastPivot: goesOn, isSingle } = this.record;
    [item.error, item.stack] = [shortened(error), stack];
    if (itemActionOf(item) === "compensate")
      item.state = skips ? "compensation-skipped" : "compensation-failed";
    // An earlier `skip` covers later failures only in a list, and only after the pivot.
    else item.state = skips && goesOn && !isSingle && !collects ? "skipped" : "failed";
    if (item.state === "failed" && !collects && !goesOn) this.undo(this.#errorOf(item));
  }

  #errorOf({ index, error = "" }: Item): string {
    return this.record.isSingle ? error : shortened(`item ${index}: ${error}`);
  }

  /** An operator who gives a result has done the item by hand. */
  #setGiven(item: Item, result: unknown): string | undefined {
    if (result !== undefined) item.isOk = this.record.collects || undefined;
    return this.#setResult(item, result);
  }

  /** Stores an item's result, or returns why it does not fit. */
  #setResult(item: Item, result: unknown): string | undefined {
    if (result === undefined) return undefined;
    // Count `null` as 0 bytes. If all results are `null`, readers then need not fetch the items.
    const [{ record }, bytes] = [this, jsonBytes(result ?? undefined)];
    if (record.resultBytes + bytes > RESULTS_BYTES_MAX)
      return `the results of all items are limited to ${RESULTS_BYTES_MAX} bytes`;
    const problem = sizeProblem("the result", bytes);
    if (problem === undefined)
      [item.result, record.resultBytes] = [result, record.resultBytes + bytes];
    return problem;
  }
}
