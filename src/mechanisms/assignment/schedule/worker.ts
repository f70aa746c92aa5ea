/**
 * The schedule worker. It waits for the next planned time, claims it, and runs the work while it
 * holds the claim. Workers in different processes compete for the claim in the schedule's record.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { whileClaimed } from "../../kit/claim.ts";
import { dateOf } from "../../kit/date-of.ts";
import { waitForKey } from "../../kit/follow.ts";
import { liveSignal } from "../../kit/live-signal.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { errorText, warn } from "../../kit/error-text.ts";
import { isTransient } from "../../kit/transient.ts";
import { type FencingToken, fencingToken } from "../../kit/token.ts";
import type { ScheduleReply, ScheduleStep } from "./procedures.ts";
import { scheduleSteps } from "./procedures.ts";
import type { Plan, ScheduleState } from "./state.ts";
import { scheduleState } from "./state.ts";
import { decide, loadPlannedTimes } from "./times.ts";

/** The argument passed to the work function. */
export interface ScheduledRun {
  /** The planned time. It is identical for all attempts. */
  readonly plannedAt: Date;
  /** The attempt number, starting at 1. It increases after the work throws or its process dies. */
  readonly attempt: number;
  /** Increases with each run and attempt. Pass it to the resources that the work writes to. */
  readonly token: FencingToken;
  /**
   * Aborts when this process loses its claim on the run (LOST) or the worker is stopped (CANCELLED,
   * SHUTDOWN). If the work function throws after the worker was stopped, another process repeats
   * the run. If the function returns normally, the run counts as done.
   */
  readonly signal: AbortSignal;
}

export interface ScheduleWorkOptions {
  /** Stops the worker. The worker aborts the work's signal and waits for the work to end. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives errors thrown by the work, instead of the logger. `explain` shows the last error
   * either way.
   */
  readonly onError?: ((error: unknown, run: ScheduledRun) => void) | undefined;
}

export type ScheduledWork = (run: ScheduledRun) => unknown;

