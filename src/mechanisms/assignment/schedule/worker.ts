/**
 * A schedule as the source of the kit's worker loop. The worker waits for the next planned time and
 * claims it. Workers in different processes compete for the claim in the schedule's record.
 */
import { fail } from "../../../base/errors.ts";
import { type Cancel, idle } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { warn } from "../../kit/object/warn.ts";
import {
  hasLostTooMany,
  OUTAGE_MS,
  outageGraceMs,
  processName,
} from "../../kit/worker/attempt-history.ts";
import { WORKER_CLAIM_MS } from "../../kit/holds/claim.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { follow } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { type FencingToken, fencingToken } from "../../kit/holds/token.ts";
import { isTransient } from "../../kit/object/transient.ts";
import type * as kit from "../../kit/worker/work-source.ts";
import { Declaration } from "./declaration.ts";
import { findOverrun } from "./overrun.ts";
import type { ScheduleOptions } from "./plan.ts";
import { POLL_MS_MAX, type ScheduleReply, type ScheduleStep, scheduleSteps } from "./procedures.ts";
import { idOfPlan, type Plan, type ScheduleState, scheduleState } from "./state.ts";
import { decide, type Decision, hasHadItsRun, loadOwedTimes, loadPlannedTimes } from "./times.ts";

/** The argument passed to the work function. */
export interface ScheduledRun {
  /** The planned time. It is identical for all attempts. */
  readonly plannedAt: Date;
  /** The attempt number, starting at 1. It increases after the work throws or its process dies. */
  readonly attempt: number;
  /** Increases with each run and attempt. Pass it to the resources that the work writes to. */
  readonly token: FencingToken;
  /**
   * Aborts if the run times out (TIMEOUT) or loses its claim (LOST), or if the worker shuts down
   * (SHUTDOWN). Work that has seen the abort has not succeeded, even if it returns.
   */
  readonly signal: AbortSignal;
}

export type ScheduledWork = (run: ScheduledRun) => unknown;

interface RunTask extends kit.Task {
  readonly claim: string;
  readonly at: number;
  readonly token: FencingToken;
}

type Reply = kit.TurnReply<RunTask>;
type WithoutKey<S> = S extends unknown ? Omit<S, "key"> : never;
type Step = WithoutKey<ScheduleStep>;

/** How often a worker compares its two clocks. This is well below `LATE_MS`. */
const CLOCK_CHECK_MS = 20_000;
/** A smaller difference between the two clocks does not count as a step. */
const CLOCK_STEP_MS = 1_000;
/** After a step, a store's clock runs up to this much faster until it has caught up. */
const CATCH_UP_SHARE = 0.1;

export class ScheduleSource implements kit.WorkSource<RunTask, ScheduledRun, never> {
  readonly claimMs: number;
  readonly watches: readonly ((signal: AbortSignal) => Promise<void>)[] = [
    (signal) => this.#watch(signal),
    (signal) => this.#declaration.keep(signal),
    (signal) => this.#watchClock(signal),
  ];
  readonly #on: PrimitiveObject;
  readonly #events: kit.WorkerEvents;
  readonly #timeoutMs: number | undefined;
  readonly #declaration: Declaration;
  #isDeclared = false;
  /** The epoch in which the schedule was last seen. */
  #epoch = 0;
  /** The claim whose outcome was reported last. If the record shows it again, the store has lost that write. */
  #reported: string | undefined;
  /** The id of the next claim. It lets the worker recognise its claim after a lost reply. */
  #claim: string | undefined;
  /** The claim that the worker holds. */
  #running: string | undefined;
  /** The latest claim whose overrun was logged. */
  #warnedOf: string | undefined;
  /** The record on which the next turn acts, so that a lost reply repeats only the write. */
  #seen: ScheduleReply | undefined;
  #latest: ScheduleReply | undefined;
  /** The monotonic time of the latest reply. */
  #seenAt = 0;
  #hasFailed = false;
  /** Until this monotonic time, the worker takes over no run, because an outage has just ended. */
  #graceUntil = 0;
  /**
   * The duration of the latest request if it found an expired claim, or else 0. If the next request
   * is equally slow, that does not count as an outage.
   */
  #usualMs = 0;

