/**
 * The worker loop of every primitive that runs a user's handler. It alternates between turns and
 * starting handlers. A turn stores outcomes, renews all claims and claims new work.
 *
 * Invariants:
 * - I1 The signals of running handlers abort before their claims can expire.
 * - I2 An outcome is kept and sent again until the backend has answered, even if its claim is lost.
 * - I3 The worker yields to the event loop after starting each handler. After `SLICE_MS` of
 *   starting handlers, it takes any turn that is due.
 * - I4 Once a turn has succeeded, only a stop ends the worker.
 * - I5 After a stop, a small turn passes a large transfer, which may outlast `drainMs`. Outcomes stay
 *   on the main connection until the spare one is open, because that may never happen.
 * - I6 A group of such turns lets the renewals in flight go first. So a renewal waits for one group at most.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { type Clock, idle } from "../../base/ports/clock.ts";
import {
  requireCallback,
  requireKnownOptions,
  type OptionNames,
} from "../../contract/call-options.ts";
import { epochOf } from "../../contract/epoch.ts";
import { isStoreReplaced } from "../../contract/gone.ts";
import type { Keyspace } from "../../contract/keyspace.ts";
import { passingCalls, whileBlocked } from "../../contract/spare.ts";
import { Attempt, type AttemptContext, type ErrorListener } from "./attempt.ts";
import { AttemptBatches, type Batching } from "./attempt-batches.ts";
import { outageGraceMs } from "./attempt-history.ts";
import { Claim, RENEW_SHARE, renewalTimeoutMs, SAFE_SHARE } from "./claim.ts";
import { waitWarner, warn } from "./warn.ts";
import { FinalFailures } from "./final-failures.ts";
import type { PrimitiveObject } from "./object.ts";
import { type Outcome, UNSTARTED } from "./outcome.ts";
import { GROUP_MS } from "./passing-groups.ts";
import { PendingOutcomes } from "./pending-outcomes.ts";
import { waitBounded } from "./retry-release.ts";
import { runLoop } from "./run-loop.ts";
import { isTransient } from "./transient.ts";
import { WakeUps } from "./wake-ups.ts";
import type { Task, TurnReply, TurnRequest, WorkerEvents, WorkSource } from "./work-source.ts";

/** The options of every worker. `J` is the handler's argument. */
export interface WorkOptions<J = unknown> {
  /**
   * The maximum number of handlers that run at once in this worker. Default: 1, unless the method
   * says otherwise.
   */
  readonly concurrency?: number | undefined;
  /** Stops the worker. It takes no more work, and lets running handlers finish. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long running handlers may finish after a stop, in ms. Then their signals abort with
   * SHUTDOWN, and the logger gets their names. Default: 25,000.
   */
  readonly drainMs?: number | undefined;
  /**
   * Receives the error of each failed attempt, instead of the logger. Each final failure reaches
   * one worker at least once, even if no handler threw. With neither `onError` nor a logger, a
   * final failure is printed to standard error. If the payload is gone or the worker's schema
   * refuses it, the logger gets the failure instead.
   */
  readonly onError?: ErrorListener<J> | undefined;
}

export interface Work {
  /**
   * Resolves when the worker has stopped and its outcomes are stored, or 2 s after `drainMs` at the
   * latest. Rejects only if the backend refuses the worker from the start, for example with
   * PERMISSION_DENIED. The worker waits out every later fault.
   */
  readonly done: Promise<void>;
}

export const WORK_OPTIONS: OptionNames<WorkOptions> = {
  concurrency: true,
  signal: true,
  drainMs: true,
  onError: true,
};

const DRAIN_MS = 25_000;
/** With this much of `drainMs` left, a stopped worker no longer waits for room, unless the link is slow. */
const HURRY_MS = 5_000;
/** Half of such a claim is enough for a renewal that waits behind a group of passing turns. */
const PATIENT_CLAIM_MS = 20_000;
/** A turn that only confirms failures has room for this many. */
const TOLD_ALONE = 8;
const TIMER_MS_MAX = 0x7fff_ffff;
/** Even with short claims, the pause between failed turns grows to this. */
const PAUSE_MS_MIN = 500;
/** The timeout after a turn has lost against other writers. It leaves time for them to pause. */
const CONTENDED_TURN_MS = 3_000;
/** Heartbeats end if outcomes cannot be stored for this long. Their tasks must not block others for ever. */
const STARVED_MS = 10_000;
/** The worker starts handlers for at most this long before it checks whether a turn is due. */
const SLICE_MS = 50;
/** A worker claims only as many tasks as it can start within this time. */
const START_MS = 250;

