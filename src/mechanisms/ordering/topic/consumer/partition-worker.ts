/**
 * Runs a handler on the events of one owned partition, until the partition must be handed over.
 *
 * Invariants:
 * - I1 One handler runs at a time, in the order of the events. A redriven letter comes in between.
 * - I2 The position passes an event only if it is done, stored as a dead letter, or skipped.
 * - I3 `run` ends only after every finished event is committed, or a later owner has taken over.
 * - I4 Only an attempt with a single event counts as a failure of that event.
 */
import { must } from "../../../../base/assert.ts";
import type { QuorateError } from "../../../../base/errors.ts";
import { type Cancel, idle } from "../../../../base/ports/clock.ts";
import { onAbort } from "../../../../base/ports/on-abort.ts";
import type { OwnedPartition } from "../../../assignment/group/partitions.ts";
import {
  Attempt,
  logFieldsOf,
  type AttemptContext,
  type ErrorListener,
} from "../../../kit/worker/attempt.ts";
import {
  hasLostTooMany,
  lastAttemptOf,
  LOST_BEFORE_ALONE,
  LOST_ERROR,
} from "../../../kit/worker/attempt-history.ts";
import { warn } from "../../../kit/object/warn.ts";
import { JobError, type Outcome, UNSTARTED } from "../../../kit/worker/outcome.ts";
import type { StoredEvent } from "../segment.ts";
import { Committer } from "./committer.ts";
import { Cursor } from "./cursor.ts";
import { type Delivery, firstOf, withoutPayload } from "./delivery.ts";
import {
  type Failed,
  failedAttempt,
  failureStep,
  type FailurePolicy,
  pauseStep,
  snoozeMs,
} from "./failures.ts";
import { ALONE_MS_MAX, aloneMsOf, LOST_BEFORE_SUSPECT } from "./owner-steps.ts";
import type { Slots, Ticket } from "./slots.ts";
import { Span } from "./span.ts";
import { StallWatch } from "./stall.ts";
import type { Subscription } from "./start.ts";
import type { RunningEvent } from "./api.ts";

type Events<T> = readonly RunningEvent<T>[];
type Context<T> = AttemptContext<Delivery, Events<T>, never>;

const UNACCEPTED = "without a worker that accepts it";

/** What the partitions of a worker share. */
export interface WorkerContext<T> extends Pick<Context<T>, "source"> {
  readonly onError: ErrorListener<Events<T | undefined>> | undefined;
  readonly subscription: Subscription;
  readonly policy: FailurePolicy;
  readonly slots: Slots;
  readonly size: number;
  readonly waitMs: number;
  /** Calls `onPartly` before it throws, if the events before an index have succeeded. */
  readonly handler: (events: Events<T>, onPartly: (index: number) => void) => unknown;
}

export class PartitionWorker<T> {
  readonly cursor: Cursor;
  readonly #worker: WorkerContext<T>;
  readonly #context: Context<T>;
  readonly #committer: Committer;
  /** Absent with `timeoutMs`, which ends a handler that hangs. */
  readonly #stalls: StallWatch | undefined;
  readonly #signal: AbortSignal;
  readonly #overdue: AbortSignal;
  readonly #claim = { isHeld: (): boolean => !this.#overdue.aborted };
  readonly #wake = (): void => this.cursor.wake();
  #attempt: Attempt<Delivery, Events<T>, never> | undefined;
  #onEnd = (): void => {};
  #ticket: Ticket | undefined;
  /** The number of events of the running batch that have succeeded, if the handler reported it. */
  #succeeded: number | undefined;
  /** Events before this position were in a batch that failed. */
  #singlyUntil = 0;
  #batchDueAt: number | undefined;
  /** Set while a redriven letter snoozes. The events of the partition go on meanwhile. */
  #cancelSnooze: Cancel | undefined;

