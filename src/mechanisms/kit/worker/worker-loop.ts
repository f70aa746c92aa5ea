/**
 * The loop of every primitive that runs a user's handler. It alternates between turns and starting
 * handlers. A turn stores outcomes and claims new work, in one request. Renewals have their own timer.
 *
 * Invariants:
 * - I1 The signals of running handlers abort before their claims can expire.
 * - I2 An outcome is kept and sent again until the backend has answered, even if its claim is lost.
 * - I3 One turn is in flight at a time.
 * - I4 Once a turn has succeeded, only a stop ends the worker.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { type Clock, idle } from "../../../base/ports/clock.ts";
import { isStoreReplaced } from "../../../contract/gone.ts";
import type { Attempt, ErrorListener } from "./attempt.ts";
import type { Batching } from "./attempt-batches.ts";
import { outageGraceMs } from "./attempt-history.ts";
import { Attempts } from "./attempts.ts";
import { RENEW_SHARE } from "../holds/claim.ts";
import { attemptTimeoutMs } from "../holds/renewals.ts";
import { FinalFailures } from "./final-failures.ts";
import type { PrimitiveObject } from "../object/object.ts";
import type { Outcome } from "./outcome.ts";
import { type Cargo, PendingOutcomes } from "./pending-outcomes.ts";
import { runLoop } from "./run-loop.ts";
import { isTransient } from "../object/transient.ts";
import { WakeUps } from "./wake-ups.ts";
import { waitWarner, warn } from "../object/warn.ts";
import type { Task, TurnReply, TurnRequest, WorkerEvents, WorkSource } from "./work-source.ts";
import { WorkerClaim } from "./worker-claim.ts";

/** Slow turns raise the timeout of the next turn up to this. */
const TURN_MS_MAX = 30_000;
/** A stopped worker repeats a turn sooner, because a short `drainMs` must leave time for that. */
const STOPPED_TURN_MS = 3_000;
/** Even with short claims, the pause between failed turns grows to this. */
const PAUSE_MS_MIN = 500;
/** A busy worker takes a turn shortly before its timer would renew the claim, so it usually needs one request. */
const BUSY_TURN_SHARE = 0.9 * RENEW_SHARE;

export interface WorkerSettings<T extends Task, J, D> {
  readonly createSource: (events: WorkerEvents<T>) => WorkSource<T, J, D>;
  readonly handler: (work: J) => unknown;
  /** If set, its handler runs in place of `handler`. */
  readonly batching: Batching<J> | undefined;
  readonly concurrency: number;
  readonly onError: ErrorListener<J> | undefined;
}

export class WorkerLoop<T extends Task, J, D> implements WorkerEvents<T> {
  readonly #on: PrimitiveObject;
  /** The loop's timers do not keep the process alive. `run` does, until `done` settles. */
  readonly #clock: Clock;
  readonly #source: WorkSource<T, J, D>;
  readonly #attempts: Attempts<T, J, D>;
  readonly #pending: PendingOutcomes<Attempt<T, J, D>>;
  readonly #claim: WorkerClaim;
  readonly #failures: FinalFailures<T, J, D>;
  /** A woken worker takes a turn even without capacity, so that the turn wakes another. */
  readonly #wakeUps = new WakeUps(() => this.flush());
  readonly #stopping = new AbortController();
  readonly #warnOfWait: (error?: QuorateError) => void;
  /** When to ask for work if there is capacity, by the monotonic clock. */
  #pollAt = 0;
  /** When to take a turn even without capacity. */
  #flushAt = Infinity;
  #lastTurnMs = 0;
  /** Set while turns fail. */
  #backoff: Backoff | undefined;
  #hasWorked = false;
  #wake = (): void => {};

  constructor(on: PrimitiveObject, settings: WorkerSettings<T, J, D>) {
    const { handler, onError, concurrency, batching } = settings;
    this.#on = on;
    this.#clock = idle(on.layer.clock);
    this.#warnOfWait = waitWarner(on, "a worker");
    this.#source = settings.createSource(this);
    this.#pending = new PendingOutcomes(this.#clock);
    const report = (attempt: Attempt<T, J, D>): void => {
      this.#pending.add(attempt);
      this.#wake();
    };
    const events = { onError, onEnd: report, onProgress: report, onOverrun: () => this.#wake() };
    const context = { on, source: this.#source, handler, storesFailures: true, ...events };
    this.#attempts = new Attempts(context, concurrency, batching);
    this.#failures = new FinalFailures(context, () => this.flush());
    this.#claim = new WorkerClaim(on, this.#source, {
      onLost: (reason) => this.#onClaimLost(reason),
      onRegained: () => this.#wake(),
    });
  }

  poll(): void {
    this.#pollAt = 0;
    this.#wake();
  }

  flush(): void {
    this.#flushAt = 0;
    this.#wake();
  }

