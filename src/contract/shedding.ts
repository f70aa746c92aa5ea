/**
 * Load shedding for calls that are sent in batches, oldest first. Under lasting overload, the oldest
 * calls have almost no time left. Every batch would time out, and no call would succeed.
 *
 * A call is shed only if all of these hold:
 * - It has waited for half of its timeout. It is not urgent.
 * - The last two batches show that its remaining time may not be enough. One stall shows nothing.
 * - Later calls with enough time can fill the next batch.
 * - At the present rate, some of the waiting calls would time out.
 */
import { failure, type Failure, type QuorateError } from "../base/errors.ts";

/** A call needs the time of this many batches, because their times vary. */
const MARGIN = 4;

interface Timed {
  readonly timeoutMs: number;
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
  readonly isUrgent?: boolean;
}

export class Shedding {
  #last = { size: 0, durationMs: 0 };
  #batchMs = 0;
  #size = 1;

  noteBatch(size: number, durationMs: number): void {
    this.#batchMs = Math.min(durationMs, this.#last.durationMs);
    this.#size = Math.max(1, size, this.#last.size);
    this.#last = { size, durationMs };
  }

  /** Returns the waiting calls that should fail now, with `shedFailure`. */
  select<C extends Timed>(waiting: Iterable<C>, nowMs: number): readonly C[] {
    const late: C[] = [];
    let others = 0;
    let isTooLong = false;
    for (const call of waiting) {
      const leftMs = call.deadline - nowMs;
      const isLate = leftMs < Math.min(MARGIN * this.#batchMs, call.timeoutMs / 2);
      if (isLate && call.isUrgent !== true) late.push(call);
      else others++;
      isTooLong ||= leftMs < Math.ceil((late.length + others) / this.#size) * this.#batchMs;
      if (others >= this.#size && (isTooLong || late.length === 0)) return late;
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