/**
 * Checks the arguments and starts a worker. With `batching`, its handler runs in place of `handler`.
 * Throws INVALID, or CLOSED.
 */
export function startWorker<T extends Task, J, D>(
  on: PrimitiveObject,
  createSource: (events: WorkerEvents<T>) => WorkSource<T, J, D>,
  handler: (work: J) => unknown,
  options: WorkOptions<J>,
  batching?: Batching<J>,
): Work {
  requireKnownOptions(on.object, options, WORK_OPTIONS);
  const { concurrency = 1, onError } = options;
  on.requireCount("concurrency", concurrency);
  const drainMs = readDrainMs(on, handler, options);
  const worker = new Worker(on, createSource, handler, concurrency, onError, batching);
  return { done: worker.run(options.signal, drainMs) };
}

/** Checks the handler and the options that all workers share, and returns `drainMs`. */
export function readDrainMs<J>(
  on: PrimitiveObject,
  handler: (work: J) => unknown,
  { drainMs = DRAIN_MS, onError }: WorkOptions<J>,
): number {
  if (!(typeof drainMs === "number" && drainMs >= 0 && drainMs <= TIMER_MS_MAX))
    throw on.invalidValue("drainMs", drainMs, "Give milliseconds, up to 24 days.");
  requireCallback(on.object, handler);
  if (onError !== undefined && typeof onError !== "function")
    throw on.invalidValue("onError", onError, "Give a function.");
  return drainMs;
}

/** A renewal for the rest of `drainMs`. `ms` is 0 until it has succeeded. */
interface Hold {
  readonly sentAt: number;
  readonly epoch: number;
  readonly via: Keyspace;
  ms: number;
}

class Worker<T extends Task, J, D> implements WorkerEvents<T> {
  readonly #on: PrimitiveObject;
  /** The loop's timers do not keep the process alive. `run` does, until `done` settles. */
  readonly #clock: Clock;
  readonly #context: AttemptContext<T, J, D> & { readonly source: WorkSource<T, J, D> };
  readonly #concurrency: number;
  readonly #batches: AttemptBatches<T, J, D> | undefined;
  readonly #stopping = new AbortController();
  /** All attempts whose outcomes are not stored yet, by the key of their task. */
  readonly #attempts = new Map<string, Attempt<T, J, D>>();
  /** The attempts that have not started, oldest first. */
  readonly #waiting = new Set<Attempt<T, J, D>>();
  readonly #pending: PendingOutcomes<Attempt<T, J, D>>;
  readonly #failures: FinalFailures<T, J, D>;
  /** A woken worker takes a turn even without capacity, so that the turn wakes another. */
  readonly #wakeUps = new WakeUps(() => this.flush());
  /** The attempt that must run alone. */
  #alone: Attempt<T, J, D> | undefined;
  /** Covers all attempts that the worker holds. */
  #claim: Claim | undefined;
  /** When to ask for work, and when to take a turn even without capacity. */
  #pollAt = 0;
  #renewAt = Infinity;
  /** Unlike `#renewAt`, this changes only after a successful turn. */
  #renewalDueAt = Infinity;
  #hold: Hold | undefined;
  /** An estimate of how many tasks can start within `START_MS`. */
  #startLimit = Infinity;
  /** True if the next turn only confirms failures. */
  #confirms = false;
  /** Aborts the last turn that got extra time for a large outcome. */
  #longTurn: AbortController | undefined;
  /** True if a slow transfer has blocked the connection during the latest turn. */
  #wasBlocked = false;
  /** True if a blocked turn may have claimed tasks. A stopped worker then tries to give them back. */
  #mayHold = false;
  /** True if the worker has aborted the latest turn, so that the next can pass a transfer (I5). */
  #gaveWay = false;
  /** True if the latest turn went on the spare connection. */
  #usesSpare = false;
  /** True once the spare connection of a leaving worker has failed. */
  #lacksSpare = false;
  #hasWorked = false;
  /** True if the latest turn has waited for other writers, and has not succeeded. */
  #isContended = false;
  /** Since when outcomes have waited for other writers, by the monotonic clock. */
  #starvedAt: number | undefined;
  #wake = (): void => {};

