/**
 * Stores values under small, reusable integer ids. It is used for requests that await a reply.
 *
 * Invariants:
 * - I1 An id refers to the same value from `add` until `take`.
 * - I2 Every id is less than the peak number of stored values.
 *
 * `sliding-window.ts` explains why this is not a `Map`.
 */
export class Slots<V> {
  readonly #values: (V | undefined)[] = [];
  readonly #free: number[] = [];

  get size(): number {
    return this.#values.length - this.#free.length;
  }

  add(value: V): number {
    const at = this.#free.pop() ?? this.#values.length;
    this.#values[at] = value;
    return at;
  }

  get(number: number): V | undefined {
    return this.#values[number];
  }

  /** Removes and returns the value. */
  take(number: number): V | undefined {
    const value = this.#values[number];
    if (value === undefined) return undefined;
    this.#values[number] = undefined;
    this.#free.push(number);
    return value;
  }

  /** Returns all values in no particular order. */
  all(): readonly V[] {
    return this.#values.filter((value) => value !== undefined);
  }
}
