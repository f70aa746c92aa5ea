/**
 * Simulated time for several nodes: one event queue, and a clock for each incarnation of a node.
 *
 * Monotonic clocks may drift and wall clocks may jump. A paused node's events are delayed, and a
 * dead node's events are dropped. The promise callbacks of one event run before the next event.
 */
import { assert } from "../../../src/base/assert.ts";
import type { Cancel, Clock } from "../../../src/base/ports/clock.ts";

interface Event {
  readonly at: number;
  readonly order: number;
  readonly owner: Incarnation | undefined;
  readonly fire: () => void;
  cancelled: boolean;
}

/** The number of microtask turns between two events. */
const TURNS = 24;

/** One run of a node's process between restarts, and the clock of that process. */
export class Incarnation implements Clock {
  readonly #scheduler: Scheduler;
  readonly #startMs: number;
  /** The speed of the monotonic clock relative to simulated time. */
  readonly #rate: number;
  #wallOffsetMs: number;
  isOver = false;
  pausedUntil = 0;
  /**
   * When the process last started or resumed. `atMs` is the simulated time, and `ms` is the value
   * of `ranMs()` at that time.
   */
  #ran: { readonly ms: number; readonly atMs: number };
  /** Messages to this node are dropped until this time. */
  deafUntil = 0;

  constructor(scheduler: Scheduler, rate: number, wallOffsetMs: number) {
    this.#scheduler = scheduler;
    this.#startMs = scheduler.nowMs;
    this.#ran = { ms: 1_000, atMs: scheduler.nowMs };
    this.#rate = rate;
    this.#wallOffsetMs = wallOffsetMs;
  }

  monotonicMs(): number {
    return 1_000 + (this.#scheduler.nowMs - this.#startMs) * this.#rate;
  }
  wallMs(): number {
    return 1_700_000_000_000 + this.#scheduler.nowMs + this.#wallOffsetMs;
  }
  get wallOffsetMs(): number {
    return this.#wallOffsetMs;
  }
  /**
   * Pauses the process for `ms` while its clocks keep running. If `deafMs` is set, incoming
   * messages are dropped during the pause and for `deafMs` afterwards.
   */
  pause(ms: number, deafMs?: number): void {
    this.pausedUntil = Math.max(this.pausedUntil, this.#scheduler.nowMs + ms);
    this.#ran = { ms: this.ranMs(), atMs: this.pausedUntil };
    if (deafMs !== undefined) this.deafUntil = this.pausedUntil + deafMs;
  }
  get isPaused(): boolean {
    return this.pausedUntil > this.#scheduler.nowMs;
  }
  /** Returns the monotonic time in ms, excluding pauses. */
  ranMs(): number {
    const { ms, atMs } = this.#ran;
    return ms + Math.max(0, this.#scheduler.nowMs - atMs) * this.#rate;
  }
  jump(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }
  after(delayMs: number, fire: () => void): Cancel {
    const at = this.#scheduler.nowMs + delayMs / this.#rate;
    // A coarse clock rounds timers up, so timers on different nodes can fire at the same instant.
    const { grainMs } = this.#scheduler;
    const isFine = grainMs === 0 || delayMs < grainMs;
    return this.#scheduler.at(isFine ? at : Math.ceil(at / grainMs) * grainMs, fire, this);
  }
  soon(fire: () => void): void {
    this.#scheduler.at(this.#scheduler.nowMs, fire, this);
  }
}

export class Scheduler {
  nowMs = 0;
  /**
   * The timer resolution. Timers fire at multiples of this value, or exactly on time if it is 0.
   */
  grainMs = 0;
  #order = 0;
  events = 0;
  /** A binary heap, sorted by time and then by insertion order. */
  readonly #heap: Event[] = [];

  /**
   * Schedules `fire` for `atMs`. The event is delayed while `owner` is paused, and dropped if
   * `owner` dies.
   */
  at(atMs: number, fire: () => void, owner?: Incarnation): Cancel {
    const at = Math.max(this.nowMs, atMs);
    const event: Event = { at, order: this.#order++, owner, fire, cancelled: false };
    this.#push(event);
    return () => {
      event.cancelled = true;
    };
  }

  /** Returns the number of pending events of `owner`. */
  pending(owner: Incarnation): number {
    return this.#heap.filter((event) => event.owner === owner && !event.cancelled).length;
  }

  /** Fires all events up to `untilMs`. */
  async run(untilMs: number): Promise<void> {
    for (let next = this.#heap[0]; next !== undefined && next.at <= untilMs; next = this.#heap[0]) {
      this.#pop();
      const { owner } = next;
      if (next.cancelled || owner?.isOver === true) continue;
      this.nowMs = next.at;
      if (owner !== undefined && owner.pausedUntil > this.nowMs) {
        this.#push({ ...next, at: owner.pausedUntil });
        continue;
      }
      this.events++;
      next.fire();
      for (let turn = 0; turn < TURNS; turn++) await Promise.resolve();
    }
    this.nowMs = Math.max(this.nowMs, untilMs);
  }

  #push(event: Event): void {
    const heap = this.#heap;
    heap.push(event);
    for (let at = heap.length - 1; at > 0;) {
      const above = (at - 1) >> 1;
      if (!isBefore(heap[at] as Event, heap[above] as Event)) break;
      [heap[above], heap[at]] = [heap[at] as Event, heap[above] as Event];
      at = above;
    }
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    assert(last !== undefined, "the heap is not empty");
    if (heap.length === 0) return;
    heap[0] = last;
    for (let at = 0; ;) {
      const [left, right] = [2 * at + 1, 2 * at + 2];
      let least = at;
      if (left < heap.length && isBefore(heap[left] as Event, heap[least] as Event)) least = left;
      if (right < heap.length && isBefore(heap[right] as Event, heap[least] as Event))
        least = right;
      if (least === at) return;
      [heap[at], heap[least]] = [heap[least] as Event, heap[at] as Event];
      at = least;
    }
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
