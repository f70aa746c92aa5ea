/**
 * Decides whether the backend has an outage, for all limits of one connection.
 *
 * A plain timeout cannot decide this. It also counts the time that a call spends in this process,
 * so a flood of requests would switch off the limit that should stop it. The detector measures
 * silence instead: how long this process has waited for the backend without any reply.
 *
 * On some backends a call can also wait for another process, such as the executor on PostgreSQL. No
 * timeout is long enough for that on a busy machine. So the detector asks such a backend for its
 * health while the silence lasts.
 *
 * Invariants:
 * - I1 A reply to any call ends the silence for all calls. So does a passed health check.
 * - I2 A blocked event loop adds at most two ticks to the silence, however long it is blocked. This
 *   holds for the first `BLOCKS_EXCUSED` blocks of one silence.
 * - I3 The detector forgets an outage when no call or probe is pending, because it would not notice
 *   a recovery.
 * - I4 At most one probe is in flight. Probing stops when no more calls arrive.
 * - I5 At most one health check is in flight. A backend that replies promptly gets none.
 * - I6 A request is resent after a definite OVERLOADED or CONTENTION error. Such an error neither
 *   ends the silence nor begins an outage.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { idle, type Clock } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { isStoreGone } from "../../../contract/gone.ts";
import type { Keyspace, ProcedureResult } from "../../../contract/keyspace.ts";
import { wasShed } from "../../../contract/overload.ts";
import { type StepResult, unwrapStep } from "../../kit/records/batch.ts";
import { attachObjectName, type PrimitiveObject } from "../../kit/object/object.ts";
import { type PackedReply, type Reply, unpackReply } from "./admission.ts";
import { take, type TakeStep } from "./procedures.ts";

const TICK_MS = 10;
/**
 * The process reads replies whenever the event loop unblocks, and a call needs only a few round
 * trips. If the loop has unblocked this often without a reply, the backend is the cause.
 */
const BLOCKS_EXCUSED = 10;
/** How much longer than its `timeoutMs` a call may wait for this process or for another one. */
const DELAY_MS_MAX = 10_000;
/**
 * Health checks are this far apart, or a quarter of the shortest `timeoutMs` if that is less. The
 * pause and two round trips of 300 ms must fit well into the default `timeoutMs`.
 */
const CHECK_MS_MAX = 100;
const PROBE_TIMEOUT_MS = 5_000;
/** Calls are answered without the backend until a probe succeeds, so the pauses stay short. */
const PROBE_BACKOFF = { minMs: 250, maxMs: 1_000 };
/** These pauses count as silence, so several must fit into the default `timeoutMs`. */
const RESEND_BACKOFF = { minMs: 20, maxMs: 250 };

/** "overload" means that the call ran out of time, although the backend was not silent. */
export type Outcome =
  | { readonly is: "reply"; readonly reply: Reply }
  | { readonly is: "outage"; readonly cause: string }
  | { readonly is: "overload" };

/** The pending calls that have the same `timeoutMs`. They give up together. */
interface Group {
  readonly giveUp: AbortController;
  size: number;
}

/** When a connection last got a reply. It is plain data, so the requests of an edge runtime can share it. */
export interface LastReply {
  at: number;
}

export class OutageDetector {
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  readonly #lastReply: LastReply;
  readonly #groups = new Map<number, Group>();
  /** An empty group whose signal was not aborted. It is reused, because creating a signal is costly. */
  #spare: Group | undefined;
  #silentMs = 0;
  #blocks = 0;
  #countedAt = 0;
  #cancelTick: (() => void) | undefined;
  /** The length of the silence when the last health check began. */
  #checkedAtMs = 0;
  /** When a health check last passed. */
  #healthyAt = -Infinity;
  #isChecking = false;
  #isProbing = false;
  #wantsProbe = false;

  constructor(keyspace: Keyspace, clock: Clock, lastReply: LastReply) {
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.#lastReply = lastReply;
  }

