/** Limits the calls in flight, because `fetch` opens a connection for each. Calls go in order. */
import { onAbort } from "../../base/ports/on-abort.ts";

export class Turns {
  readonly #waiting = new Set<() => void>();
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  /** Resolves with true when it is the caller's turn, or with false when `signal` aborts. */
  take(signal: AbortSignal): Promise<boolean> {
    if (this.#free > 0) {
      this.#free--;
      return Promise.resolve(true);
    }
    return new Promise((resolve) => {
      const grant = (): void => {
        stopListening();
        resolve(true);
      };
      const stopListening = onAbort(signal, () => {
        this.#waiting.delete(grant);
        resolve(false);
      });
      this.#waiting.add(grant);
    });
  }

  /** Ends a turn that `take` has granted. */
  giveBack(): void {
    const [next] = this.#waiting;
    if (next === undefined) return void this.#free++;
    this.#waiting.delete(next);
    next();
  }
}
