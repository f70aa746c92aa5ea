/**
 * The worker of a schedule: waits for the next planned time, claims it, and runs it while it holds the claim.
 *
 * Each process that works on a schedule has one. Which of them gets a planned time is decided by the record.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { whileClaimed } from "../../kit/claim.ts";
import { dateOf } from "../../kit/date-of.ts";
import { until } from "../../kit/follow.ts";
import { liveSignal } from "../../kit/live-signal.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { errorText, warn } from "../../kit/error-text.ts";
import { isTransient } from "../../kit/transient.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import type { ScheduleAnswer, ScheduleStep } from "./procedures.ts";
import { scheduleSteps } from "./procedures.ts";
import type { Plan, ScheduleState } from "./state.ts";
import { scheduleState } from "./state.ts";
import { decide, nextOf } from "./times.ts";

/** What the work is given. */
export interface ScheduledRun {
  /** The same at each attempt. */
  readonly plannedAt: Date;
  /** 1, or more after an attempt that threw or whose process died. */
  readonly attempt: number;
  /** Larger for each later run and attempt: give it to whatever the work writes to. */
  readonly token: FencingToken;
  /**
   * Aborts when this process has lost the run (LOST), or is asked to stop (CANCELLED, SHUTDOWN). Work that is asked to stop and
   * throws is run again by another process. Work that returns is done.
   */
  readonly signal: AbortSignal;
}

export interface ScheduleWorkOptions {
  /** Ends the worker: aborts the signal of the work, and waits until it has ended. */
  readonly signal?: AbortSignal | undefined;
  /** Called with what the work throws, in place of the logger. `explain` shows the last error in any case. */
  readonly onError?: ((error: unknown, run: ScheduledRun) => void) | undefined;
}

export type ScheduledWork = (run: ScheduledRun) => unknown;

/** The options of `work`, with `claimMs` of the handle. */
export type WorkerOptions = ScheduleWorkOptions & { readonly claimMs: number | undefined };

type WithoutKey<S> = S extends unknown ? Omit<S, "key"> : never;
type Step = WithoutKey<ScheduleStep>;

const CLAIM_MS = 30_000;
const RETRY_MS = 100;
const RETRY_MS_MAX = 5_000;

export class Worker {
  readonly #on: PrimitiveObject;
  readonly #work: ScheduledWork;
  readonly #options: WorkerOptions;
  /** Of the next run. A lost reply to a claim is recognised by it. */
  #claim: string;
  /** Aborts with the reason for which the work is to stop. */
  readonly #stopping = new AbortController();

  constructor(on: PrimitiveObject, work: ScheduledWork, options: WorkerOptions) {
    this.#on = on;
    this.#work = work;
    this.#options = options;
    this.#claim = this.#newClaim();
  }

  #newClaim(): string {
    return id63(this.#on.layer.entropy).toString(36);
  }