  constructor(worker: WorkerContext<T>, owned: OwnedPartition, overdue: AbortSignal) {
    const { subscription, source, onError } = (this.#worker = worker);
    this.cursor = new Cursor(subscription, owned);
    this.#committer = new Committer(this.cursor, subscription.on.layer.clock);
    if (worker.policy.timeoutMs === undefined)
      this.#stalls = new StallWatch(this.cursor, subscription.on.layer.clock);
    [this.#signal, this.#overdue] = [owned.signal, overdue];
    const handler = (events: Events<T>): unknown => {
      const attempt = this.#attempt;
      return worker.handler(events, (index) => {
        if (attempt === this.#attempt) this.#succeeded = index;
      });
    };
    const onOverrun = (): void => this.#ticket && worker.slots.release(this.#ticket);
    const onEnd = (): void => this.#onEnd();
    this.#context = { on: subscription.on, source, onError, handler, onEnd, onOverrun };
  }

  get isInHandler(): boolean {
    return this.#attempt !== undefined && this.#attempt.outcome === undefined;
  }

  async run(): Promise<void> {
    const { cursor } = this;
    const stops = [
      onAbort(this.#signal, this.#wake),
      onAbort(this.#overdue, () => this.#attempt?.abort(this.#overdue.reason as QuorateError)),
    ];
    try {
      while (!this.#signal.aborted && !cursor.isFenced) await this.#advance();
    } catch (error) {
      if (!this.#signal.aborted) throw error;
    } finally {
      for (const stop of stops) stop();
      this.#cancelSnooze?.();
      this.#stalls?.close();
      cursor.close();
      if (cursor.isOpen && !cursor.isFenced)
        await this.#committer.close(this.#signal).catch(() => {});
    }
  }

  /** Does the next thing that the partition needs, or waits until there may be one. */
  #advance(): Promise<unknown> {
    const [{ cursor }, { size, waitMs, slots, subscription }] = [this, this.#worker];
    if (cursor.needsOpen) return this.#open();
    const turning = slots.turn();
    if (turning !== undefined) return turning;
    if (cursor.redriven !== undefined && this.#cancelSnooze === undefined)
      return this.#redrive(cursor.redriven);
    const nowMs = subscription.on.layer.clock.monotonicMs();
    const { failing, lost, suspect } = cursor;
    if (failing !== undefined && failing.retryAt > nowMs)
      return cursor.wait(failing.retryAt - nowMs);
    const isCareful =
      (failing ?? suspect) !== undefined ||
      lost >= LOST_BEFORE_ALONE ||
      cursor.next < this.#singlyUntil;
    const wanted = isCareful ? 1 : size;
    const events = untilGap(cursor, cursor.peek(wanted));
    const [first] = events;
    if (first === undefined)
      return cursor.skipRemovedTail() ? this.#committer.commit() : cursor.wait();
    if (cursor.hasGapBefore(first)) return cursor.reportGap(first, this.#signal);
    if (events.length < wanted && (this.#batchDueAt ??= nowMs + waitMs) > nowMs)
      return cursor.wait(this.#batchDueAt - nowMs);
    if (!this.#committer.hasRoomFor(events.length)) return this.#committer.makeRoom();
    this.#batchDueAt = undefined;
    return this.#deliver(events);
  }

  async #open(): Promise<void> {
    await this.#committer.flush();
    await this.cursor.open(true, this.#signal);
    this.#singlyUntil = 0;
  }

  async #deliver(events: readonly StoredEvent[]): Promise<void> {
    const [{ cursor }, { slots, policy, subscription }] = [this, this.#worker];
    const first = firstOf(events);
    const { lost, failing } = cursor;
    const failures = failing?.position === first.position ? failing.failures : 0;
    const lastAttempt = lastAttemptOf(failures + 1, policy.attempts, policy.mustFinish);
    const delivery = this.#deliveryOf(events, failures + 1, lastAttempt, false);
    const suspect = cursor.suspect?.position === first.position ? cursor.suspect : undefined;
    if (suspect?.isDone === true) {
      this.#finish([first]);
      return await this.#committer.flush();
    }
    if (suspect !== undefined && hasLostTooMany(suspect.lost, policy.attempts)) {
      await this.#fail(delivery, { is: "failed", error: LOST_ERROR, final: true }, 0);
      // The schema may be what kills the process, so it runs only after the failure is stored.
      return void this.#report(delivery, `after ${suspect.lost} lost claims`, LOST_ERROR);
    }
    const isAlone = lost >= LOST_BEFORE_SUSPECT;
    const ticket = (this.#ticket = slots.request(isAlone, this.#wake));
    let [isMarked, outcome] = [false, UNSTARTED];
    // A worker with one slot runs every event alone.
    const aloneMs = ticket.count > 1 ? aloneMsOf(suspect) : undefined;
    let cancelSharing: Cancel | undefined;
    try {
      if (!ticket.isGranted) await this.#awaitSlot(ticket, first.position, aloneMs);
      isMarked = isAlone && this.#mayStart;
      if (isMarked) await this.#committer.commit(first.position, this.#signal);
      if (isMarked && aloneMs !== undefined) {
        const share = (): Promise<void> => this.#share(ticket, aloneMs);
        if (ticket.count === 1) await share();
        else cancelSharing = idle(subscription.on.layer.clock).after(aloneMs, () => void share());
      }
      if (!this.#mayStart) return;
      const beganAt = subscription.on.layer.clock.monotonicMs();
      outcome = await this.#call(delivery, isMarked ? undefined : ticket);
      const hasBatchFailed = outcome.is === "failed" && delivery.isBatch;
      if (delivery.span.isOutOfOrder || hasBatchFailed || outcome.is === "snoozed")
        await this.#split(delivery, outcome);
      else if (outcome.is === "done") this.#finish(delivery.events);
      else if (outcome.is === "failed" || outcome.is === "refused")
        await this.#fail(delivery, outcome, subscription.on.layer.clock.monotonicMs() - beganAt);
      else this.#finish(delivery.events.slice(0, this.#succeeded ?? 0));
    } finally {
      cancelSharing?.();
      if (isMarked) await this.#endAlone(delivery, outcome).finally(() => slots.release(ticket));
      else slots.release(ticket);
    }
    if (lost >= LOST_BEFORE_ALONE || failing !== undefined) await this.#committer.flush();
  }

  /** Another handler may hang, so after `aloneMs` one slot is enough. */
  async #awaitSlot(ticket: Ticket, position: number, aloneMs?: number): Promise<void> {
    const { slots, subscription } = this.#worker;
    const share = (): void => slots.share(ticket);
    const cancel =
      aloneMs === undefined ? undefined : subscription.on.layer.clock.after(aloneMs, share);
    this.#stalls?.begin({ position, hasBegun: false });
    while (!ticket.isGranted && this.#mayStart) await this.cursor.wait();
    this.#stalls?.end();
    cancel?.();
  }

  /** Lets other handlers run beside a suspect. With the longest time, a crash still counts against it. */
  async #share(ticket: Ticket, aloneMs: number): Promise<void> {
    // `#endAlone` meets the same error.
    if (aloneMs < ALONE_MS_MAX) await this.#committer.commit("shared").catch(() => {});
    this.#worker.slots.share(ticket);
  }

  /** If a later owner has counted this worker as lost, reports what clears the event. */
  async #endAlone({ events, span }: Delivery, outcome: Outcome<never>): Promise<void> {
    await this.#committer.commit("shared");
    // A handler can return although its transaction was refused. The event must then run again.
    const isDone = outcome.is === "done" && span.ended === undefined;
    if (this.cursor.isFenced && (isDone || outcome === UNSTARTED || outcome.is === "refused"))
      await this.cursor.step({ do: "survive", at: firstOf(events).position, isDone });
  }

  get #mayStart(): boolean {
    return !this.#signal.aborted && !this.cursor.needsOpen && !this.cursor.isFenced;
  }

  /** Runs the handler. Then it releases `ticket`, so that other partitions need not wait for the backend. */
  async #call(delivery: Delivery, ticket: Ticket | undefined): Promise<Outcome<never>> {
    const attempt = (this.#attempt = new Attempt(this.#context, delivery));
    this.#succeeded = undefined;
    this.#stalls?.begin({ position: firstOf(delivery.events).position, hasBegun: true });
    const { clock } = this.#context.on.layer;
    const [startedAt, beganAt] = [clock.wallMs(), clock.monotonicMs()];
    await new Promise<void>((resolve) => {
      this.#onEnd = resolve;
      void attempt.run(this.#claim);
    });
    this.#stalls?.end();
    if (ticket !== undefined) this.#worker.slots.release(ticket);
    const outcome = must(attempt.outcome, "an outcome");
    if (outcome !== UNSTARTED && outcome.is !== "refused") {
      const [{ effort }, { events }] = [this.cursor, delivery];
      effort.attempts += events.length;
      effort.workedMs += clock.monotonicMs() - beganAt;
      if (delivery.attempt === 1)
        for (const { timeMs } of events) effort.waitedMs += Math.max(0, startedAt - timeMs);
    }
    const hasSuccess = outcome.is === "done" || this.#succeeded !== undefined;
    // A transaction that the handler has not awaited must end before its event counts as done.
    if (hasSuccess && delivery.span.ended !== undefined) await delivery.span.ended;
    return outcome;
  }

  #finish(events: readonly StoredEvent[]): void {
    const last = events.at(-1);
    if (last === undefined) return;
    this.cursor.next = Math.max(this.cursor.next, last.position + 1);
    this.#committer.finished(events.length);
  }

  /**
   * Passes the events that have succeeded, and pauses at the next if the handler has asked for that.
   * After a failure, the events run one at a time up to the one that may have caused it.
   */
  async #split(delivery: Delivery, outcome: Outcome<never>): Promise<void> {
    const [{ cursor }, { events, span }] = [this, delivery];
    if (span.isOutOfOrder) this.#succeeded = undefined;
    this.#finish(events.slice(0, this.#succeeded ?? 0));
    if (outcome.is !== "snoozed" || span.isOutOfOrder)
      this.#singlyUntil =
        must(events[this.#succeeded ?? events.length - 1], "an event").position + 1;
    // The reply tells whether the handler has committed some events with `transact`.
    await this.#committer.commit();
    const next = events.find(({ position }) => position >= cursor.next);
    const step = next && pauseStep(this.#worker.subscription.on, delivery, outcome, next.position);
    if (step !== undefined) await cursor.step(step);
  }

  async #fail(delivery: Delivery, outcome: Failed, durationMs: number): Promise<void> {
    const { subscription, policy } = this.#worker;
    if (delivery.span.from > firstOf(delivery.events).position) {
      const { logger, standardError } = subscription.on.layer;
      const what = `${delivery.label} is not repeated, because it failed after its transaction`;
      warn(
        subscription.on,
        what,
        outcome.error,
        logger ?? standardError,
        logFieldsOf(delivery, true),
      );
    }
    const step = failureStep(subscription.on, policy, delivery, outcome, durationMs);
    await this.cursor.step(step);
    if (outcome.is === "refused" && step.delayMs === undefined)
      void this.#report(delivery, UNACCEPTED, outcome.error);
  }

  /** Reports a final failure that no handler has thrown. */
  async #report(delivery: Delivery, when: string, problem: string): Promise<void> {
    const [{ on }, { source, onError }] = [this.#context, this.#worker];
    const what = `${delivery.label} has failed for good ${when}`;
    warn(on, what, problem, on.layer.logger ?? on.layer.standardError, logFieldsOf(delivery, true));
    if (onError === undefined) return;
    const signal = (): AbortSignal => this.#overdue;
    const prepared = await source.prepare(delivery, signal, () => {}).catch(() => ({ problem }));
    const events = "argument" in prepared ? prepared.argument : withoutPayload(delivery, signal);
    try {
      await onError(new JobError(problem, { retry: false }), events, { isFinal: true });
    } catch (error) {
      warn(on, "onError threw", error);
    }
  }

  /** Gives a dead letter one more attempt. */
  async #redrive(at: number): Promise<void> {
    const [{ cursor }, { slots, subscription }] = [this, this.#worker];
    const { on } = subscription;
    const ticket = (this.#ticket = slots.request(false, this.#wake));
    try {
      await this.#awaitSlot(ticket, at);
      if (!this.#mayStart) return;
      const letter = (await cursor.step({ do: "take", at }, this.#signal))?.letter;
      if (letter === undefined) return;
      const attempt = letter.failures + 1;
      const delivery = this.#deliveryOf([letter.event], attempt, attempt, true);
      const beganAt = on.layer.clock.monotonicMs();
      let outcome = await this.#call(delivery, ticket);
      const { refusal } = delivery.span;
      if (outcome.is === "done" && refusal !== undefined)
        outcome = { is: "failed", error: `its transaction was refused: ${refusal.why}` };
      const durationMs = on.layer.clock.monotonicMs() - beganAt;
      if (outcome.is === "snoozed")
        this.#cancelSnooze = idle(on.layer.clock).after(snoozeMs(on, outcome.snooze), () => {
          this.#cancelSnooze = undefined;
          this.#wake();
        });
      if (outcome.is === "failed" || outcome.is === "refused") {
        const failed = failedAttempt(on, delivery, outcome, durationMs);
        await cursor.step({ do: "settle", at, outcome: "failed", failed });
        if (outcome.is === "refused") void this.#report(delivery, UNACCEPTED, outcome.error);
      } else
        await cursor.step({
          do: "settle",
          at,
          outcome: outcome.is === "done" ? "done" : "release",
        });
    } finally {
      slots.release(ticket);
    }
  }

  #deliveryOf(
    events: readonly StoredEvent[],
    attempt: number,
    lastAttempt: number,
    isLetter: boolean,
  ): Delivery {
    const [{ cursor }, { policy, subscription }] = [this, this.#worker];
    const { partition, group } = cursor.fence;
    const { position, timeMs: addedAt } = firstOf(events);
    const id = `${partition}/${position}`;
    const which = events.length > 1 ? `${events.length} events from` : "event";
    // Before an event has run alone, nothing shows that it was the cause.
    const lost = cursor.suspect?.position === position && !isLetter ? cursor.suspect.lost : 0;
    return {
      key: id,
      id,
      fields: { group, partition, position },
      label: `${which} ${position} of partition ${partition} in group ${group}`,
      attempt,
      lastAttempt,
      mustFinish: policy.mustFinish && !isLetter,
      lost,
      isLastClaim: hasLostTooMany(lost + 1, policy.attempts),
      timeoutMs: policy.timeoutMs,
      addedAt,
      tracedAt: addedAt,
      group,
      cursor,
      events,
      span: new Span(subscription.on, cursor, position, isLetter),
      isLetter,
      isBatch: events.length > 1,
    };
  }
}

/** Ends a batch before a gap that retention has made, so that the gap is counted. */
function untilGap(cursor: Cursor, events: readonly StoredEvent[]): readonly StoredEvent[] {
  const start = events[0]?.position ?? 0;
  if (cursor.isCompacted || events.at(-1)?.position === start + events.length - 1) return events;
  return events.filter(({ position }, index) => position === start + index);
}
