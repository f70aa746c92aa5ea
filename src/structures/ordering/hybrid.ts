/**
 * A hybrid logical clock. A timestamp is the highest wall time that the process has seen, plus a
 * counter for events at that time.
 *
 * Invariants:
 * - I1 If an event happened before another, its timestamp is lower, even if a wall clock steps
 *   back.
 * - I2 A timestamp is never behind the wall clock.
 * - I3 A message cannot move the clock more than `maxOffsetMs` ahead of the wall clock.
 *
 * Source: Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical Clocks" (2014).
 *
 * Deviation: when the counter overflows, the time advances by 1 ms. So the events that follow a
 * message can take the clock 1 ms past the limit of I3.
 */
import { fail } from "../../base/errors.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { invalid, requireNumber } from "../arguments.ts";
import { perProcess, type ClockOptions, type CurrentEnvironment } from "../process-state.ts";
import type { LogicalClock } from "./logical.ts";

export interface HybridClockOptions extends ClockOptions {
  /**
   * How far a received timestamp may move this clock ahead of the wall clock. Beyond this limit,
   * `receive` rejects the timestamp. Default 500.
   */
  readonly maxOffsetMs?: number | undefined;
}

const OBJECT = "hybridClock";
const COUNTER_MAX = 0xffff;
const TIMESTAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)-([\da-f]{4})$/;

export function createHybridClock(
  options: HybridClockOptions,
  current: CurrentEnvironment,
): LogicalClock<string> {
  requireKnownOptions(OBJECT, options, { maxOffsetMs: true, clock: true });
  const maxOffsetMs = requireNumber(OBJECT, "maxOffsetMs", options.maxOffsetMs ?? 500, 0, Infinity);
  const clockOf = perProcess(({ clock }) => new HybridClock(clock, maxOffsetMs));
  return {
    tick: () => clockOf(current()).tick(),
    receive: (timestamp) => clockOf(current()).receive(timestamp),
  };
}

class HybridClock implements LogicalClock<string> {
  readonly #clock: Clock;
  readonly #maxOffsetMs: number;
  #timeMs = -Infinity;
  #timeText = "";
  #counter = 0;

  constructor(clock: Clock, maxOffsetMs: number) {
    this.#clock = clock;
    this.#maxOffsetMs = maxOffsetMs;
  }

  tick(): string {
    const wallMs = Math.floor(this.#clock.wallMs());
    if (wallMs > this.#timeMs) this.#moveTo(wallMs);
    else if (++this.#counter > COUNTER_MAX) this.#moveTo(this.#timeMs + 1);
    return `${this.#timeText}-${this.#counter.toString(16).padStart(4, "0")}`;
  }
  receive(timestamp: string): string {
    const [, time = "", counter = ""] =
      (typeof timestamp === "string" && TIMESTAMP.exec(timestamp)) || [];
    const timeMs = new Date(time).getTime();
    if (Number.isNaN(timeMs))
      throw invalid(OBJECT, "timestamp", timestamp, "a timestamp of a hybrid clock");
    const count = Number.parseInt(counter, 16);
    if (timeMs > this.#timeMs || (timeMs === this.#timeMs && count > this.#counter)) {
      // A full counter overflows into the next millisecond.
      this.#requirePlausible(count === COUNTER_MAX ? timeMs + 1 : timeMs);
      if (timeMs > this.#timeMs) this.#moveTo(timeMs);
      this.#counter = count;
    }
    return this.tick();
  }

  #moveTo(timeMs: number): void {
    this.#timeMs = timeMs;
    this.#timeText = new Date(timeMs).toISOString();
    this.#counter = 0;
  }
  #requirePlausible(timeMs: number): void {
    const aheadMs = timeMs - Math.floor(this.#clock.wallMs());
    if (aheadMs <= this.#maxOffsetMs) return;
    throw fail("INVALID", {
      object: OBJECT,
      what: `the timestamp is ${aheadMs} ms ahead of this machine's clock, and maxOffsetMs is ${this.#maxOffsetMs}`,
      remedy: "Synchronise the clocks of both machines, or raise maxOffsetMs.",
      details: { aheadMs },
    });
  }
}