  cancel(matches: (task: T) => boolean, reason: string): void {
    for (const { task } of this.#attempts.all)
      if (matches(task)) this.#attempts.cancel(task, reason);
  }

  run(signal: AbortSignal | undefined, drainMs: number): Promise<void> {
    const { idleKey } = this.#source;
    const watches = [...this.#source.watches];
    if (idleKey !== undefined)
      watches.push((until) => this.#wakeUps.watch(this.#on, idleKey, until));
    return runLoop(this.#on, signal, drainMs, {
      role: "worker",
      watches,
      onGone: () => this.poll(),
      stopping: this.#stopping.signal,
      run: () =>
        this.#loop().finally(() => {
          this.#claim.lose("the worker has stopped");
          for (const attempt of this.#attempts.all) attempt.tellUnconfirmed();
        }),
      stop: () => this.#stop(),
      interrupt: () => this.#shutDown("the connection is closing"),
      endDrain: () => this.#endDrain(drainMs),
    });
  }

  async #loop(): Promise<void> {
    for (;;) {
      if (this.#msUntilTurn() <= 0 && !(await this.#tryTurn())) return;
      const claim = this.#attempts.hasWaiting ? this.#claim.held : undefined;
      await (claim === undefined ? this.#sleep() : this.#attempts.startSome(claim));
    }
  }

  /** Returns false if the worker is done. */
  async #tryTurn(): Promise<boolean> {
    const leaves = this.#mayLeave;
    const cargo = this.#pending.take();
    try {
      await this.#turn(cargo, leaves);
    } catch (error) {
      return await this.#recover(cargo, error);
    }
    return !leaves || this.#attempts.size > 0;
  }

  get #isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  get #mayLeave(): boolean {
    return this.#isStopped && this.#attempts.size + this.#failures.size === 0;
  }

