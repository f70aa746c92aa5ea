/**
 * Limits how many handlers of a worker run at once, and lets the event loop turn between them.
 *
 * Invariant: requests are granted in order, so no partition starves, not even one that needs all slots.
 */
import type { Clock } from "../../../../base/ports/clock.ts";

/** Handlers that never wait keep the event loop from turning for at most this long. */
const SLICE_MS = 2;

export interface Ticket {
  count: number;
  readonly wake: () => void;
  isGranted: boolean;
}

export class Slots {
  readonly #clock: Clock;
  readonly #size: number;
  readonly #waiting = new Set<Ticket>();
  #free: number;
  #turnedAt = 0;
  #turning: Promise<void> | undefined;

  constructor(clock: Clock, size: number) {
    this.#clock = clock;
    this.#size = this.#free = size;
  }

  /** Asks for one slot, or for all. If the ticket is not granted at once, `wake` follows. */
  request(isAlone: boolean, wake: () => void): Ticket {
    const ticket = { count: isAlone ? this.#size : 1, wake, isGranted: false };
    if (this.#waiting.size > 0 || ticket.count > this.#free) this.#waiting.add(ticket);
    else this.#grant(ticket);
    return ticket;
  }

  /** Frees the ticket's slots, or withdraws its request. A second call does nothing. */
  release(ticket: Ticket): void {
    if (ticket.isGranted) this.#free += ticket.count;
    else this.#waiting.delete(ticket);
    ticket.isGranted = false;
    this.#grantWaiting();
  }

  /** Reduces a ticket to one slot, whether it is granted or waits. */
  share(ticket: Ticket): void {
    if (ticket.isGranted) this.#free += ticket.count - 1;
    ticket.count = 1;
    this.#grantWaiting();
  }

  /** Returns a promise if the caller must let commits and heartbeats leave first. */
  turn(): Promise<void> | undefined {
    if (this.#clock.monotonicMs() - this.#turnedAt < SLICE_MS) return undefined;
    return (this.#turning ??= new Promise((resolve) =>
      this.#clock.soon(() => {
        [this.#turnedAt, this.#turning] = [this.#clock.monotonicMs(), undefined];
        resolve();
      }),
    ));
  }

  #grantWaiting(): void {
    for (const next of this.#waiting) {
      if (next.count > this.#free) return;
      this.#waiting.delete(next);
      this.#grant(next);
      next.wake();
    }
  }

  #grant(ticket: Ticket): void {
    this.#free -= ticket.count;
    ticket.isGranted = true;
  }
}
