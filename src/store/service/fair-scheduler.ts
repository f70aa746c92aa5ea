/**
 * Shares the single thread fairly among tasks: connections, TLS handshakes and large responses.
 *
 * A task is *light* if it has used little time recently and finishes its work within one turn.
 * Other tasks are *heavy*.
 *
 * Invariants:
 * - I1 In each event-loop turn, heavy tasks share a budget of `TURN_MS`, and light tasks share
 *   another. A task that starts within the budget runs for at most `TURN_MS`.
 * - I2 A task is queued if it has work left or the budget is spent. Light tasks go first. A heavy
 *   task never starts while heavy tasks are queued.
 * - I3 After a turn that serves queued heavy tasks, the next turn serves only light tasks. This
 *   gives the light tasks' requests time to reach the disk and complete.
 * - I4 No task starves. While heavy tasks are queued, at least one runs in every second turn.
 * - I5 Tasks report the later work that they cause, such as GC (`DEFERRED_COST_MS`). These deferred
 *   costs add up to a shared delay of at most `DEBT_MAX_MS`. Heavy tasks that added to the delay
 *   wait until it has passed.
 * - I6 Clients that have not logged in share a third budget, which is served with the heavy tasks.
 *   Beyond a burst, they get `STRANGERS_SHARE` of the time.
 * - I7 In each queue, the tasks' owners take turns, so more connections do not give a larger share.
 *
 * Deferred costs that a task does not report are not counted.
 *
 * Source: feedback queues (Corbató et al., *An Experimental Time-Sharing System*, 1962). Here a
 * task's queue depends on its recent usage, not only on its last turn.
 */
import { LeakyBucket } from "../../base/leaky-bucket.ts";
import { assert } from "../../base/assert.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Client } from "../../base/ports/network.ts";
import { RoundRobin } from "../../base/round-robin.ts";

/**
 * The time budget per event-loop turn. Light (mostly idle) tasks share one such budget, and heavy
 * (busy) tasks share another.
 */
export const TURN_MS = 1;
/** Number of small work items between clock checks. */
const CLOCK_CHECK_INTERVAL = 16;
/**
 * Limits on a task's run time, in a burst and on average. A task within both limits counts as light
 * (high priority). The limits allow about 300 requests per second.
 */
const LIGHT_BURST_MS = 2;
const LIGHT_MS_PER_SECOND = 50;
/**
 * Estimates of the work that an operation causes after it returns. Most is garbage collection, and
 * the rest is in Node itself and in event delivery. GC pauses affect all clients, and grow with the
 * number of surviving new objects.
 */
export const DEFERRED_COST_MS = {
  /**
   * The cost of opening a watch. `watchOfMany` applies once the client has `MANY_WATCHES` watches.
   */
  watch: 0.05,
  watchOfMany: 0.2,
  /** The cost of starting a TLS handshake. */
  handshake: 2,
  /** The cost of resetting or refusing an HTTP/2 stream. */
  reset: 0.02,
  /** The cost of reading a chunk from a socket. */
  read: 0.05,
} as const;
/**
 * Once a connection or stream has this many watches, its rate limit for new watches drops from
 * 20,000/s to 5,000/s. Each watch retains memory, which lengthens GC pauses for all clients.
 */
const MANY_WATCHES = 10_000;
/**
 * The maximum delay for a task that causes later work, such as GC. It must stay below one second,
 * because clients abandon a server that is silent for that long (REM-12).
 */
const DEBT_MAX_MS = 250;
/**
 * Maximum run time counted against a task for one turn. Anything longer was probably a GC pause or
 * another process.
 */
const CHARGED_MS: number = TURN_MS;
const STRANGERS_SHARE = 0.25;
const STRANGERS_BURST_MS = 100;
/** Strangers pay for pauses too, up to this per turn, so they get less of a machine that is busy. */
const STRANGERS_CHARGED_MS = 20;
/** While connections keep arriving, strangers run after each group of this size. */
const ACCEPTS_IN_A_ROW = 16;

/**
 * Estimates how much later work, mostly GC, a new watch causes. `open` is the number of watches
 * that the client already has.
 */
export function watchCostMs(open: number): number {
  return open < MANY_WATCHES ? DEFERRED_COST_MS.watch : DEFERRED_COST_MS.watchOfMany;
}

export class FairScheduler {
  readonly #clock: Clock;
  readonly #light = new RunQueue();
  readonly #heavy = new RunQueue();
  readonly #strangers = new RunQueue();
  readonly #strangersUsage = new LeakyBucket(STRANGERS_BURST_MS, 1_000 * STRANGERS_SHARE);
  /**
   * Busy tasks that are delayed because they caused later work, such as GC. They join the heavy
   * queue at `#paidMs`.
   */
  readonly #debtors = new Set<Task>();
  /** The monotonic time at which the tasks in `#debtors` may run again. */
  #paidMs = 0;
  #scheduled = false;
  #sleeping = false;
  /** Whether queued heavy (busy) tasks ran in the last event-loop turn. */
  #served = false;
  #hasAccepted = false;
  /** The connections accepted since queued strangers last ran. */
  #accepts = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Creates the handle for a task. `resume` is called when the task may run again after waiting.
   */
  task(resume: () => void, client?: TaskClient): Task {
    return new Task(this, resume, client);
  }