  /** Works until it is asked to stop, or no planned time is left. Throws errors that no retry can mend. */
  async run(plan: Plan): Promise<void> {
    const { layer, object } = this.#on;
    const stop = (code: "CANCELLED" | "SHUTDOWN", reason: unknown): void => {
      const what = "its work is asked to stop";
      const remedy = "Finish and return, or throw so that another process runs it again.";
      this.#stopping.abort(fail(code, { object, what, remedy }, reason));
    };
    const { signal } = this.#options;
    if (layer.closing.aborted) throw layer.closing.reason;
    if (signal?.aborted === true) return;
    const unfollow = [
      onAbort(signal, () => stop("CANCELLED", signal?.reason)),
      onAbort(layer.closing, () => stop("SHUTDOWN", layer.closing.reason)),
    ];
    const idle = layer.busy();
    try {
      // The plan is stored once: a later one of another process counts for this worker, too.
      let seen = await this.#untilAnswered({ do: "define", plan });
      while (seen !== undefined && (await this.#turn(seen)))
        seen = await this.#untilAnswered({ do: "look" });
    } catch (error) {
      // Who closes the connection wants it to end: that is no error.
      if (!layer.closing.aborted || !QuorateError.is(error)) throw error;
    } finally {
      idle();
      for (const each of unfollow) each();
    }
  }

  /** Does the next thing; false if there will be nothing to do any more. */
  async #turn({ state, now }: ScheduleAnswer): Promise<boolean> {
    if (state === undefined) return false;
    const { run, last, paused } = state;
    if (paused === true) return await this.#wait(state, Infinity);
    if (run !== undefined && run.until > now && run.claim !== this.#claim)
      return await this.#wait(state, run.until - now);
    if (run !== undefined) return await this.#perform({ last });
    // Another process has called `addTo`: the backend fires it now.
    if (state.plan.target !== undefined) return await this.#wait(state, Infinity);
    const next = decide(await nextOf(state.plan.times, state.since), state, now);
    if (next.do === "run") {
      const backfilled = next.backfill ? state.backfill?.last : undefined;
      return await this.#perform({ last, at: next.at, backfilled });
    }
    if (next.do === "skip")
      return (await this.#untilAnswered({ do: "skip", last, skipped: next.skipped })) !== undefined;
    return next.until !== undefined && (await this.#wait(state, next.until - now));
  }

  /** Waits for `waitMs`, or until the record says something else than `state`. */
  async #wait(state: ScheduleState, waitMs: number): Promise<boolean> {
    const { signal } = this.#stopping;
    const shown = shownState(state);
    await this.#retried(() =>
      until(this.#on, this.#on.key("state"), { signal, waitMs: Math.max(1, waitMs) }, (kv) =>
        kv !== undefined && shownState(scheduleState.decode(kv)) === shown ? undefined : true,
      ),
    );
    return true;
  }

  /** Claims a run and does its work. */
  async #perform(
    what: Pick<Step & { readonly do: "claim" }, "last" | "at" | "backfilled">,
  ): Promise<boolean> {
    const { identity, clock } = this.#on.layer;
    const { claimMs = CLAIM_MS } = this.#options;
    const mine = { claim: this.#claim, claimMs };
    const by = `${identity.service}@${identity.host}`;
    // Closing the connection waits until the run has ended or was given back.
    const ended = this.#on.layer.working();
    try {
      let takenAt = 0;
      const claimed = await this.#retried(() => {
        takenAt = clock.monotonicMs();
        return this.#step({ do: "claim", ...what, ...mine, by });
      });
      if (claimed?.ok !== true) return true;
      const extend = async (): Promise<boolean> => (await this.#step({ do: "extend", ...mine })).ok;
      await whileClaimed(this.#on, { claimMs, takenAt, extend }, (held) =>
        this.#workOn(claimed, held()),
      );
    } finally {
      ended();
    }
    return true;
  }

  async #workOn({ state, ...claimed }: ScheduleAnswer, held: AbortSignal): Promise<void> {
    const { at = 0, attempt = 0 } = state?.run ?? {};
    const token = fencingToken(claimed.tokenBase, claimed.revision);
    const { signal: followed, stop } = this.#on.layer.follow([this.#stopping.signal, held]);
    // Right also for the first look after the process was paused.
    const signal = liveSignal(followed, () => void held.aborted);
    const run: ScheduledRun = { plannedAt: dateOf(at), attempt, token, signal };
    let end: { readonly how: "done" | "failed" | "back"; readonly error?: string };
    try {
      signal.throwIfAborted();
      await this.#work(run);
      end = { how: "done" };
    } catch (error) {
      const isAsked = this.#stopping.signal.aborted;
      end = isAsked ? { how: "back" } : { how: "failed", error: errorText(error) };
      if (!isAsked && this.#options.onError === undefined)
        warn(this.#on, `run of ${run.plannedAt.toISOString()}, attempt ${attempt}`, error);
      if (!isAsked) this.#options.onError?.(error, run);
    } finally {
      stop();
    }
    // Until this is stored another process may run it again. It counts if nobody has done so yet, however late it is.
    await this.#retried(() => this.#step({ do: "end", claim: this.#claim, ...end }), true);
    this.#claim = this.#newClaim();
  }

  #step(step: Step): Promise<ScheduleAnswer> {
    // A step that writes is not aborted: nobody would know whether it counts.
    const options = step.do === "look" ? { signal: this.#stopping.signal } : {};
    const given = { key: this.#on.key("state"), ...step } as ScheduleStep;
    return this.#on.step(scheduleSteps, given, options);
  }

  #untilAnswered(step: Step): Promise<ScheduleAnswer | undefined> {
    return this.#retried(() => this.#step(step));
  }

  /** Repeats `call` while the backend is away; undefined: the worker is asked to stop. */
  async #retried<T>(call: () => Promise<T>, mustEnd = false): Promise<T | undefined> {
    const { signal } = this.#stopping;
    for (let delayMs = RETRY_MS; mustEnd || !signal.aborted; delayMs *= 2) {
      try {
        return await call();
      } catch (error) {
        if (signal.aborted && !mustEnd) return undefined;
        if (!isTransient(error) && !QuorateError.is(error, "QUOTA")) throw error;
        if (delayMs === RETRY_MS) warn(this.#on, "a worker waits for the backend", String(error));
        const pauseMs = Math.min(delayMs, RETRY_MS_MAX);
        await sleep(this.#on.layer.clock, pauseMs, mustEnd ? undefined : signal);
      }
    }
    return undefined;
  }
}

/** What a waiting worker reacts to: everything but the extensions of a claim. */
function shownState({ run, ...others }: ScheduleState): string {
  return JSON.stringify([others, run?.claim, run?.attempt]);
}
