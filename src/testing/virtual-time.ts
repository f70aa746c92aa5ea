/**
 * Virtual time for users' tests. Events that are due now run automatically. Later events run only
 * when the test advances the clock. No globals are replaced, so only Quorate uses this clock.
 *
 * Invariants:
 * - I1 Timers fire one at a time, in order. The work triggered by one timer finishes before the
 *   next timer fires.
 * - I2 Time never advances on its own.
 * - I3 Concurrent calls that advance time run one after another.
 */
import { fail } from "../base/errors.ts";
import { formatValue } from "../contract/call-options.ts";
import { SIMULATED } from "../base/ports/environment.ts";
import type { EventQueue } from "./simulator/event-queue.ts";
import type { Machine } from "./simulator/machine.ts";
import type { Runner } from "./simulator/runner.ts";
import { virtualScheduler } from "./scheduler.ts";

/** The default time limit of `runUntil`: one hour. */
const WITHIN_MS = 3_600_000;

/** The clock of a Quorate instance started by `virtual()`. It advances only when the test asks. */
export class VirtualClock {
  readonly #queue: EventQueue;
  readonly #runner: Runner;
  readonly #machine: Machine;
  readonly #beforeJump: () => void;
  #tail: Promise<void> = Promise.resolve();
  #settling = false;
  #advancing = 0;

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

  /** Virtual time since the clock was created, in ms. */
  get elapsedMs(): number {
    return this.#queue.nowMs;
  }
  /** Returns Quorate's wall clock time, which starts at 2026-01-01T00:00:00Z. */
  now(): Date {
    return new Date(this.#machine.clock.wallMs());
  }

  /**
   * Advances virtual time by `ms` and fires Quorate's due timers in order. Resolves when the
   * resulting work is done. Does not wait for work that needs a later time or real I/O. Throws
   * INVALID if `ms` is negative.
   */
  advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0) return Promise.reject(badTime(ms));
    return this.#enqueue(() => this.#runner.run(this.#queue.nowMs + ms));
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
    const { withinMs = WITHIN_MS } = options;
    if (!(typeof withinMs === "number" && withinMs >= 0)) throw badTime(withinMs);
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    work.then(settled, settled);
    await this.#enqueue(() => this.#runner.run(this.#queue.nowMs + withinMs, () => isSettled));
    if (isSettled) return await work;
    throw fail("TIMEOUT", {
      object: "virtual time",
      what: `the promise did not settle within ${withinMs} ms`,
      remedy:
        "Raise withinMs, or check what the promise waits for. This clock does not advance timers outside Quorate.",
    });
  }

  /** Resolves after `ms` of virtual time. Use it in your fakes. It does not advance the clock. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#machine.in(Math.max(0, ms), resolve));
  }

  /**
   * Moves the wall clock forwards or backwards by `byMs`, as an operator or NTP would. Timers and
   * leases are unaffected.
   */
  jump(byMs: number): void {
    // An idle store must read its clock first, or it would date the jump back to its last reading.
    this.#beforeJump();
    this.#machine.jump(byMs);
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
    if (this.#settling || this.#advancing > 0) return;
    this.#settling = true;
    virtualScheduler.turn(() => {
      this.#settling = false;
      if (this.#advancing > 0) return;
      void this.#enqueue(() => this.#runner.run(this.#queue.nowMs));
    });
  }
}

function badTime(ms: number): Error {
  return fail("INVALID", {
    object: "virtual time",
    what: `cannot advance by ${formatValue(ms)} ms`,
    remedy: "Use a finite, non-negative number of milliseconds.",
  });
}