/** The options of `work`, plus the schedule's `claimMs`. */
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
  /** The claim id for the next run. It lets the worker recognise its claim after a lost reply. */
  #claim: string;
  /** Aborts when the worker must stop. The work's signal receives the same reason. */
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

  /** Runs until the worker is stopped or no planned time is left. Throws non-retryable errors. */
  async run(plan: Plan): Promise<void> {
    const { layer, object } = this.#on;
    const stop = (code: "CANCELLED" | "SHUTDOWN", reason: unknown): void => {
      const what = "the worker is stopping";
      const remedy = "Finish and return, or throw so that another process runs the work again.";
      this.#stopping.abort(fail(code, { object, what, remedy }, reason));
    };
    const { signal } = this.#options;
    if (layer.closing.aborted) throw layer.closing.reason;
    if (signal?.aborted === true) return;
    const unfollow = [
      onAbort(signal, () => stop("CANCELLED", signal?.reason)),
      onAbort(layer.closing, () => stop("SHUTDOWN", layer.closing.reason)),
    ];
    const idle = layer.keepProcessAlive();
    try {
      // Store the configuration only at startup. If another process changes it later, this worker
      // follows the change.
      let seen = await this.#stepWithRetry({ do: "define", plan });
      while (seen !== undefined && (await this.#turn(seen)))
        seen = await this.#stepWithRetry({ do: "look" });
    } catch (error) {
      // Ignore errors caused by closing the connection.
      if (!layer.closing.aborted || !QuorateError.is(error)) throw error;
    } finally {
      idle();
      for (const each of unfollow) each();
    }
  }

  /**
   * Takes the schedule's next action: waits, skips missed runs, or performs one run. Returns false
   * if the worker should exit.
   */
  async #turn({ state, now }: ScheduleReply): Promise<boolean> {
    if (state === undefined) return false;
    const { run, last, paused } = state;
    if (paused === true) return await this.#wait(state, Infinity);
    if (run !== undefined && run.until > now && run.claim !== this.#claim)
      return await this.#wait(state, run.until - now);
    if (run !== undefined) return await this.#perform({ last });
    // Another process has called `addTo`, so the backend now fires the schedule.
    if (state.plan.target !== undefined) return await this.#wait(state, Infinity);
    const next = decide(await loadPlannedTimes(state.plan.times, state.since), state, now);
    if (next.do === "run") {
      const backfilled = next.backfill ? state.backfill?.last : undefined;
      return await this.#perform({ last, at: next.at, backfilled });
    }
    if (next.do === "skip")
      return (await this.#stepWithRetry({ do: "skip", last, skipped: next.skipped })) !== undefined;
    return next.until !== undefined && (await this.#wait(state, next.until - now));
  }

  /** Waits for `waitMs`, or until the stored record differs from `state`. */
  async #wait(state: ScheduleState, waitMs: number): Promise<boolean> {
    const { signal } = this.#stopping;
    const signature = stateSignature(state);
    await this.#retry(() =>
      waitForKey(this.#on, this.#on.key("state"), { signal, waitMs: Math.max(1, waitMs) }, (kv) =>
        kv !== undefined && stateSignature(scheduleState.decode(kv)) === signature
          ? undefined
          : true,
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
    // Closing the connection waits until the run has ended or was released.
    const ended = this.#on.layer.trackCallback();
    try {
      let takenAt = 0;
      const claimed = await this.#retry(() => {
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

  async #workOn({ state, ...claimed }: ScheduleReply, held: AbortSignal): Promise<void> {
    const { at = 0, attempt = 0 } = state?.run ?? {};
    const token = fencingToken(claimed.tokenBase, claimed.revision);
    const { signal: followed, stop } = this.#on.layer.anySignal([this.#stopping.signal, held]);
    // Recheck the claim on every read, so the signal is accurate right after a process pause.
    const signal = liveSignal(followed, () => void held.aborted);
    const run: ScheduledRun = { plannedAt: dateOf(at), attempt, token, signal };
    let end: { readonly how: "done" | "failed" | "back"; readonly error?: string };
    try {
      signal.throwIfAborted();
      await this.#work(run);
      end = { how: "done" };
    } catch (error) {
      const isStopping = this.#stopping.signal.aborted;
      end = isStopping ? { how: "back" } : { how: "failed", error: errorText(error) };
      if (!isStopping && this.#options.onError === undefined)
        warn(this.#on, `run of ${run.plannedAt.toISOString()}, attempt ${attempt}`, error);
      if (!isStopping) this.#options.onError?.(error, run);
    } finally {
      stop();
    }
    // Retry until the outcome is stored, because otherwise another process may repeat the run. The
    // backend accepts a late outcome if no other process has taken over.
    await this.#retry(() => this.#step({ do: "end", claim: this.#claim, ...end }), true);
    this.#claim = this.#newClaim();
  }

  #step(step: Step): Promise<ScheduleReply> {
    // Only reads can be aborted. An aborted write would have an unknown outcome.
    const options = step.do === "look" ? { signal: this.#stopping.signal } : {};
    const given = { key: this.#on.key("state"), ...step } as ScheduleStep;
    return this.#on.step(scheduleSteps, given, options);
  }

  #stepWithRetry(step: Step): Promise<ScheduleReply | undefined> {
    return this.#retry(() => this.#step(step));
  }

  /**
   * Retries `call` while the backend is unavailable or full. Returns undefined if the worker is
   * stopped, unless `mustEnd` is true.
   */
  async #retry<T>(call: () => Promise<T>, mustEnd = false): Promise<T | undefined> {
    const { signal } = this.#stopping;
    for (let delayMs = RETRY_MS; mustEnd || !signal.aborted; delayMs *= 2) {
      try {
        return await call();
      } catch (error) {
        if (signal.aborted && !mustEnd) return undefined;
        if (!isTransient(error) && !QuorateError.is(error, "QUOTA")) throw error;
        if (delayMs === RETRY_MS)
          warn(this.#on, "a worker is waiting for the backend", String(error));
        const pauseMs = Math.min(delayMs, RETRY_MS_MAX);
        await sleep(this.#on.layer.clock, pauseMs, mustEnd ? undefined : signal);
      }
    }
    return undefined;
  }
}

/** Serialises the state for change detection. Claim renewals do not count as changes. */
function stateSignature({ run, ...others }: ScheduleState): string {
  return JSON.stringify([others, run?.claim, run?.attempt]);
}