  constructor(
    on: PrimitiveObject,
    plan: Plan,
    { claimMs = WORKER_CLAIM_MS, timeoutMs }: Pick<ScheduleOptions, "claimMs" | "timeoutMs">,
    events: kit.WorkerEvents,
  ) {
    [this.#on, this.#declaration, this.#events] = [on, new Declaration(on, plan), events];
    [this.claimMs, this.#timeoutMs] = [claimMs, timeoutMs];
  }

  /** Also returns final failures: this worker's own, and those that another has not confirmed within `claimMs`. */
  async turn(request: kit.TurnRequest<RunTask, never>): Promise<Reply> {
    for (const at of request.told) await this.#step({ do: "told", at: Number(at) });
    const reply = await this.#turn(request);
    const { state: { untold = [] } = {}, now = 0 } = this.#latest ?? {};
    if (reply.is === "lost" || untold.length === 0) return reply;
    let pollInMs = reply.pollInMs;
    const failures = untold.flatMap(({ at, attempt, error, endedAt, claim }) => {
      const waitMs = claim === this.#claim ? 0 : endedAt + this.claimMs - now;
      const isOwn = claim === request.reports[0]?.task.claim;
      pollInMs = Math.min(pollInMs, waitMs > 0 ? waitMs : this.claimMs);
      if (!isOwn && (waitMs > 0 || !request.wantsFailures)) return [];
      const counts = { attempt, lastAttempt: attempt, isLastClaim: false };
      const task = {
        ...namesOf(at),
        ...counts,
        fields: { plannedAt: dateOf(at) },
        claim,
        token: fencingToken(0, 0),
      };
      return { id: task.key, task, error, hasPayload: true };
    });
    return { ...reply, failures, pollInMs, isFinished: false };
  }

  async #turn(request: kit.TurnRequest<RunTask, never>): Promise<Reply> {
    const { reports, held, want, timeoutMs } = request;
    const [report, running] = [reports[0], held()[0]];
    this.#running = running?.claim;
    if (report !== undefined) {
      const { task, outcome } = report;
      const how = outcome.is === "refused" ? "release" : outcome.is;
      const details = outcome.is === "failed" || outcome.is === "snoozed" ? outcome : {};
      await this.#step({ do: "end", claim: task.claim, ...details, how });
      this.#reported = task.claim;
      return waitFor(0);
    }
    if (running === undefined) return want === 0 ? waitFor(Infinity) : await this.#claimNext();
    const extend = { do: "extend", claim: running.claim, claimMs: this.claimMs } as const;
    const reply = await this.#step(extend, { timeoutMs });
    if (!reply.ok) return { is: "lost" };
    await this.#warnOfOverrun(reply);
    return waitFor(Infinity);
  }

  /** Warns once for each attempt, on standard error if there is no logger. */
  async #warnOfOverrun({ state, now }: ScheduleReply): Promise<void> {
    if (state === undefined || this.#warnedOf === this.#running) return;
    const next = await loadPlannedTimes(state.plan.times, state.since).catch(() => undefined);
    const overrun = next && findOverrun(state, next, now);
    if (overrun === undefined) return;
    this.#warnedOf = this.#running;
    const { logger = this.#on.layer.standardError } = this.#on.layer;
    warn(this.#on, overrun.what, "if it hangs, restart this process, and set timeoutMs", logger);
  }

  async renew(timeoutMs: number): Promise<boolean> {
    const claim = this.#running;
    if (claim === undefined) return false;
    const step = {
      do: "extend",
      key: this.#on.key("state"),
      claim,
      claimMs: this.claimMs,
    } as const;
    return (await this.#on.renewing.step(scheduleSteps, step, { timeoutMs })).ok;
  }

  prepare(
    { at, attempt, token }: RunTask,
    signal: () => AbortSignal,
  ): Promise<kit.Prepared<ScheduledRun, never>> {
    return Promise.resolve({
      argument: { plannedAt: dateOf(at), attempt, token, signal: signal() },
    });
  }

  async #claimNext(): Promise<Reply> {
    if (this.#on.layer.clock.monotonicMs() - this.#seenAt > OUTAGE_MS) this.#seen = undefined;
    const isFresh = this.#seen === undefined;
    const seen = this.#seen ?? (await this.#step(this.#isDeclared ? { do: "look" } : "declare"));
    this.#seen = undefined;
    const reply = await this.#actOn(seen).catch((error: unknown) => {
      if (isTransient(error)) this.#seen = seen;
      throw error;
    });
    // Do not wait on a cached record. The watch may have reported a change after it was read.
    return isFresh || (reply.is === "ok" && reply.tasks.length > 0) ? reply : waitFor(0);
  }

  async #actOn({ state, now }: ScheduleReply): Promise<Reply> {
    if (!this.#isDeclared) return waitFor(0);
    if (state === undefined || this.#declaration.isRecreated(state)) return waitFor(undefined);
    const { run, last } = state;
    if (state.paused === true) return waitFor(Infinity);
    if (run !== undefined) {
      if (run.claim === this.#reported) this.#claim = run.claim;
      const graceMs = run.claim === "" ? 0 : this.#graceUntil - this.#on.layer.clock.monotonicMs();
      const waitMs = run.claim === this.#claim ? 0 : Math.max(run.until - now, graceMs);
      return waitMs > 0 ? waitFor(waitMs) : await this.#take({ last });
    }
    // Another process has called `addTo`, so the backend now fires the schedule.
    if (state.plan.target !== undefined) return waitFor(Infinity);
    const next = await this.#decide(state, now);
    if (next.do === "wait") {
      if (next.until !== undefined) return waitFor(this.#msUntil(next.until, now));
      // A rollback may bring the times of this worker back.
      const { plan, id } = this.#declaration;
      const mayReturn = idOfPlan(state.plan) !== id && !hasHadItsRun(state, plan);
      return waitFor(mayReturn ? Infinity : undefined);
    }
    if (next.do === "run") {
      const backfilled = next.backfill ? state.backfill?.last : undefined;
      return await this.#take({ last, at: next.at, backfilled });
    }
    const reply = await this.#step({ do: "skip", last, skipped: next.skipped });
    // Reuse `now` for the next decision. On a slow backend, a fresh time could cause endless skips.
    this.#seen = reply.ok ? { ...reply, now } : reply;
    return waitFor(0);
  }

  /** Ends the wait early if the backend's clock is behind the wall clock, because it may catch up. */
  #msUntil(at: number, now: number): number {
    const gainMs = Math.min(this.#on.layer.clock.wallMs() - now, (at - now) * CATCH_UP_SHARE);
    return at - now - (gainMs > CLOCK_STEP_MS ? gainMs : 0);
  }

  async #decide(state: ScheduleState, now: number): Promise<Decision> {
    try {
      return decide(await loadOwedTimes(state), state, now);
    } catch (error) {
      const what = `has times that this process cannot read: ${errorText(error)}`;
      throw fail("LAYOUT", { object: this.#on.object, what, remedy: "Store the schedule again." });
    }
  }

  async #take(
    what: Pick<Step & { readonly do: "claim" }, "last" | "at" | "backfilled">,
  ): Promise<Reply> {
    const claim = (this.#claim ??= id63(this.#on.layer.entropy).toString(36));
    const mine = { claim, claimMs: this.claimMs, by: processName(this.#on) };
    const reply = await this.#step({ do: "claim", ...what, ...mine });
    const { ok, state, tokenBase, revision } = reply;
    if (state?.run === undefined && state?.added !== undefined) return waitFor(POLL_MS_MAX);
    if (!ok || state?.run === undefined) {
      this.#seen = reply;
      return waitFor(0);
    }
    this.#claim = undefined;
    this.#running = claim;
    const { at, attempt, lost = 0 } = state.run;
    const task: RunTask = {
      ...namesOf(at),
      attempt,
      lastAttempt: state.plan.attempts + lost,
      lost,
      isLastClaim: hasLostTooMany(lost + 1, state.plan.attempts),
      timeoutMs: this.#timeoutMs,
      addedAt: at,
      fields: { plannedAt: dateOf(at) },
      claim,
      token: fencingToken(tokenBase, revision),
    };
    return { is: "ok", tasks: [task], pollInMs: 0 };
  }

  async #step(step: Step | "declare", options?: CallOptions): Promise<ScheduleReply> {
    const key = this.#on.key("state");
    const { clock } = this.#on.layer;
    const [hadFailed, sentAt] = [this.#hasFailed, clock.monotonicMs()];
    this.#hasFailed = true;
    const reply =
      step === "declare"
        ? await this.#declaration.store()
        : await this.#on.urgent.step(scheduleSteps, { key, ...step } as ScheduleStep, options);
    // In a new epoch, the store may have lost this definition.
    this.#isDeclared =
      step === "declare" || (this.#isDeclared && this.#epoch === epochOf(this.#on.layer));
    [this.#hasFailed, this.#latest, this.#seenAt] = [false, reply, clock.monotonicMs()];
    if (reply.state !== undefined) this.#epoch = epochOf(this.#on.layer);
    // During an outage a request may hang instead of failing, so a slow reply also counts as one.
    // A backend that stays equally slow must not postpone a takeover again.
    const tookMs = this.#seenAt - sentAt;
    if (hadFailed || tookMs > this.#usualMs + OUTAGE_MS)
      this.#graceUntil = this.#seenAt + outageGraceMs(this.claimMs);
    this.#usualMs = (reply.state?.run?.until ?? Infinity) <= reply.now ? tookMs : 0;
    return reply;
  }

  /** Polls after the wall clock jumps or the machine wakes from suspend. Timers notice neither. */
  #watchClock(signal: AbortSignal): Promise<void> {
    const { clock } = this.#on.layer;
    let knownMs = clock.wallMs() - clock.monotonicMs();
    let cancel: Cancel | undefined;
    const check = (): void => {
      cancel?.();
      if (signal.aborted) return;
      const offsetMs = clock.wallMs() - clock.monotonicMs();
      if (Math.abs(offsetMs - knownMs) > CLOCK_STEP_MS) {
        knownMs = offsetMs;
        this.#events.poll();
      }
      cancel = idle(clock).after(Math.max(CLOCK_CHECK_MS, clock.rest?.(check) ?? 0), check);
    };
    check();
    return new Promise<void>((resolve) => onAbort(signal, resolve)).then(check);
  }

  async #watch(signal: AbortSignal): Promise<void> {
    let before: string | undefined;
    let definedBefore: string | undefined;
    let created: number | undefined;
    for await (const { kv } of follow(this.#on, this.#on.key("state"), { signal })) {
      // A deletion ends the claim, even if the schedule is stored again. A busy worker ignores `poll`.
      if (kv === undefined || kv.createRevision !== (created ?? kv.createRevision))
        this.#events.flush();
      created = kv?.createRevision;
      const state = kv && scheduleState.read(kv);
      const { run, definitions, busy: _, added: __, ...others } = state ?? {};
      const defined = definitions && JSON.stringify([state?.plan, definitions]);
      if (defined !== definedBefore) this.#declaration.notice();
      definedBefore = defined;
      // Neither a renewal nor a check of the latest job is a reason to take a turn.
      const signature = JSON.stringify([others, run?.claim, run?.attempt]);
      if (signature === before) continue;
      before = signature;
      this.#events.poll();
    }
  }
}

function namesOf(at: number): Pick<RunTask, "at" | "key" | "label"> {
  return { at, key: String(at), label: `run of ${dateOf(at).toISOString()}` };
}

/** Returns a reply without work. `waitMs` is undefined if no planned time is left. */
function waitFor(waitMs: number | undefined): Reply {
  return { is: "ok", tasks: [], pollInMs: waitMs ?? Infinity, isFinished: waitMs === undefined };
}