  get #capacity(): number {
    return this.#isStopped || this.#pending.isFull ? 0 : this.#attempts.capacity;
  }

  #msUntilTurn(): number {
    if (this.#mayLeave) return 0;
    const { restsUntil, batchDueAt } = this.#attempts;
    const pollAt = this.#capacity > 0 ? Math.max(this.#pollAt, restsUntil) : Infinity;
    const turnAt = Math.min(this.#pending.dueAt, this.#flushAt, pollAt, batchDueAt);
    return turnAt - this.#clock.monotonicMs();
  }

  async #sleep(): Promise<void> {
    const waitMs = this.#msUntilTurn();
    if (waitMs <= 0) return;
    const cancel = waitMs < Infinity ? this.#clock.after(waitMs, () => this.#wake()) : undefined;
    await new Promise<void>((resolve) => (this.#wake = resolve));
    cancel?.();
  }

  async #turn(cargo: Cargo<Attempt<T, J, D>>, leaves: boolean): Promise<void> {
    const sentAt = this.#clock.monotonicMs();
    const ended = cargo.items.filter((item) => item.hasOutcome).map((item) => item.attempt);
    const request = this.#requestOf(cargo, ended, leaves, sentAt);
    this.#pollAt = Infinity;
    this.#flushAt = Infinity;
    this.#wakeUps.turnBegins();

    let reply: TurnReply<T>;
    try {
      reply = await this.#source.turn(request);
    } finally {
      // An outage says nothing about how long a turn needs.
      const isOutage = this.#on.layer.keyspace.status().error !== undefined;
      this.#lastTurnMs = isOutage ? 0 : this.#clock.monotonicMs() - sentAt;
    }
    this.#hasWorked = true;
    this.#backoff = undefined;
    if (reply.is === "lost") return this.#loseAll();

    const now = this.#clock.monotonicMs();
    this.#pending.stored(cargo);
    if (this.#pending.dueAt === Infinity) this.#warnOfWait(undefined);
    for (const attempt of ended) this.#attempts.delete(attempt);
    this.#accept(reply, sentAt, now);
    this.#failures.accept(request.told, ended, reply.failures);
    this.#wakeUps.turnEnded(reply.idleSince);
    // If this turn asked for no work, poll as soon as the worker has capacity again.
    this.#pollAt = Math.min(this.#pollAt, request.want === 0 ? 0 : now + reply.pollInMs);
    // A worker with long jobs must still learn of a new policy, and of failures that it should report.
    if (this.#attempts.size > 0)
      this.#flushAt = Math.min(this.#flushAt, now + this.#source.claimMs * BUSY_TURN_SHARE);

    // A batch starts only after a turn, so that a pause of the queue applies to it.
    const hasMore = reply.tasks.length > 0 && reply.pollInMs === 0;
    const supply = { hasMore, mustDrain: reply.mustDrain === true };
    const claim = this.#claim.held;
    if (claim !== undefined && this.#attempts.startBatch(claim, now, supply))
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
  }

  #requestOf(
    { items, room }: Cargo<Attempt<T, J, D>>,
    ended: readonly Attempt<T, J, D>[],
    leaves: boolean,
    now: number,
  ): TurnRequest<T, D> {
    const attempts = this.#attempts;
    const isStopped = this.#isStopped;
    const told = this.#failures.told(room);
    return {
      reports: ended.map(({ task, outcome }) => ({ task, outcome: outcome as Outcome<D> })),
      progress: items.flatMap((item) => item.progress ?? []),
      held: () => attempts.all.filter((each) => each.isHeld).map((each) => each.task),
      told,
      wantsFailures: !isStopped && room > 0 && told.length === this.#failures.size,
      want: now < attempts.restsUntil ? 0 : Math.min(this.#capacity, room),
      sharesBursts: attempts.sharesBursts,
      busyMs: isStopped ? undefined : attempts.busyMs(new Set(ended), now),
      isStopped,
      leaves,
      timeoutMs: this.#turnTimeoutMs,
    };
  }

  /**
   * A turn whose reply is lost must be repeated before its claims end. But a turn can also wait behind
   * large calls, and would then time out again and again. So it gets twice the time of the turn before.
   */
  get #turnTimeoutMs(): number {
    const claimShareMs = attemptTimeoutMs(this.#source.claimMs);
    const usualMs = this.#isStopped ? Math.min(STOPPED_TURN_MS, claimShareMs) : claimShareMs;
    return Math.min(TURN_MS_MAX, Math.max(usualMs, 2 * this.#lastTurnMs));
  }

  /** Takes the tasks of a reply. Nothing may be awaited here, or a cancellation could pass unseen. */
  #accept(reply: TurnReply<T> & { readonly is: "ok" }, sentAt: number, now: number): void {
    const attempts = this.#attempts;
    // The backend has kept the earlier, possibly longer claim only if it still covers a task.
    if (!attempts.all.some((each) => each.isHeld && each.outcome === undefined)) this.#claim.end();
    for (const task of reply.tasks) {
      const counted = attempts.add(task, now);
      if (counted !== undefined) {
        this.#pending.delete(counted);
        counted.tellUnconfirmed();
      }
      const reason = this.#source.whyCancelled?.(task);
      if (reason !== undefined) attempts.cancel(task, reason);
    }
    if (attempts.size > 0) this.#claim.renewedByTurn(sentAt);
    if (reply.isPaused !== undefined) attempts.release(reply.isPaused);
    if (reply.isFinished === true || this.#isStopped) this.#stop();
  }

  /** Waits until the next turn may follow a failed one. Returns false if the worker is done instead. */
  async #recover(cargo: Cargo<Attempt<T, J, D>>, error: unknown): Promise<boolean> {
    if (!QuorateError.is(error) || isStoreReplaced(error)) throw error;
    // A stopped worker that holds nothing does not wait for the backend.
    if (error.code === "CLOSED" || (this.#isStopped && this.#attempts.size === 0)) return false;
    this.flush();
    const isFull = error.code === "QUOTA";
    const isRefused = !isTransient(error) && !isFull;
    // A stopped worker has no time to find out which log is the cause.
    if (isRefused && this.#isStopped && cargo.room === 0) this.#pending.dropLastProgress(error);
    if (this.#pending.failed(cargo, error)) return true;
    if (isRefused && !this.#hasWorked) throw error;
    // The connection logs an outage once for all of its workers.
    if (isRefused || isFull) this.#warnOfWait(error);
    // After an outage, the worker must report well within the grace time of its expired claims.
    const maxMs = Math.max(PAUSE_MS_MIN, outageGraceMs(this.#source.claimMs) * RENEW_SHARE);
    this.#backoff ??= new Backoff(
      { clock: this.#clock, entropy: this.#on.layer.entropy },
      { maxMs },
    );
    await this.#backoff.pause(this.#isStopped ? undefined : this.#stopping.signal);
    return true;
  }

  /** The claim can no longer be relied on. The next turn shows whether the backend has ended it. */
  #onClaimLost(reason: QuorateError): void {
    for (const attempt of this.#attempts.all) if (attempt.hasStarted) attempt.abort(reason);
    this.flush();
  }

  /** The backend has ended the claim. The outcomes may still count, so the attempts stay. */
  #loseAll(): void {
    this.#claim.lose("its claim has expired");
    const held = this.#attempts.all.filter((each) => each.isHeld);
    this.#warnOf("this worker's claims have expired", held);
    for (const attempt of held) attempt.isHeld = false;
    this.#attempts.release();
    this.flush();
  }

  #stop(): void {
    this.#stopping.abort();
    this.#attempts.release();
    this.#wake();
  }

  #endDrain(drainMs: number): void {
    const { all } = this.#attempts;
    const running = all.filter((each) => each.outcome === undefined);
    const ended = all.filter((each) => each.outcome !== undefined);
    const after = `${drainMs} ms after the worker was stopped`;
    this.#warnOf(`still running ${after}`, running);
    this.#warnOf(`outcomes not stored ${after}`, ended);
    this.#shutDown(`did not finish within drainMs (${drainMs} ms)`);
  }

  #shutDown(what: string): void {
    const remedy = "Stop the work. Another worker runs it again.";
    this.#attempts.interruptAll(fail("SHUTDOWN", { object: this.#on.object, what, remedy }));
  }

  #warnOf(what: string, attempts: readonly Attempt<T, J, D>[]): void {
    if (attempts.length > 0)
      warn(this.#on, what, attempts.map(({ task }) => task.label).join(", "));
  }
}
