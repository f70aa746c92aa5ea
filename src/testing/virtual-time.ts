/**
 * Virtual time for users' tests. Events that are due now run automatically. Later events run only
 * when the test advances the clock. No globals are replaced, so only Quorate uses this clock.
 *
 * Invariants:
 * - I1 Timers fire one at a time, in order. The work triggered by one timer finishes before the
 *   next timer fires.
 * - I2 Time never advances on its own.
 * - I3 Concurrent calls that advance time run one after another.
 * - I4 Time does not advance while a promise that was passed to `waitFor` is pending.
 * - I5 During a long advance, idle workers poll less often. At its end they poll once with the
 *   normal TTL, so a process that is then killed or paused expires on time.
 */
import { fail } from "../base/errors.ts";
import { formatValue, requireKnownOptions } from "../contract/call-options.ts";
import { type Clock, REAL_IO_REMEDY } from "../base/ports/clock.ts";
import { SIMULATED } from "../base/ports/environment.ts";
import type { EventQueue } from "./simulator/event-queue.ts";
import type { Machine } from "./simulator/machine.ts";
import type { Runner } from "./simulator/runner.ts";
import { virtualScheduler } from "./scheduler.ts";

/** The default time limit of `runUntil`: one hour. */
const WITHIN_MS = 3_600_000;
/** Idle workers begin to poll less often once a single advance has lasted this long (I5). */
const REST_AFTER_MS = 300_000;

/** The clock of a Quorate instance started by `virtual()`. It advances only when the test asks. */
export class VirtualClock {
  readonly #queue: EventQueue;
  readonly #runner: Runner;
  readonly #machine: Machine;
  readonly #beforeJump: () => void;
  #tail: Promise<void> = Promise.resolve();
  #settling = false;
  #advancing = 0;
  /** When the current advance began. */
  #beganAt = Infinity;
  readonly #resting = new Set<() => void>();
  /** The number of pending promises that were passed to `waitFor`. */
  #realWaits = 0;
  /** Wakes an advance that is waiting for the promises passed to `waitFor`. */
  #wake = (): void => {};

  /** @internal */
  constructor(
    queue: EventQueue,
    runner: Runner,
    machine: Machine,
    beforeJump: () => void = () => {},
  ) {
    this.#beforeJump = beforeJump;
    this.#queue = queue;
    this.#runner = runner;
    this.#machine = machine;
    Object.defineProperty(this, SIMULATED, { value: () => machine.incarnation });
    queue.onDue = () => this.#settleSoon();
  }

  /** @internal Returns the clock for the Quorate code on `machine`. */
  portOf(machine: Machine): Clock {
    const rest = (wake: () => void): number => {
      const advancedMs = Math.floor(this.#queue.nowMs - this.#beganAt);
      if (advancedMs < REST_AFTER_MS) return 0;
      this.#resting.add(wake);
      return advancedMs;
    };
    return { ...machine.clock, rest };
  }

  /** Virtual time since the clock was created, in ms. */
  get elapsedMs(): number {
    return this.#queue.nowMs;
  }
  /** Returns Quorate's wall clock time, which starts at `startAt`. */
  now(): Date {
    return new Date(this.#machine.clock.wallMs());
  }

  /**
   * Advances virtual time by `ms` and fires Quorate's due timers in order. Resolves when the
   * resulting work is done. Does not wait for work that needs a later time, or for real I/O outside
   * `waitFor`. Throws INVALID if `ms` is negative.
   */
  advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0) return Promise.reject(badTime(ms));
    return this.#enqueue(() => this.#advance(ms, () => false));
  }

  /** Runs the work that is due now. Equivalent to `advance(0)`. */
  settle(): Promise<void> {
    return this.advance(0);
  }

