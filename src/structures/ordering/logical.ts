/**
 * Logical clocks, which order events without reading the time.
 *
 * Invariants:
 * - I1 If an event happened before another, its Lamport time is lower.
 * - I2 An event happened before another if and only if its vector is lower.
 *
 * Sources: Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978).
 * Mattern, "Virtual Time and Global States of Distributed Systems" (1989).
 */
import { invalid, requireInteger, requireText } from "../arguments.ts";

/** Gives each event a higher timestamp than all events that happened before it. */
export interface LogicalClock<Timestamp> {
  /** Returns the timestamp for a new local event or an outgoing message. */
  tick(): Timestamp;
  /**
   * Merges the timestamp of an incoming message, and returns the timestamp of the receive event. An
   * INVALID error leaves the clock unchanged.
   */
  receive(timestamp: Timestamp): Timestamp;
}

/** The number of known events per process, as plain JSON. A missing process counts as 0. */
export type Vector = Readonly<Record<string, number>>;

/**
 * The highest counter accepted from another process. It leaves room to keep counting within the
 * safe integer range.
 */
const COUNTER_MAX = 2 ** 52;

/** Creates a Lamport clock. After a restart, pass the last timestamp to `receive`. */
export function lamportClock(): LogicalClock<number> {
  let time = 0;
  return {
    tick: () => ++time,
    receive: (timestamp) => {
      time = Math.max(time, requireInteger("lamportClock", "timestamp", timestamp, 0, COUNTER_MAX));
      return ++time;
    },
  };
}

/**
 * Creates the vector clock of the process `id`. After a restart, pass the last timestamp to
 * `receive`, or use a new id.
 */
export function vectorClock(id: string): LogicalClock<Vector> {
  requireText("vectorClock", "id", id);
  const known = new Counters();
  const tick = (): Vector => {
    known.increment(id);
    return known.toVector();
  };
  return {
    tick,
    receive: (timestamp) => {
      known.include(Counters.parse("vectorClock", timestamp));
      return tick();
    },
  };
}

/**
 * Returns whether `a` happened before or after `b`. `"concurrent"` means that neither happened
 * before the other.
 */
export function compareVectors(a: Vector, b: Vector): "before" | "after" | "equal" | "concurrent" {
  const [left, right] = [Counters.parse("compareVectors", a), Counters.parse("compareVectors", b)];
  if (left.covers(right)) return right.covers(left) ? "equal" : "after";
  return right.covers(left) ? "before" : "concurrent";
}

/**
 * A mutable vector of counters by process id. Uses a Map, because an id such as "constructor" would
 * collide with a built-in object property.
 */
export class Counters {
  readonly #byId = new Map<string, number>();

  static parse(object: string, vector: Vector): Counters {
    if (Object.prototype.toString.call(vector) !== "[object Object]")
      throw invalid(object, "the vector", vector, "an object of counters by id");
    const parsed = new Counters();
    for (const [id, counter] of Object.entries(vector))
      parsed.#byId.set(id, requireInteger(object, `the counter of ${id}`, counter, 0, COUNTER_MAX));
    return parsed;
  }
  get(id: string): number {
    return this.#byId.get(id) ?? 0;
  }
  increment(id: string): number {
    this.#byId.set(id, this.get(id) + 1);
    return this.get(id);
  }
  include(other: Counters): void {
    for (const [id, counter] of other.#byId)
      if (counter > this.get(id)) this.#byId.set(id, counter);
  }
  covers(other: Counters): boolean {
    return [...other.#byId].every(([id, counter]) => counter <= this.get(id));
  }
  toVector(): Vector {
    return Object.fromEntries(this.#byId);
  }
}
