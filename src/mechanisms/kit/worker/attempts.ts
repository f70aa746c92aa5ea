/**
 * The attempts of one worker, from their claim until their outcomes are stored. It decides how many
 * more the worker can take, and starts their handlers.
 *
 * Invariants:
 * - I1 Work that is claimed again while it still runs here does not start a second time.
 * - I2 The event loop turns after each handler has started, so that renewals and outcomes can leave.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { Attempt, type AttemptContext } from "./attempt.ts";
import { AttemptBatches, type Batching } from "./attempt-batches.ts";
import type { Claim } from "../holds/claim.ts";
import { UNSTARTED } from "./outcome.ts";
import type { Task } from "./work-source.ts";

/** Handlers are started for at most this long before the worker checks whether a turn is due. */
const SLICE_MS = 50;
/** A worker keeps only as many tasks as it can start within this time. */
const START_MS = 250;
/** The work counts as short if the latest attempts have ended this soon after their claim. */
const SHORT = { ms: 100, inARow: 3 };

export class Attempts<T extends Task, J, D> {
  readonly #context: AttemptContext<T, J, D>;
  readonly #concurrency: number;
  /** Set if the handler takes many tasks at once. */
  readonly #batches: AttemptBatches<T, J, D> | undefined;
  /** By the key of their task. */
  readonly #all = new Map<string, Attempt<T, J, D>>();
  /** Those that have not started, oldest first. */
  readonly #waiting = new Set<Attempt<T, J, D>>();
  /** Those that count against the concurrency. */
  readonly #inSlots = new Set<Attempt<T, J, D>>();
  /** The latest attempt that must run alone. */
  #alone: Attempt<T, J, D> | undefined;
  /** An estimate of how many handlers can start within `START_MS`. */
  #startLimit = Infinity;
  #shortInARow = 0;

  constructor(context: AttemptContext<T, J, D>, concurrency: number, batching?: Batching<J>) {
    const onEnd = (attempt: Attempt<T, J, D>): void => {
      this.#waiting.delete(attempt);
      this.#inSlots.delete(attempt);
      const tookMs = context.on.layer.clock.monotonicMs() - attempt.claimedAt;
      this.#shortInARow = tookMs < SHORT.ms ? this.#shortInARow + 1 : 0;
      context.onEnd(attempt);
    };
    const onProgress = (attempt: Attempt<T, J, D>): void => {
      // A handler can go on after its outcome is stored.
      if (this.#all.get(attempt.task.key) === attempt) context.onProgress?.(attempt);
    };
    const onOverrun = (attempt: Attempt<T, J, D>): void => {
      this.#inSlots.delete(attempt);
      context.onOverrun(attempt);
    };
    this.#context = { ...context, onEnd, onOverrun, onProgress };
    this.#concurrency = concurrency;
    this.#batches = batching && new AttemptBatches(context.on, batching, concurrency);
  }

  get size(): number {
    return this.#all.size;
  }

  get all(): readonly Attempt<T, J, D>[] {
    return [...this.#all.values()];
  }

  /** A batch should be full. And short work ends here before another worker could be woken for it. */
  get sharesBursts(): boolean {
    return this.#batches === undefined && this.#shortInARow < SHORT.inARow;
  }

  /** How many more tasks there is room for. */
  get capacity(): number {
    if (this.#batches !== undefined) return this.#batches.room(this.#waiting.size);
    if (this.#waiting.size > 0) return 0;
    return Math.min(this.#concurrency - this.#inSlots.size, this.#startLimit);
  }

  /** The monotonic time before which no task should be claimed. */
  get restsUntil(): number {
    const { needsSlot, claimedAt = 0, task } = this.#alone ?? {};
    const aloneUntil = needsSlot === true ? claimedAt + (task?.aloneMs ?? 0) : 0;
    return Math.max(aloneUntil, this.#batches?.restsUntil ?? 0);
  }

  /** The monotonic time at which a batch should start, even if it is not full. */
  get batchDueAt(): number {
    return this.#batches?.dueAt(this.#waiting) ?? Infinity;
  }

  /** True if `startSome` has something to start. */
  get hasWaiting(): boolean {
    return this.#batches === undefined && this.#waiting.size > 0;
  }

  /** Returns the age of the newest attempt that is not `leaving` or timed out. One that has not started is new. */
  busyMs(leaving: ReadonlySet<Attempt<T, J, D>>, now: number): number | undefined {
    let latest = -Infinity;
    for (const attempt of this.#all.values())
      if (!leaving.has(attempt) && (attempt.needsSlot || attempt.outcome !== undefined))
        latest = Math.max(latest, attempt.hasStarted ? attempt.claimedAt : now);
    return latest === -Infinity ? undefined : Math.floor(now - latest);
  }

  /** Takes a claimed task. Returns an earlier attempt whose failure has counted without a reply, if any. */
  add(task: T, now: number): Attempt<T, J, D> | undefined {
    const earlier = this.#all.get(task.key);
    const continues = earlier !== undefined && !earlier.isRetriedBy(task);
    const attempt = continues ? earlier : new Attempt(this.#context, task, now);
    if (continues) attempt.reclaim(task);
    else {
      this.#all.set(task.key, attempt);
      this.#waiting.add(attempt);
      this.#inSlots.add(attempt);
    }
    if (task.aloneMs !== undefined) this.#alone = attempt;
    return continues ? undefined : earlier;
  }

  /** Forgets an attempt whose outcome is stored. */
  delete(attempt: Attempt<T, J, D>): void {
    this.#all.delete(attempt.task.key);
  }

  /** Gives back the matching tasks that have not started. */
  release(matches: (task: T) => boolean = () => true): void {
    for (const attempt of this.#waiting) if (matches(attempt.task)) attempt.end(UNSTARTED);
  }

  cancel(task: T, why: string): void {
    const object = `${task.label} of ${this.#context.on.object}`;
    const reason = fail("CANCELLED", {
      object,
      what: `was cancelled: ${why}`,
      remedy: "Stop the work.",
    });
    const attempt = this.#all.get(task.key);
    if (attempt !== undefined) interrupt(attempt, reason);
  }

  interruptAll(reason: QuorateError): void {
    for (const attempt of this.all) interrupt(attempt, reason);
  }

  /** Starts handlers for one slice of time. Gives back the tasks that would have to wait too long. */
  async startSome(claim: Claim): Promise<void> {
    const { clock } = this.#context.on.layer;
    const beganAt = clock.monotonicMs();
    let started = 0;
    let elapsedMs = 0;
    for (const next of this.#waiting) {
      if (elapsedMs >= SLICE_MS || !claim.isHeld()) break;
      started++;
      this.#waiting.delete(next);
      void next.run(claim);
      await new Promise<void>((resolve) => clock.soon(resolve));
      elapsedMs = clock.monotonicMs() - beganAt;
    }
    this.#startLimit = Math.max(1, Math.floor((started * START_MS) / Math.max(1, elapsedMs)));
    for (const late of [...this.#waiting].slice(this.#startLimit))
      if (late.task.claimIsStart !== true) late.end(UNSTARTED);
  }

  /** Starts a batch if one is due, and returns true if so. See `AttemptBatches.startIfDue`. */
  startBatch(claim: Claim, now: number, supply: Record<"hasMore" | "mustDrain", boolean>): boolean {
    return this.#batches?.startIfDue(this.#waiting, claim, now, supply) === true;
  }
}

function interrupt<T extends Task, J, D>(attempt: Attempt<T, J, D>, reason: QuorateError): void {
  if (attempt.hasStarted) attempt.abort(reason);
  else attempt.end(UNSTARTED);
}
