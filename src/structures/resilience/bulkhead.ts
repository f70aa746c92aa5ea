/**
 * A bulkhead: a semaphore with a bounded queue.
 *
 * Invariants:
 * - I1 At most `concurrency` slots are taken, and at most `queue` callers wait.
 * - I2 A released slot goes to the caller that has waited longest.
 */
import type { Cancel } from "../../base/ports/clock.ts";
import type { BulkheadSettings } from "./options.ts";

export class Bulkhead {
  readonly #settings: BulkheadSettings;
  readonly #waiters = new Set<() => void>();
  #running = 0;

  constructor(settings: BulkheadSettings) {
    this.#settings = settings;
  }

  get running(): number {
    return this.#running;
  }
  get queued(): number {
    return this.#waiters.size;
  }

  tryAcquire(): boolean {
    if (this.#running >= this.#settings.concurrency) return false;
    this.#running++;
    return true;
  }
  /**
   * Queues the caller for a concurrency slot, or returns undefined if the queue is full. `granted`
   * is called when the caller gets the slot. It must release the slot even if it no longer needs
   * it.
   */
  enqueue(granted: () => void): Cancel | undefined {
    if (this.#waiters.size >= this.#settings.queue) return undefined;
    let waiter = (): void => {};
    // A promise preserves the waiter's async context. A direct call would run in the context of the
    // request that released the slot.
    void new Promise<void>((resolve) => (waiter = resolve)).then(granted);
    this.#waiters.add(waiter);
    return () => void this.#waiters.delete(waiter);
  }
  release(): void {
    const [first] = this.#waiters;
    if (first === undefined) this.#running--;
    else {
      this.#waiters.delete(first);
      first();
    }
  }
}