  /**
   * Advances time just until `work` settles, then returns its value or throws its error. Throws
   * TIMEOUT if `work` is still pending after `withinMs` of virtual time, by default one hour.
   */
  async runUntil<T>(
    work: PromiseLike<T>,
    options: { readonly withinMs?: number | undefined } = {},
  ): Promise<T> {
    requirePromise(work);
    requireKnownOptions("virtual time", options, { withinMs: true });
    const { withinMs = WITHIN_MS } = options;
    if (!(typeof withinMs === "number" && withinMs >= 0)) throw badTime(withinMs);
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
      this.#wake();
    };
    work.then(settled, settled);
    await this.#enqueue(() => this.#advance(withinMs, () => isSettled));
    if (isSettled) return await work;
    throw fail("TIMEOUT", {
      object: "virtual time",
      what: `the promise did not settle within ${withinMs} ms`,
      remedy: `Raise withinMs, or check what the promise waits for. ${REAL_IO_REMEDY}`,
    });
  }

  /** Resolves after `ms` of virtual time. Use it in your fakes. It does not advance the clock. */
  sleep(ms: number): Promise<void> {
    return sleepOn(this.#machine, ms);
  }

  /**
   * Stops virtual time until `work` settles, then returns its value or throws its error. Use it for
   * real I/O and real timers in a handler. `work` must not wait for virtual time.
   */
  async waitFor<T>(work: PromiseLike<T>): Promise<T> {
    if (typeof work === "function") requirePromise(work);
    this.#realWaits++;
    try {
      return await work;
    } finally {
      this.#realWaits--;
      this.#wake();
    }
  }

  /**
   * Moves the wall clock forwards or backwards by `byMs`, as an operator or NTP would. Timers and
   * leases are unaffected.
   */
  jump(byMs: number): void {
    if (!Number.isFinite(byMs)) throw badTime(byMs);
    // Make the store read its clock now. An idle store would otherwise assume that the jump
    // happened at its previous reading.
    this.#beforeJump();
    this.#machine.jump(byMs);
  }

  async #advance(ms: number, isOver: () => boolean): Promise<void> {
    const [queue, runner] = [this.#queue, this.#runner];
    const untilMs = (this.#beganAt = queue.nowMs) + ms;
    let isStopped = false;
    do {
      await runner.run(untilMs, () => (isStopped = this.#realWaits > 0) || isOver());
      // Keep running the events that are due now, because the work in `waitFor` may call Quorate.
      while (this.#realWaits > 0 && !isOver())
        if (queue.isDue) await runner.run(queue.nowMs);
        else await new Promise<void>((resolve) => (this.#wake = resolve));
    } while (isStopped && !isOver());
    this.#beganAt = Infinity;
    if (this.#resting.size === 0) return;
    for (const wake of this.#resting) wake();
    this.#resting.clear();
    await runner.run(queue.nowMs);
  }

  #enqueue(act: () => Promise<void>): Promise<void> {
    const run = async (): Promise<void> => {
      this.#advancing++;
      try {
        await act();
      } finally {
        this.#advancing--;
      }
      if (this.#queue.isDue) this.#settleSoon();
    };
    const done = this.#tail.then(run);
    this.#tail = done.catch(() => {});
    return done;
  }

  /** Runs the events that are due now, without waiting for the test to advance the clock. */
  #settleSoon(): void {
    this.#wake();
    if (this.#settling || this.#advancing > 0) return;
    this.#settling = true;
    virtualScheduler.turn(() => {
      this.#settling = false;
      if (this.#advancing > 0) return;
      void this.#enqueue(() => this.#runner.run(this.#queue.nowMs));
    });
  }
}

/** @internal */
export function sleepOn(machine: Machine, ms: number): Promise<void> {
  if (typeof ms !== "number" || Number.isNaN(ms)) return Promise.reject(badTime(ms));
  return new Promise((resolve) => void machine.in(Math.max(0, ms), resolve));
}

function requirePromise(work: PromiseLike<unknown> | undefined): void {
  if (typeof work?.then === "function") return;
  const remedy = "Call your function, and pass the promise that it returns.";
  throw fail("INVALID", { object: "virtual time", what: "can only wait for a promise", remedy });
}

function badTime(ms: number): Error {
  return fail("INVALID", {
    object: "virtual time",
    what: `cannot advance by ${formatValue(ms)} ms`,
    remedy: "Use a finite, non-negative number of milliseconds.",
  });
}