  constructor(
    on: PrimitiveObject,
    createSource: (events: WorkerEvents<T>) => WorkSource<T, J, D>,
    handler: (work: J) => unknown,
    concurrency: number,
    onError: ErrorListener<J> | undefined,
    batching: Batching<J> | undefined,
  ) {
    this.#on = on;
    this.#clock = idle(on.layer.clock);
    this.#concurrency = concurrency;
    this.#batches = batching && new AttemptBatches(on, batching, concurrency);
    this.#pending = new PendingOutcomes(this.#clock, on.layer.keyspace);
    const onEnd = (attempt: Attempt<T, J, D>): void => {
      this.#waiting.delete(attempt);
      this.#pending.add(attempt);
      this.#endLongTurnIfDue();
      this.#wake();
    };
    const onProgress = (attempt: Attempt<T, J, D>): void => {
      // A handler can go on after its outcome is stored.
      if (this.#attempts.get(attempt.task.key) !== attempt) return;
      this.#pending.add(attempt);
      this.#wake();
    };
    const source = createSource(this);
    this.#context = { on, source, handler, onError, onEnd, onProgress, storesFailures: true };
    this.#failures = new FinalFailures(this.#context, () => this.flush());
  }

  poll(): void {
    this.#pollAt = 0;
    this.#wake();
  }

  flush(): void {
    this.#renewAt = 0;
    this.#wake();
  }

  cancel(matches: (task: T) => boolean, reason: string): void {
    for (const attempt of this.#attempts.values())
      if (matches(attempt.task)) this.#cancel(attempt, reason);
  }

  #cancel(attempt: Attempt<T, J, D>, reason: string): void {
    const object = `${attempt.task.label} of ${this.#on.object}`;
    const what = `was cancelled: ${reason}`;
    this.#interrupt([attempt], fail("CANCELLED", { object, what, remedy: "Stop the work." }));
  }

  run(signal: AbortSignal | undefined, drainMs: number): Promise<void> {
    const { idleKey } = this.#context.source;
    const watches = [...this.#context.source.watches];
    if (idleKey !== undefined)
      watches.push((until) => this.#wakeUps.watch(this.#on, idleKey, until));
    return runLoop(this.#on, signal, drainMs, {
      role: "worker",
      watches,
      onGone: () => this.poll(),
      stopping: this.#stopping.signal,
      run: () =>
        this.#loop().finally(() => {
          this.#pending.release();
          this.#claim?.lose("the worker has stopped");
          for (const attempt of this.#attempts.values()) attempt.tellUnconfirmed();
        }),
      stop: () => {
        this.#finishWithin(drainMs);
        this.#stop();
      },
      interrupt: () => {
        this.#finishWithin(DRAIN_MS);
        this.#shutDown("the connection is closing");
      },
      endDrain: () => this.#endDrain(drainMs),
    });
  }

  #finishWithin(ms: number): void {
    this.#pending.endsAt = Math.min(this.#pending.endsAt, this.#clock.monotonicMs() + ms);
  }

  /** From this monotonic time on, outcomes do not wait for room. */
  get #hurriesAt(): number {
    return Math.max(this.#pending.endsAt - HURRY_MS, this.#pending.fullUntil);
  }

