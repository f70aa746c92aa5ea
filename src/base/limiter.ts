/**
 * Limits how many calls run at once. Each running call has a slot.
 *
 * Invariants:
 * - I1 Calls get their slots in the order in which they asked.
 * - I2 A call that stops waiting never gets a slot, so its error is definite.
 */
import { fail } from "./errors.ts";
import type { Cancel, Clock } from "./ports/clock.ts";
import { onAbort } from "./ports/on-abort.ts";

/** These limit only the wait for a slot. By default, it has no limit. */
interface WaitLimits {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
}

export class Limiter {
  readonly #slots: number;
  readonly #clock: Pick<Clock, "after">;
  readonly #waiting = new Set<() => void>();
  #running = 0;

  constructor(slots: number, clock: Pick<Clock, "after">) {
    this.#slots = slots;
    this.#clock = clock;
  }

  /** The number of calls that run or wait. */
  get length(): number {
    return this.#running + this.#waiting.size;
  }

  /** Calls `start` once it has a slot. If it must wait, returns a function that ends the wait. */
  request(start: () => void): Cancel | undefined {
    if (this.#takeFree()) {
      start();
      return undefined;
    }
    this.#waiting.add(start);
    return () => void this.#waiting.delete(start);
  }

  /** Resolves with true when the caller has a slot, or with false when it has stopped waiting. */
  acquire({ signal, timeoutMs = Infinity }: WaitLimits): Promise<boolean> {
    if (signal?.aborted === true) return Promise.resolve(false);
    if (this.#takeFree()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const end = (hasSlot = false): void => {
        withdraw?.();
        stopListening();
        cancelTimer?.();
        resolve(hasSlot);
      };
      const withdraw = this.request(() => end(true));
      const stopListening = onAbort(signal, end);
      const cancelTimer = timeoutMs < Infinity ? this.#clock.after(timeoutMs, end) : undefined;
    });
  }

  /** Frees a slot that `request` or `acquire` gave. */
  release(): void {
    const [next] = this.#waiting;
    if (next === undefined) return void this.#running--;
    this.#waiting.delete(next);
    next();
  }

  /** Runs `work` in a slot. Throws ABORTED or TIMEOUT, naming `object`, if it did not begin. */
  async run<T>(object: string, limits: WaitLimits, work: () => Promise<T>): Promise<T> {
    const hasSlot = await this.acquire(limits);
    const isAborted = limits.signal?.aborted === true;
    try {
      if (hasSlot && !isAborted) return await work();
    } finally {
      if (hasSlot) this.release();
    }
    const what = `${isAborted ? "was aborted" : "timed out"} before the call began`;
    const failure = { object, what, remedy: "Try again.", outcome: "definite" } as const;
    throw fail(isAborted ? "ABORTED" : "TIMEOUT", failure, limits.signal?.reason);
  }

  #takeFree(): boolean {
    if (this.#running >= this.#slots) return false;
    this.#running++;
    return true;
  }
}
