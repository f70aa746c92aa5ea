/**
 * The pending events of a simulation, ordered by virtual time. The queue is a binary heap, so
 * operations take O(log n) time.
 *
 * Invariants:
 * - I1 Time never goes backwards.
 * - I2 Events due at the same time run in the order in which they were added, even if one was
 *   postponed.
 */
import { assert } from "../../base/assert.ts";
import type { Machine } from "./machine.ts";

export interface ScheduledEvent {
  /** The due time, in virtual ms since the simulation began. */
  atMs: number;
  readonly order: number;
  /**
   * The machine that runs the event. The event waits while the machine is paused, and is dropped if
   * the machine is off.
   */
  readonly machine: Machine;
  readonly fire: () => void;
  cancelled: boolean;
}

/** The heap is rebuilt only if it holds more cancelled events than this. */
const SWEEP_MIN = 1_024;

export class EventQueue {
  #nowMs = 0;
  #order = 0;
  #cancelled = 0;
  #heap: ScheduledEvent[] = [];
  /** Called when an event is added with no delay. */
  onDue: () => void = () => {};

  /** Virtual time since the simulation began, in ms. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Whether an event is due now. */
  get isDue(): boolean {
    const first = this.#heap[0];
    return first !== undefined && first.atMs <= this.#nowMs;
  }

  /** Schedules `fire` to run `delayMs` from now. */
  add(machine: Machine, delayMs: number, fire: () => void): ScheduledEvent {
    assert(delayMs >= 0, "an event cannot be scheduled in the past");
    const event: ScheduledEvent = {
      atMs: this.#nowMs + delayMs,
      order: this.#order++,
      machine,
      fire,
      cancelled: false,
    };
    this.#insert(event);
    if (delayMs === 0) this.onDue();
    return event;
  }

  /**
   * Reschedules an event that could not run when it was due. The event keeps its original `order`
   * for breaking ties.
   */
  postpone(event: ScheduledEvent, atMs: number): void {
    event.atMs = Math.max(atMs, this.#nowMs);
    this.#insert(event);
  }

  cancel(event: ScheduledEvent): void {
    if (event.cancelled) return;
    event.cancelled = true;
    this.#cancelled++;
    if (this.#cancelled > SWEEP_MIN && this.#cancelled > this.#heap.length / 2) this.#sweep();
  }

  /** Removes and returns the next event due by `untilMs`, and advances time to that event. */
  take(untilMs: number): ScheduledEvent | undefined {
    for (;;) {
      const first = this.#heap[0];
      if (first === undefined || first.atMs > untilMs) return undefined;
      this.#removeFirst();
      if (first.cancelled) {
        this.#cancelled--;
        continue;
      }
      this.#nowMs = Math.max(this.#nowMs, first.atMs);
      return first;
    }
  }

  /** Advances time to `atMs`. The caller must ensure that no event is due before then. */
  advanceTo(atMs: number): void {
    this.#nowMs = Math.max(this.#nowMs, atMs);
  }

  #sweep(): void {
    this.#heap = this.#heap
      .filter((each) => !each.cancelled)
      .sort((a, b) => (before(a, b) ? -1 : 1));
    this.#cancelled = 0;
  }

  #insert(event: ScheduledEvent): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(event);
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent] as ScheduledEvent;
      if (before(above, event)) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = event;
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const last = heap.pop() as ScheduledEvent;
    if (heap.length === 0) return;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      const right = heap[child + 1];
      if (right !== undefined && before(right, heap[child] as ScheduledEvent)) child++;
      if (before(last, heap[child] as ScheduledEvent)) break;
      heap[at] = heap[child] as ScheduledEvent;
      at = child;
    }
    heap[at] = last;
  }
}

function before(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order);
}