  async #loop(): Promise<void> {
    const stopping = this.#stopping.signal;
    const ports = { clock: this.#clock, entropy: this.#on.layer.entropy };
    // Cap the backoff, so that the worker retries well within the grace time after an outage.
    const maxMs = (): number =>
      Math.max(PAUSE_MS_MIN, outageGraceMs(this.#context.source.claimMs) * RENEW_SHARE);
    let backoff: Backoff | undefined;
    const warnOf = waitWarner(this.#on, "a worker");
    for (;;) {
      const [leaves, confirms] = [this.#mayLeave, this.#confirms];
      this.#pending.reserve(this.#clock.monotonicMs() >= this.#hurriesAt, () => this.#wake());
      this.#holdForDrain();
      const renewals = this.#renewalsBeforeTurn;
      if (renewals.length > 0) await waitBounded(this.#clock, Promise.all(renewals), GROUP_MS.max);
      try {
        if (leaves || this.#msUntilTurn() <= 0) await this.#turn(leaves);
        backoff = undefined;
        if (this.#pending.size === 0) warnOf(undefined);
      } catch (error) {
        if (!QuorateError.is(error) || isStoreReplaced(error)) throw error;
        // Only the worker itself aborts a turn, to send the next one at once.
        const isAborted = error.code === "ABORTED";
        // A stopped worker that holds nothing does not wait for the backend.
        // It waits for a spare connection that is still opening. If that fails, it tries the main one.
        const lacksSpare = leaves && this.#usesSpare && error.code === "UNAVAILABLE";
        const triesAgain = this.#mayHold && (!leaves || isAborted || lacksSpare);
        this.#lacksSpare ||= lacksSpare && this.#on.layer.keyspace.spare?.() === undefined;
        const isDone = this.#attempts.size === 0 && !triesAgain;
        if (error.code === "CLOSED" || (stopping.aborted && isDone)) return;
        this.flush();
        if (stopping.aborted && this.#wasBlocked) await this.#pending.gather();
        // The outcomes of a turn that only waited behind a transfer are not to blame.
        if (isAborted && this.#gaveWay) continue;
        const isDifferent = this.#pending.refused(error, this.#wasBlocked);
        // Confirmed failures make room in a full store, and a turn without items may use its reserve.
        this.#confirms = !confirms && error.code === "QUOTA" && this.#failures.told(1).length > 0;
        if (this.#confirms) this.#pending.renewFirst();
        if (isDifferent || isAborted) continue;
        const isOutage = isTransient(error) && error.code !== "QUOTA";
        if (!this.#hasWorked && !isOutage && error.code !== "QUOTA") throw error;
        // The connection logs an outage once for all of its workers.
        if (!isOutage) warnOf(error);
        // A worker whose turns keep failing must not block the outcomes of other workers.
        if (backoff !== undefined) this.#pending.release();
        backoff ??= new Backoff(ports, { maxMs: maxMs() });
        await backoff.pause(stopping.aborted ? undefined : stopping);
        continue;
      }
      if (leaves && this.#attempts.size === 0) return;
      await (this.#mayStart ? this.#startSome() : this.#sleep());
    }
  }

  /** Implements I6. A client runs all waiting calls in one round, which ends with its slowest upload. */
  get #renewalsBeforeTurn(): readonly Promise<unknown>[] {
    const passes = this.#pending.isInGroup && this.#spare !== undefined;
    return passes ? [...passingCalls(this.#on.layer.keyspace)] : [];
  }

  /**
   * Renews the claims for the rest of `drainMs`, if the link is slow and outcomes wait or claims are
   * short. Frequent renewals would take the link's time, and make slow turns conflict.
   */
  #holdForDrain(): void {
    if (!this.#stopping.signal.aborted || (this.#hold?.ms ?? 0) > 0) return;
    const [{ source }, { layer }] = [this.#context, this.#on];
    const { size, lacksRoom, isMoving, endsAt } = this.#pending;
    const isShort = source.claimMs < PATIENT_CLAIM_MS && this.#attempts.size > 0;
    const isNeeded = isShort || (size > 0 && (lacksRoom || isMoving || this.#hold !== undefined));
    const spare = isNeeded ? layer.keyspace.spare?.() : undefined;
    // A renewal on the first client is sent again if it proves to wait behind a transfer.
    const mayWait = this.#hold !== undefined && (isMoving || this.#hold.via !== layer.keyspace);
    if (spare === undefined || mayWait) return;
    const via = isMoving ? layer.keyspace : spare;
    const sentAt = this.#clock.monotonicMs();
    const ms = Math.ceil(Math.min(Math.max(0, endsAt - sentAt), DRAIN_MS)) + source.claimMs;
    const hold = (this.#hold = { sentAt, epoch: epochOf(layer), via, ms: 0 });
    const accept = (isRenewed: boolean): void => {
      if (!isRenewed || this.#hold !== hold) return;
      hold.ms = ms;
      const wasNext = this.#renewAt === this.#renewalDueAt;
      this.#noteRenewal(this.#heldFrom, source.claimMs);
      if (wasNext) this.#renewAt = this.#renewalDueAt;
    };
    const forget = (): void => {
      if (this.#hold === hold) this.#hold = undefined;
    };
    const send = async (): Promise<boolean> => {
      await via.awaitOpen?.();
      return await source.renew(source.claimMs, ms, via);
    };
    void send().then(accept, forget);
  }

  /** The claims last as if they were renewed at this time, unless the store has lost writes. */
  get #heldFrom(): number {
    const { sentAt = 0, ms = 0, epoch } = this.#hold ?? {};
    const isValid = ms > 0 && epoch === epochOf(this.#on.layer);
    return isValid ? sentAt + SAFE_SHARE * (ms - this.#context.source.claimMs) : -Infinity;
  }

  /** The connection on which a stopped worker should pass a transfer, if there is one (I5). */
  get #spare(): Keyspace | undefined {
    const spare = this.#on.layer.keyspace.spare?.();
    const isOpen = spare?.connectionError?.() === undefined;
    // A leaving worker ends if a turn times out, so it tries the blocked connection last.
    return isOpen || (this.#mayLeave && !this.#lacksSpare) ? spare : undefined;
  }

  get #mayLeave(): boolean {
    return this.#stopping.signal.aborted && this.#attempts.size + this.#failures.size === 0;
  }

  /** The monotonic time before which the worker claims nothing. */
  get #claimsFrom(): number {
    const { outcome, claimedAt = 0, task } = this.#alone ?? {};
    const aloneUntil = outcome === undefined ? claimedAt + (task?.aloneMs ?? 0) : 0;
    return Math.max(aloneUntil, this.#batches?.restsUntil ?? 0);
  }

  /** The number of tasks that the worker has room for. */
  get #capacity(): number {
    if (this.#stopping.signal.aborted || this.#pending.isFull) return 0;
    if (this.#batches !== undefined) return this.#batches.room(this.#waiting.size);
    if (this.#waiting.size > 0) return 0;
    return this.#concurrency - (this.#attempts.size - this.#pending.size);
  }

  #msUntilTurn(): number {
    if (this.#mayLeave) return 0;
    const pollAt = this.#capacity > 0 ? Math.max(this.#pollAt, this.#claimsFrom) : Infinity;
    const batchAt = this.#batches?.dueAt(this.#waiting) ?? Infinity;
    const { lacksRoom, waitsToPass } = this.#pending;
    const hurryAt = lacksRoom && !waitsToPass ? this.#hurriesAt : Infinity;
    const turnAt = Math.min(this.#pending.dueAt, this.#renewAt, pollAt, batchAt, hurryAt);
    return turnAt - this.#clock.monotonicMs();
  }

  async #sleep(): Promise<void> {
    const waitMs = this.#msUntilTurn();
    if (waitMs <= 0) return;
    const cancel = waitMs < Infinity ? this.#clock.after(waitMs, () => this.#wake()) : undefined;
    await new Promise<void>((resolve) => (this.#wake = resolve));
    cancel?.();
  }

  async #turn(leaves: boolean): Promise<void> {
    const { source } = this.#context;
    const items = this.#pending.take(this.#renewalDueAt, source.claimMs);
    const timeoutMs = renewalTimeoutMs(this.#on, source.claimMs, source.shortClaimMs);
    const { limit, bulkMax, claimsMax } = this.#pending;
    // More time than closing takes would only keep the tasks from other workers.
    const extraMsMax = this.#on.layer.closing.aborted ? DRAIN_MS : Infinity;
    const extraMs = Math.min(this.#pending.extraMs, extraMsMax);
    const long = extraMs > 0 ? await this.#prepareLongTurn(timeoutMs, extraMs) : undefined;
    const sent = items.filter((item) => item.hasOutcome).map((item) => item.attempt);
    const progress = items.map((item) => item.progress).filter((each) => each !== undefined);
    const reports = sent.map(({ task, outcome }) => ({ task, outcome: outcome as Outcome<D> }));
    const held = (): T[] => [...this.#attempts.values()].flatMap((a) => (a.isHeld ? a.task : []));
    let sentAt = this.#clock.monotonicMs();
    // The smallest turn carries only its item, so that nothing else can cause its refusal.
    // After a lost race, outcomes go alone too, because claims need more round trips.
    const isStarved = this.#isContended && sent.length > 0;
    const room = isStarved || (limit === 1 && items.length > 0) ? 0 : limit;
    const want =
      sentAt < this.#claimsFrom ? 0 : Math.min(this.#capacity, room, claimsMax, this.#startLimit);
    const starvedMs = isStarved ? Math.min(source.claimMs * RENEW_SHARE, STARVED_MS) : 0;
    this.#pollAt = this.#renewAt = Infinity;
    this.#wakeUps.turnBegins();
    const told = this.#failures.told(this.#confirms ? TOLD_ALONE : room);
    this.#confirms = false;
    const isWorking = !this.#stopping.signal.aborted;
    const busyMs = isWorking ? this.#busyMs(sent, sentAt) : undefined;
    const { passesAfterMs } = this.#pending;
    const spare = passesAfterMs === 0 && !isWorking ? this.#spare : undefined;
    const passingMs = spare ? this.#pending.passingMs : 0;
    // If this turn looked like a stall, the transfer would be cut off and begin again.
    if (passingMs > 0) spare?.expectDelay?.(passingMs);
    const passing =
      passesAfterMs < Infinity && !spare ? (long?.aborter ?? new AbortController()) : undefined;
    const request = {
      reports,
      progress,
      later: () => this.#outcomesBeside(sent),
      held,
      told,
      wantsFailures: isWorking && room > 0 && told.length === this.#failures.size,
      want,
      bulkMax,
      busyMs,
      isStopped: !isWorking,
      leaves,
      timeoutMs: Math.max(
        timeoutMs + (long ? extraMs : 2 * passingMs),
        this.#isContended ? CONTENDED_TURN_MS : 0,
        starvedMs,
      ),
      signal: (long?.aborter ?? passing)?.signal,
      spare,
      heartbeat: (mayHaveCommitted: boolean) => {
        if (long !== undefined) return Promise.resolve(false);
        const now = this.#clock.monotonicMs();
        // The turn is sent again after this, so its claims begin no earlier.
        if (!mayHaveCommitted) sentAt = now;
        return this.#heartbeat(now, timeoutMs, !mayHaveCommitted);
      },
    };
    this.#usesSpare = spare !== undefined;
    this.#isContended = this.#wasBlocked = this.#gaveWay = false;
    const turn = source.turn(request);
    const [reply, renewedAt] = long
      ? [await this.#passIfBlocked(turn, passing), 0]
      : await this.#renewWhileBlocked(turn, sentAt, timeoutMs, passing, want);
    sentAt = Math.max(sentAt, renewedAt, this.#heldFrom);
    [this.#isContended, this.#starvedAt] = [false, undefined];
    this.#hasWorked = true;
    this.#mayHold &&= reply.is === "ok" && reply.awaitsRoom === true;
    if (reply.is === "lost") return this.#loseAll();
    // A long turn takes no work, and the claims last as if they were renewed at its end.
    if (long) sentAt = Math.max(sentAt, Math.min(long.coversUntil, this.#clock.monotonicMs()));
    this.#pending.stored(reply.tasks, this.#usesSpare);
    for (const attempt of sent) this.#attempts.delete(attempt.task.key);
    this.#accept(reply, sentAt);
    this.#failures.accept(told, sent, reply.failures);
    this.#wakeUps.turnEnded(reply.idleSince);
    // If this turn asked for no work, poll as soon as the worker has capacity again.
    const now = this.#clock.monotonicMs();
    this.#pollAt = Math.min(this.#pollAt, want === 0 ? 0 : now + reply.pollInMs);
    this.#renewalDueAt = this.#attempts.size > 0 ? sentAt + source.claimMs * RENEW_SHARE : Infinity;
    this.#renewAt = Math.min(this.#renewAt, this.#renewalDueAt);
    if (this.#startBatchIfDue(reply, now))
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
  }

  #outcomesBeside(sent: readonly Attempt<T, J, D>[]): TurnRequest<T, D>["reports"] {
    return [...new Set(this.#attempts.values()).difference(new Set(sent))].flatMap(
      ({ task, outcome, progress }) => (outcome && !progress ? { task, outcome } : []),
    );
  }

  #startBatchIfDue(reply: TurnReply<T> & { readonly is: "ok" }, now: number): boolean {
    const supply = {
      hasMore: reply.tasks.length > 0 && reply.pollInMs === 0,
      mustDrain: reply.mustDrain === true,
      awaitsRoom: reply.awaitsRoom === true,
    };
    const claim = this.#claim;
    if (claim?.isHeld() !== true) return false;
    return this.#batches?.startIfDue(this.#waiting, claim, now, supply) === true;
  }

  /**
   * Renews the claims for all of a long turn in advance. A renewal could not pass its upload, or would
   * conflict with it. Returns undefined if the turn must not be long.
   */
  async #prepareLongTurn(
    timeoutMs: number,
    extraMs: number,
  ): Promise<{ readonly aborter: AbortController; readonly coversUntil: number } | undefined> {
    const [{ source }, sentAt] = [this.#context, this.#clock.monotonicMs()];
    if (this.#pending.delaysOthers) return undefined;
    const aborter = (this.#longTurn = new AbortController());
    const longMs = Math.ceil((timeoutMs + extraMs) / SAFE_SHARE + source.claimMs);
    const isRenewed = await source.renew(timeoutMs, longMs).catch(() => undefined);
    if (isRenewed === undefined) return undefined;
    if (isRenewed) this.#claim?.renewed(sentAt, longMs);
    return { aborter, coversUntil: isRenewed ? sentAt + timeoutMs + extraMs : 0 };
  }

  /** A stopped worker has too little time to let one large outcome delay the others. */
  #endLongTurnIfDue(): void {
    if (this.#longTurn !== undefined && this.#pending.delaysOthers) this.#longTurn.abort();
  }

  /** Without `hasReply`, the backend may be away. Such a wait does not count towards `STARVED_MS`. */
  async #heartbeat(now: number, timeoutMs: number, hasReply: boolean): Promise<boolean> {
    const [{ source }, claim] = [this.#context, this.#claim];
    this.#isContended = true;
    const hasOutcomes = this.#pending.size > 0;
    if (hasOutcomes && hasReply) this.#starvedAt ??= now;
    if (hasOutcomes && now - (this.#starvedAt ?? now) > STARVED_MS) return false;
    if (now < this.#renewalDueAt || claim?.isHeld() !== true) return false;
    const { claimMs } = source;
    // The turn meets the same error or loss, and handles it.
    const isRenewed = await source.renew(timeoutMs).catch(() => false);
    if (isRenewed && this.#noteRenewal(now, claimMs) && hasOutcomes) this.#starvedAt ??= now;
    return true;
  }

  /**
   * Returns the turn's reply, and when its claims were last renewed. A large turn gets until half of
   * their time, because a renewal can make it conflict. So does any turn after a stop, unless
   * the claims are short.
   */
  async #renewWhileBlocked<R>(
    turn: Promise<R>,
    sentAt: number,
    timeoutMs: number,
    passing: AbortController | undefined,
    want: number,
  ): Promise<readonly [R, number]> {
    const { source } = this.#context;
    const [{ claimMs }, stopping] = [source, this.#stopping.signal];
    // A turn from before the stop may be the download itself, so it does not wait for the spare.
    const beganBeforeStop = !stopping.aborted;
    // Without attempts, the turn itself may have claimed tasks.
    let renewedAt = Math.min(sentAt, this.#renewalDueAt - claimMs * RENEW_SHARE);
    const reply = await whileBlocked(this.#on.layer, turn, async () => {
      this.#wasBlocked = true;
      this.#pending.noteBlocked();
      this.#holdForDrain();
      this.#mayHold ||= want > 0;
      const [now, { isSmall, passesAfterMs }] = [this.#clock.monotonicMs(), this.#pending];
      const isDue = stopping.aborted && now >= sentAt + passesAfterMs;
      if (isDue && ((beganBeforeStop && isSmall) || this.#spare !== undefined))
        this.#giveWay(passing);
      const mayWait = !isSmall || (stopping.aborted && claimMs >= PATIENT_CLAIM_MS);
      const dueAt = Math.max(renewedAt, this.#heldFrom) + claimMs * (mayWait ? 1 / 2 : RENEW_SHARE);
      if (now < dueAt) return undefined;
      // The spare client may have to open first. A renewal that times out loses its place there.
      if (await source.renew(Math.ceil(1.5 * timeoutMs)))
        this.#noteRenewal((renewedAt = now), claimMs);
      return undefined;
    });
    return [reply, source.claimMs === claimMs ? renewedAt : 0];
  }

  /** Returns the reply of a long turn. It needs no renewal, but it may be small enough for I5. */
  #passIfBlocked<R>(turn: Promise<R>, passing: AbortController | undefined): Promise<R> {
    if (passing === undefined) return turn;
    return whileBlocked(this.#on.layer, turn, async () => {
      const mayPass = this.#stopping.signal.aborted && this.#pending.isSmall;
      if (mayPass && this.#spare !== undefined) this.#giveWay(passing);
      return undefined;
    });
  }

  #giveWay(passing: AbortController | undefined): void {
    this.#gaveWay = passing !== undefined;
    passing?.abort();
  }

  /** Returns false if a later turn has renewed the claim meanwhile. */
  #noteRenewal(sentAt: number, claimMs: number): boolean {
    if (sentAt < this.#renewalDueAt) return false;
    this.#claim?.renewed(sentAt, claimMs);
    this.#renewalDueAt = sentAt + claimMs * RENEW_SHARE;
    return true;
  }

  #busyMs(sent: readonly Attempt<T, J, D>[], now: number): number | undefined {
    let latest = -Infinity;
    for (const attempt of this.#attempts.values())
      if (attempt.outcome === undefined || !sent.includes(attempt))
        latest = Math.max(latest, attempt.hasStarted ? attempt.claimedAt : now);
    return latest === -Infinity ? undefined : Math.floor(now - latest);
  }

  #accept(reply: TurnReply<T> & { readonly is: "ok" }, sentAt: number): void {
    const { tasks, isPaused, isFinished } = reply;
    // Settle the old claim first, so that its loss does not abort the new attempts.
    this.#claim?.renewed(sentAt, this.#context.source.claimMs);
    const now = this.#clock.monotonicMs();
    for (const task of tasks) {
      let attempt = this.#attempts.get(task.key);
      if (attempt !== undefined && !attempt.isRetriedBy(task)) attempt.reclaim(task);
      else {
        if (attempt !== undefined) this.#dropCounted(attempt);
        this.#attempts.set(task.key, (attempt = new Attempt(this.#context, task, now)));
        this.#waiting.add(attempt);
      }
      if (task.aloneMs !== undefined) this.#alone = attempt;
      if (task.cancelled !== undefined) this.#cancel(attempt, task.cancelled);
    }
    if (this.#attempts.size === 0) this.#claim?.end();
    else if (this.#claim?.isHeld() !== true)
      this.#claim = new Claim(this.#on, this.#context.source.claimMs, sentAt, (reason) => {
        for (const attempt of this.#attempts.values())
          if (attempt.hasStarted) attempt.abort(reason);
      });
    for (const attempt of this.#waiting) if (isPaused?.(attempt.task)) attempt.end(UNSTARTED);
    if (isFinished === true || this.#stopping.signal.aborted) this.#stop();
  }

  #dropCounted(attempt: Attempt<T, J, D>): void {
    this.#pending.drop(attempt);
    this.#pending.release();
    attempt.tellUnconfirmed();
  }

  #loseAll(): void {
    this.#hold = undefined;
    this.#claim?.lose("its claim has expired");
    const labels = [...this.#attempts.values()].flatMap((each) =>
      each.isHeld ? each.task.label : [],
    );
    if (labels.length > 0) warn(this.#on, "this worker's claims have expired", labels.join(", "));
    for (const attempt of this.#attempts.values()) attempt.isHeld = false;
    this.#releaseWaiting();
    this.flush();
  }

  get #mayStart(): boolean {
    return this.#batches === undefined && this.#waiting.size > 0 && this.#claim?.isHeld() === true;
  }

  /** Starts handlers for one slice of time. Releases the tasks that would have to wait too long. */
  async #startSome(): Promise<void> {
    const beganAt = this.#clock.monotonicMs();
    let [started, elapsedMs] = [0, 0];
    for (const next of this.#waiting) {
      if (elapsedMs >= SLICE_MS || !this.#mayStart) break;
      started++;
      this.#waiting.delete(next);
      void next.run(this.#claim as Claim);
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      elapsedMs = this.#clock.monotonicMs() - beganAt;
    }
    this.#startLimit = Math.max(1, Math.floor((started * START_MS) / Math.max(1, elapsedMs)));
    for (const late of [...this.#waiting].slice(this.#startLimit))
      if (late.task.claimIsStart !== true) late.end(UNSTARTED);
  }

  #releaseWaiting(): void {
    for (const attempt of this.#waiting) attempt.end(UNSTARTED);
  }

  #stop(): void {
    this.#pending.stop();
    this.#stopping.abort();
    this.#endLongTurnIfDue();
    this.#releaseWaiting();
    this.#wake();
  }

  #endDrain(drainMs: number): void {
    this.#pending.endDrain();
    this.#wake();
    const labels = (isEnded: boolean): string[] =>
      [...this.#attempts.values()].flatMap((each) =>
        (each.outcome !== undefined) === isEnded ? each.task.label : [],
      );
    const after = `${drainMs} ms after the worker was stopped`;
    const [running, ended] = [labels(false), labels(true)];
    if (running.length > 0) warn(this.#on, `still running ${after}`, running.join(", "));
    if (ended.length > 0) warn(this.#on, `outcomes not stored ${after}`, ended.join(", "));
    this.#shutDown(`did not finish within drainMs (${drainMs} ms)`);
  }

  #shutDown(what: string): void {
    const remedy = "Finish and return, or throw so that another worker runs the work again.";
    const reason = fail("SHUTDOWN", { object: this.#on.object, what, remedy });
    this.#interrupt([...this.#attempts.values()], reason);
  }

  #interrupt(attempts: readonly Attempt<T, J, D>[], reason: QuorateError): void {
    for (const attempt of attempts)
      if (attempt.hasStarted) attempt.abort(reason);
      else attempt.end(UNSTARTED);
  }
}