  /**
   * Iterates `work` over several turns and returns the yielded values. Returns undefined if
   * `isCancelled` returns true between turns.
   */
  run<T>(work: Iterable<T>, isCancelled: () => boolean): Promise<readonly T[] | undefined> {
    return new Promise((resolve, reject) => {
      const all: T[] = [];
      const pieces = work[Symbol.iterator]();
      const task = this.task(() => {
        if (isCancelled()) return resolve(undefined);
        if (!task.begin()) return;
        try {
          for (let next = pieces.next(); next.done !== true; next = pieces.next()) {
            all.push(next.value);
            if (task.isOver("large")) return;
          }
          resolve(all);
        } catch (error) {
          reject(error as Error);
        } finally {
          task.end();
        }
      });
      task.resume();
    });
  }

  /**
   * Reports a new connection. Node accepts only one per turn, and a user may be far back in the
   * kernel's queue. So queued strangers wait, which keeps the turns short.
   */
  accepted(): void {
    this.#hasAccepted = ++this.#accepts < ACCEPTS_IN_A_ROW;
  }

  /** Returns the monotonic time. Used only by `Task`. */
  nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Returns whether a task may start immediately. Used only by `Task`. */
  admits({ isLight, isStranger, hasDebt }: Priority, nowMs: number): boolean {
    if (isStranger) return this.#strangers.hasTime && this.#strangers.waiting.isEmpty;
    if (isLight) return this.#light.hasTime;
    if (hasDebt && nowMs < this.#paidMs) return false;
    return this.#heavy.hasTime && this.#heavy.waiting.isEmpty;
  }

  /**
   * Records that a task ran for `ms`, ending at `nowMs`. `deferredMs` estimates the later work that
   * the task caused, such as GC. Used only by `Task`.
   */
  spend(priority: Priority, ms: number, deferredMs: number, nowMs: number): void {
    if (ms + deferredMs === 0) return;
    this.#queueOf(priority).spentMs += ms + deferredMs;
    // Add `ms` too, because the task's own run time must not count as time spent waiting.
    const paidMs = Math.max(this.#paidMs, nowMs - ms) + ms + deferredMs;
    if (deferredMs > 0 && !priority.isStranger)
      this.#paidMs = Math.min(paidMs, nowMs + DEBT_MAX_MS);
    this.#schedule();
  }

  /** Queues a task. Used only by `Task`. */
  wait(task: Task, priority: Priority): void {
    const queue = this.#queueOf(priority);
    if (queue === this.#heavy && priority.hasDebt) this.#debtors.add(task);
    else queue.waiting.add(task.owner, task);
    this.#schedule();
  }

  #queueOf({ isLight, isStranger }: Priority): RunQueue {
    return isStranger ? this.#strangers : isLight ? this.#light : this.#heavy;
  }

  /** Removes a task from all queues. Used only by `Task`. */
  leave(task: Task): void {
    for (const { waiting } of [this.#light, this.#heavy, this.#strangers])
      waiting.delete(task.owner, task);
    this.#debtors.delete(task);
  }

  /** Schedules the next turn, which resets the budgets and serves the queues. */
  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#clock.soon(() => this.#next());
  }

  #next(): void {
    this.#scheduled = false;
    this.#light.serve();
    this.#restStrangers();
    this.#heavy.spentMs = this.#strangers.spentMs = 0;
    const debtMs = this.#debtors.size === 0 ? 0 : this.#paidMs - this.nowMs();
    if (debtMs <= 0) this.#releaseDebtors();
    const hasBacklog = (): boolean =>
      !this.#heavy.waiting.isEmpty ||
      !(this.#strangers.waiting.isEmpty || this.#strangers.isResting);
    this.#served = !this.#served && hasBacklog();
    if (this.#served) this.#heavy.serve();
    if (this.#served && !this.#hasAccepted) {
      if (this.#strangers.hasTime) this.#accepts = 0;
      this.#strangers.serve();
    }
    this.#hasAccepted = false;
    if (!this.#light.waiting.isEmpty || hasBacklog()) this.#schedule();
    else if (this.#debtors.size > 0) this.#sleep(debtMs);
  }

  /** Makes strangers rest if the last turn took them over their share. */
  #restStrangers(): void {
    const { spentMs } = this.#strangers;
    if (spentMs === 0 || this.#strangersUsage.spend(this.nowMs(), spentMs)) return;
    this.#strangers.isResting = true;
    this.#clock.after(Math.ceil(spentMs / STRANGERS_SHARE), () => {
      this.#strangers.isResting = false;
      this.#schedule();
    });
  }

  #releaseDebtors(): void {
    for (const task of this.#debtors) this.#heavy.waiting.add(task.owner, task);
    this.#debtors.clear();
  }

  #sleep(ms: number): void {
    if (this.#sleeping) return;
    this.#sleeping = true;
    this.#clock.after(Math.max(0, ms), () => {
      this.#sleeping = false;
      this.#schedule();
    });
  }
}

/** Determines which queue a task joins. */
interface Priority {
  readonly isLight: boolean;
  readonly isStranger: boolean;
  readonly hasDebt: boolean;
}

type TaskClient = Pick<Client, "isStranger" | "owner">;

/**
 * A queue of tasks with the same priority. It also tracks how much time these tasks have used
 * in this event-loop turn.
 */
class RunQueue {
  readonly waiting: RoundRobin<Task> = new RoundRobin();
  spentMs = 0;
  isResting = false;

  get hasTime(): boolean {
    return this.spentMs < TURN_MS && !this.isResting;
  }

  /** Resets the time budget, then runs queued tasks until the budget is spent. */
  serve(): void {
    this.spentMs = 0;
    // A task with work left queues itself again.
    while (this.hasTime && !this.waiting.isEmpty) this.waiting.take()?.serve();
  }
}

/** A task's handle for taking turns on the scheduler. */
export class Task {
  readonly #scheduler: FairScheduler;
  /** Called when the task may run again after waiting. */
  readonly resume: () => void;
  readonly #usage = new LeakyBucket(LIGHT_BURST_MS, LIGHT_MS_PER_SECOND);
  #state: "idle" | "called" | "working" = "idle";
  readonly #client: TaskClient | undefined;
  /** The owner under which the task was last queued. */
  owner = "";
  /** The task's priority when its current work began. */
  #began: Priority;
  #isLight = true;
  /** Whether the task is queued. It may still be finishing its current work item. */
  #waits = false;
  #beganMs = 0;
  #pieces = 0;
  /** The estimated later work, such as GC, that the task caused when it last ran. */
  #deferredMs = 0;

  constructor(scheduler: FairScheduler, resume: () => void, client: TaskClient | undefined) {
    this.#scheduler = scheduler;
    this.resume = resume;
    this.#client = client;
    this.#began = this.#priority;
  }

  /** Whether the task is queued. If so, the scheduler will call `resume`. */
  get waits(): boolean {
    return this.#waits;
  }

  /**
   * Returns true if the task is allowed to run now. The task must then call `end` when it stops.
   * Otherwise queues the task and returns false.
   */
  begin(): boolean {
    assert(this.#state !== "working", "a turn begins once");
    if (this.#waits) return false;
    this.#beganMs = this.#scheduler.nowMs();
    if (this.#state !== "called") {
      this.#isLight = this.#usage.spend(this.#beganMs, 0);
      if (!this.#scheduler.admits(this.#priority, this.#beganMs)) {
        this.wait();
        return false;
      }
    }
    this.#began = this.#priority;
    this.#state = "working";
    this.#pieces = 0;
    this.#deferredMs = 0;
    return true;
  }

  /**
   * Call after each work item. Returns true if the task must pause, in which case the task has been
   * queued.
   */
  isOver(piece: "small" | "large" = "small"): boolean {
    if (this.#waits) return true;
    if (this.#state === "working") {
      if (piece === "small" && ++this.#pieces % CLOCK_CHECK_INTERVAL !== 0) return false;
      if (this.#scheduler.nowMs() - this.#beganMs < TURN_MS) return false;
      // A task that uses its whole time slice becomes heavy (low priority), regardless of its
      // recent usage.
      this.#isLight = false;
    }
    this.wait();
    return true;
  }

  /** Records that the task's current work will cause `ms` of later work, such as GC. */
  charge(ms: number): void {
    this.#deferredMs += ms;
  }

  end(): void {
    assert(this.#state === "working", "end() follows begin()");
    this.#state = "idle";
    const nowMs = this.#scheduler.nowMs();
    const tookMs = Math.min(nowMs - this.#beganMs, CHARGED_MS);
    if (!this.#usage.spend(nowMs, tookMs + this.#deferredMs)) this.#isLight = false;
    const spentMs = this.#began.isStranger
      ? Math.min(nowMs - this.#beganMs, STRANGERS_CHARGED_MS)
      : tookMs;
    this.#scheduler.spend(this.#began, spentMs, this.#deferredMs, nowMs);
  }

  /** Queues the task. */
  wait(): void {
    if (this.#waits) return;
    this.#waits = true;
    this.owner = this.#client?.owner ?? "";
    this.#scheduler.wait(this, this.#priority);
  }

  get #priority(): Priority {
    const isStranger = this.#client?.isStranger === true;
    return { isLight: this.#isLight, isStranger, hasDebt: this.#deferredMs > 0 };
  }

  /** Removes the task from the scheduler's queues. */
  leave(): void {
    this.#waits = false;
    this.#scheduler.leave(this);
  }

  /** Runs the task. The scheduler calls this when the task reaches the front of its queue. */
  serve(): void {
    assert(this.#state === "idle", "the task has ended its previous turn");
    this.#waits = false;
    this.#state = "called";
    this.resume();
    if (this.#state === "called") this.#state = "idle";
  }
}

/** Runs long jobs one at a time, so that their owner gets only one share of the scheduler. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(work: () => Promise<T>): Promise<T> {
    const next = this.#last.then(work);
    this.#last = next.catch(() => {});
    return next;
  }
}
