/**
 * Load shedding for calls that are sent in batches, oldest first. Under lasting overload, the oldest
 * calls have almost no time left. Every batch would time out, and no call would succeed.
 *
 * A call is shed only if all of these hold:
 * - It has waited for half of its timeout.
 * - The last two batches show that its remaining time may not be enough. One stall shows nothing.
 * - Later calls with enough time can fill the next batch. So a single burst loses nothing.
 */
import { failure, type Failure, type QuorateError } from "../base/errors.ts";

/** A call needs the time of this many batches, because their times vary. */
const MARGIN = 4;

interface Timed {
  readonly timeoutMs: number;
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
}

export class Shedding {
  #lastMs = 0;
  #neededMs = 0;
  #size = 0;

  noteBatch(size: number, durationMs: number): void {
    this.#neededMs = MARGIN * Math.min(durationMs, this.#lastMs);
    this.#lastMs = durationMs;
    this.#size = Math.max(this.#size, size);
  }

  /** Returns the waiting calls that should fail now, with `shedFailure`. */
  select<C extends Timed>(waiting: Iterable<C>, nowMs: number): readonly C[] {
    const late: C[] = [];
    let others = 0;
    for (const call of waiting) {
      if (call.deadline - nowMs < Math.min(this.#neededMs, call.timeoutMs / 2)) late.push(call);
      else if (++others >= this.#size) return late;
    }
    return [];
  }
}

export function shedFailure(object: string): Failure {
  const what = "has waited behind other calls, and too little of its timeoutMs is left";
  const remedy = "The backend is overloaded. Make fewer calls at once, and try again later.";
  return failure("TIMEOUT", { object, what, remedy, outcome: "definite", details: { shed: true } });
}

export function wasShed(error: QuorateError): boolean {
  return error.details["shed"] === true;
}