  /**
   * Sends `step`, and waits until the backend replies or has been silent for `timeoutMs`. Sends
   * nothing if it has already been silent for that long. Throws errors that are not an outage. With
   * `onLate`, silence does not cancel the request, and `onLate` receives a late reply.
   */
  async send(
    on: PrimitiveObject,
    step: TakeStep,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    onLate?: (reply: Reply) => void,
    resent?: { readonly beganAt: number; readonly backoff: Backoff },
  ): Promise<Outcome> {
    const isAborted = (): boolean => signal?.aborted === true;
    if (this.#silentMs >= timeoutMs && !isAborted() && !on.layer.closing.aborted) {
      const outcome = this.#onSilence(on, step, timeoutMs);
      // Let the event loop turn. Otherwise a caller in a loop would starve the probe.
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
      return outcome;
    }
    const now = this.#clock.monotonicMs();
    const beganAt = resent?.beganAt ?? now;
    const leftMs = timeoutMs + DELAY_MS_MAX - (now - beganAt);
    if (resent !== undefined && leftMs < 1) return { is: "overload" };
    const group = this.#join(timeoutMs);
    const either = signal && on.layer.anySignal([signal, group.giveUp.signal]);
    const giveUp = (either ?? group.giveUp).signal;
    try {
      // The handle has checked the options, so this skips the check of `on.step`.
      const sent = on.layer.keyspace.run(take, [step], {
        signal: onLate ? signal : giveUp,
        timeoutMs: leftMs,
        prefix: on.layer.prefix,
        fold: take.fold,
      });
      const response = await (onLate ? unlessAborted(sent, group.giveUp.signal) : sent);
      if (response === undefined) {
        sent.then(replyOf).then(onLate, () => {});
        return this.#onSilence(on, step, timeoutMs);
      }
      const reply = replyOf(response);
      this.#endSilence();
      this.#lastReply.at = this.#countedAt;
      return { is: "reply", reply };
    } catch (error) {
      if (!QuorateError.is(error)) throw error;
      if (error.code === "ABORTED" && !isAborted()) return this.#onSilence(on, step, timeoutMs);
      if (wasShed(error)) return { is: "overload" };
      const isLate = error.code === "TIMEOUT" && this.#clock.monotonicMs() - beganAt > timeoutMs;
      if (isLate && !this.#hasStalledSince(beganAt)) return { is: "overload" };
      if (isTurnedAway(error)) {
        const backoff = resent?.backoff ?? new Backoff(on.layer, RESEND_BACKOFF);
        await backoff.pause(giveUp);
        return await this.send(on, step, timeoutMs, signal, onLate, { beganAt, backoff });
      }
      if (!isOutage(error)) throw attachObjectName(on, error);
      // This error is a reply, so it ends the silence. A full store still serves existing keys.
      if (isRefusal(error)) this.#endSilence();
      return { is: "outage", cause: `${error.code}: ${error.failure.what}` };
    } finally {
      either?.stop();
      if (--group.size === 0 && !group.giveUp.signal.aborted) {
        this.#groups.delete(timeoutMs);
        this.#spare = group;
      }
      this.#stopIfIdle();
    }
  }

  #join(timeoutMs: number): Group {
    let group = this.#groups.get(timeoutMs);
    if (group === undefined) {
      group = this.#spare ?? { giveUp: new AbortController(), size: 0 };
      this.#spare = undefined;
      this.#groups.set(timeoutMs, group);
    }
    group.size++;
    if (this.#cancelTick === undefined) this.#scheduleTick();
    return group;
  }

  #scheduleTick(): void {
    this.#countedAt = this.#clock.monotonicMs();
    this.#cancelTick = this.#clock.after(TICK_MS, () => {
      if (this.#lastReply.at > this.#countedAt) this.#endSilence();
      const elapsedMs = this.#clock.monotonicMs() - this.#countedAt;
      const isExcused = elapsedMs > 2 * TICK_MS && ++this.#blocks <= BLOCKS_EXCUSED;
      this.#silentMs += isExcused ? 2 * TICK_MS : elapsedMs;
      this.#scheduleTick();
      void this.#checkHealthIfDue();
      for (const [timeoutMs, { giveUp }] of this.#groups) {
        if (this.#silentMs < timeoutMs) continue;
        this.#groups.delete(timeoutMs);
        giveUp.abort();
      }
    });
  }

