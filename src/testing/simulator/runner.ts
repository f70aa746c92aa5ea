/**
 * Runs scheduled events one at a time. As in a real event loop, the microtasks of one event finish
 * before the next event starts.
 *
 * Invariants:
 * - I1 Two events never interleave.
 * - I2 An event is postponed if its machine is paused, and dropped if its machine is off.
 * - I3 A run ends when no more events are due by its time limit, or when its stop condition is
 *   true.
 */
import type { EventQueue, ScheduledEvent } from "./event-queue.ts";
import type { Machine, MachineIncarnation } from "./machine.ts";
import type { Trace } from "./trace.ts";

/** The scheduling functions that the runner needs from the host process. */
export interface Scheduler {
  /** Calls `next` after all pending microtasks have finished. */
  turn(next: () => void): void;
  /** Calls `next` in a later macrotask. */
  rest(next: () => void): void;
  /**
   * Runs `act`, and any asynchronous work that it starts, on the simulated machine of
   * `incarnation`.
   */
  as(incarnation: MachineIncarnation, act: () => void): void;
}

export interface RunnerOptions {
  readonly queue: EventQueue;
  readonly trace: Trace;
  readonly scheduler: Scheduler;
  /** Called when an event throws an uncaught error. */
  readonly thrown: (machine: Machine, error: unknown) => void;
}

export class Runner {
  readonly #options: RunnerOptions;

  constructor(options: RunnerOptions) {
    this.#options = options;
  }

  /** Runs events until the virtual time `untilMs`, or until `over` returns true. */
  run(untilMs: number, over: () => boolean = () => false): Promise<void> {
    const { queue, scheduler } = this.#options;
    return new Promise((resolve, reject) => {
      let hasRested = false;
      const step = (): void => {
        try {
          if (over()) return resolve();
          const next = queue.take(untilMs);
          if (next === undefined && !hasRested) {
            hasRested = true;
            return scheduler.rest(step);
          }
          hasRested = false;
          if (next === undefined) {
            if (untilMs !== Infinity) queue.advanceTo(untilMs);
            return resolve();
          }
          this.#deliver(next);
          scheduler.turn(step);
        } catch (error) {
          reject(error as Error);
        }
      };
      scheduler.turn(step);
    });
  }

  #deliver(event: ScheduledEvent): void {
    const { queue, trace, scheduler, thrown } = this.#options;
    const { machine } = event;
    const { incarnation } = machine;
    if (incarnation === undefined) return;
    if (machine.pausedUntilMs > queue.nowMs) return queue.postpone(event, machine.pausedUntilMs);
    trace.event(queue.nowMs, machine.number);
    scheduler.as(incarnation, () => {
      try {
        event.fire();
      } catch (error) {
        thrown(machine, error);
      }
    });
  }
}
