/**
 * A simulated computer with its own clocks and random generator. Every event runs on a machine. A
 * paused machine runs its events late but in order. A machine that is off drops them.
 *
 * Invariants:
 * - I1 The monotonic clock never goes backwards, and keeps running during a pause.
 * - I2 A timer never fires before its delay has passed on the machine's own clock, regardless of
 *   drift.
 * - I3 Events scheduled by one incarnation never run in the next.
 */
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { EventQueue, ScheduledEvent } from "./event-queue.ts";

/** The wall clock time at the start of a simulation: 2026-01-01T00:00:00Z. */
export const EPOCH_MS = 1_767_225_600_000;

/**
 * Minimum delay when a timer is rescheduled. A smaller delay could be lost to floating-point
 * rounding.
 */
const STEP_MS = 0.001;

/**
 * One run of a machine, from power-on to power-off. Promises cannot be stopped, so the code of a
 * dead incarnation may run a little longer. The events that it schedules never fire.
 */
export class MachineIncarnation {
  readonly machine: Machine;
  /** The clock that programs use until the machine is turned off. */
  readonly clock: Clock;
  readonly #queue: EventQueue;

  constructor(machine: Machine, queue: EventQueue) {
    this.machine = machine;
    this.#queue = queue;
    this.clock = {
      monotonicMs: () => machine.monotonicMs,
      wallMs: () => machine.wallMs,
      after: (delayMs, fire) => this.#after(Math.max(0, delayMs), fire),
      soon: (fire) => void this.in(0, fire),
    };
  }

  get random(): Prng {
    return this.machine.random;
  }
  get isOver(): boolean {
    return this.machine.incarnation !== this;
  }

  /**
   * Runs `fire` after `delayMs` of virtual time, unless the machine has been turned off in the
   * meantime.
   */
  in(delayMs: number, fire: () => void): Cancel {
    if (this.isOver) return () => {};
    const event: ScheduledEvent = this.#queue.add(this.machine, delayMs, () => {
      if (!this.isOver) fire();
    });
    return () => this.#queue.cancel(event);
  }

  #after(delayMs: number, fire: () => void): Cancel {
    const { machine } = this;
    const dueMs = machine.monotonicMs + delayMs;
    let cancel: Cancel = () => {};
    const schedule = (leftMs: number): void => {
      cancel = this.in(leftMs / machine.rate, () => {
        const missingMs = dueMs - machine.monotonicMs;
        // The timer is early if the clock has slowed down since it was set, or because of rounding.
        if (missingMs > 0) schedule(Math.max(missingMs, STEP_MS));
        else fire();
      });
    };
    schedule(delayMs);
    return () => cancel();
  }
}

export class Machine {
  readonly name: string;
  /** The machine's index in the simulation. */
  readonly number: number;
  readonly random: Prng;
  readonly queue: EventQueue;
  #incarnation: MachineIncarnation | undefined;
  #pausedUntilMs = 0;
  #rate = 1;
  #rateSinceMs = 0;
  #localMs = 0;
  #wallOffsetMs = EPOCH_MS;

  constructor(name: string, number: number, queue: EventQueue, random: Prng) {
    this.name = name;
    this.number = number;
    this.random = random;
    this.queue = queue;
    this.#rateSinceMs = queue.nowMs;
    this.#localMs = queue.nowMs;
    this.#incarnation = new MachineIncarnation(this, queue);
  }

  /** The machine's current run since power-on, or undefined while the machine is off. */
  get incarnation(): MachineIncarnation | undefined {
    return this.#incarnation;
  }
  get isOn(): boolean {
    return this.#incarnation !== undefined;
  }
  /** The machine's clock. Timers set on it are dropped when the machine is turned off. */
  get clock(): Clock {
    return must(this.#incarnation, `${this.name} is on`).clock;
  }
  /**
   * Runs `fire` after `delayMs` of virtual time, unless the machine has been turned off in the
   * meantime.
   */
  in(delayMs: number, fire: () => void): Cancel {
    return this.#incarnation?.in(delayMs, fire) ?? (() => {});
  }

  /** The virtual time at which the pause ends. */
  get pausedUntilMs(): number {
    return this.#pausedUntilMs;
  }
  /**
   * Pauses the machine, like SIGSTOP or a garbage collection. Events due during the pause run
   * afterwards.
   */
  pause(forMs: number): void {
    if (typeof forMs !== "number" || Number.isNaN(forMs)) {
      const remedy = "Give a number of milliseconds.";
      throw fail("INVALID", { object: `pause of ${this.name}`, what: "has no duration", remedy });
    }
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.queue.nowMs + forMs);
  }

  /** Turns the machine off immediately. Its pending events never run. */
  turnOff(): void {
    this.#incarnation = undefined;
  }
  turnOn(): void {
    this.#incarnation = new MachineIncarnation(this, this.queue);
    this.#pausedUntilMs = this.queue.nowMs;
  }

  get monotonicMs(): number {
    return this.#localMs + (this.queue.nowMs - this.#rateSinceMs) * this.#rate;
  }
  get wallMs(): number {
    return Math.floor(this.monotonicMs + this.#wallOffsetMs);
  }
  /** The speed of the machine's clocks relative to virtual time. 1 means no drift. */
  get rate(): number {
    return this.#rate;
  }

  /** Sets the wall clock to the true time plus `skewMs`. The monotonic clock is unaffected. */
  skew(skewMs: number): void {
    this.#wallOffsetMs = EPOCH_MS + skewMs + this.queue.nowMs - this.monotonicMs;
  }
  /** Moves the wall clock by `byMs`, which may be negative. */
  jump(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }
  /** Makes both clocks run at `rate` times the speed of virtual time. */
  drift(rate: number): void {
    this.#localMs = this.monotonicMs;
    this.#rateSinceMs = this.queue.nowMs;
    this.#rate = rate;
  }
}