  async #checkHealthIfDue(): Promise<void> {
    const pauseMs = Math.min(CHECK_MS_MAX, Math.min(...this.#groups.keys()) / 4);
    if (this.#isChecking || this.#silentMs - this.#checkedAtMs < pauseMs) return;
    this.#checkedAtMs = this.#silentMs;
    this.#isChecking = true;
    if ((await this.#keyspace.checkHealth?.()) === true) {
      this.#endSilence();
      this.#healthyAt = this.#countedAt;
    }
    this.#isChecking = false;
  }

  /** A flood gets replies, and a blocked process makes no checks. In a stall, only the checks are answered. */
  #hasStalledSince(at: number): boolean {
    const hasJustChecked = this.#clock.monotonicMs() - this.#healthyAt < DELAY_MS_MAX / 10;
    return hasJustChecked && this.#lastReply.at < at;
  }

  #endSilence(): void {
    this.#silentMs = 0;
    this.#checkedAtMs = 0;
    this.#blocks = 0;
    this.#countedAt = this.#clock.monotonicMs();
  }

  #stopIfIdle(): void {
    if (this.#groups.size > 0 || this.#isProbing) return;
    this.#cancelTick?.();
    this.#cancelTick = undefined;
    this.#endSilence();
  }

  #onSilence(on: PrimitiveObject, step: TakeStep, timeoutMs: number): Outcome {
    this.#wantsProbe = true;
    if (!this.#isProbing) void this.#probe(on, step);
    return { is: "outage", cause: `no reply within ${timeoutMs} ms` };
  }

  /** Reads the keys of a step until the backend replies. Takes no capacity, and never throws. */
  async #probe(on: PrimitiveObject, { prefix, keys, policies }: TakeStep): Promise<void> {
    const read = { prefix, keys, policies, cost: 0, waitMs: 0 };
    const call = { signal: on.layer.closing, timeoutMs: PROBE_TIMEOUT_MS };
    const ports = { clock: idle(this.#clock), entropy: on.layer.entropy };
    const backoff = new Backoff(ports, PROBE_BACKOFF);
    this.#isProbing = true;
    while (this.#wantsProbe) {
      this.#wantsProbe = false;
      const isDown = await on.step(take, read, call).then(() => false, isOutage);
      if (!isDown) {
        this.#endSilence();
        break;
      }
      await backoff.pause(call.signal);
    }
    this.#isProbing = false;
    this.#stopIfIdle();
  }
}

function replyOf({ result }: ProcedureResult<readonly StepResult<PackedReply>[]>): Reply {
  return unpackReply(unwrapStep(result[0]));
}

/** Resolves with undefined if `signal` aborts first. */
function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    void work.then(resolve, reject).finally(onAbort(signal, () => resolve(undefined)));
  });
}

/** Reports whether `error` means that the backend is unavailable, as opposed to a bad call. */
function isOutage(error: unknown): boolean {
  if (!QuorateError.is(error) || error.code === "ABORTED") return false;
  return error.retry !== "never" || error.outcome === "indefinite" || isRefusal(error);
}

/** Reports whether a request had no effect because there were too many. */
function isTurnedAway({ code, outcome }: QuorateError): boolean {
  return (code === "OVERLOADED" || code === "CONTENTION") && outcome === "definite";
}

/** Reports whether the store is full, has lost its data, or is closed by a move. */
function isRefusal(error: QuorateError): boolean {
  return error.code === "QUOTA" || isStoreGone(error);
}
