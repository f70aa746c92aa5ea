/**
 * A map keyed by increasing numbers. Entries are added at the high end and removed from the low
 * end.
 *
 * Appending and removing are cheap. An out-of-order insert takes time proportional to the number of
 * later entries.
 *
 * A `Map` would retain garbage. When V8 rebuilds a map's table, the old table points to the new
 * table. One dead table in the old generation therefore keeps every later entry alive until a full
 * GC. In one measurement, half of a client's allocations survived this way.
 */

/** The minimum number of removed entries before the arrays are compacted. */
const SLACK = 64;

export class SlidingWindow<V> {
  #numbers: number[] = [];
  #values: V[] = [];
  #first = 0;

  get size(): number {
    return this.#numbers.length - this.#first;
  }

  get(number: number): V | undefined {
    const at = this.#seek(number);
    return this.#numbers[at] === number ? this.#values[at] : undefined;
  }

  /** Adds or replaces the value for `number`. */
  set(number: number, value: V): void {
    const last = this.#numbers.at(-1);
    if (this.size === 0 || last === undefined || number > last) {
      this.#numbers.push(number);
      this.#values.push(value);
      return;
    }
    const at = this.#seek(number);
    const replaced = this.#numbers[at] === number ? 1 : 0;
    this.#numbers.splice(at, replaced, number);
    this.#values.splice(at, replaced, value);
  }

  /** Removes all entries whose number is below `limit`, and passes each value to `removed`. */
  forgetBelow(limit: number, removed?: (value: V) => void): void {
    for (const end = this.#seek(limit); this.#first < end; this.#first++) {
      removed?.(this.#values[this.#first] as V);
      this.#values[this.#first] = undefined as V;
    }
    if (this.#first < SLACK || this.#first * 2 < this.#numbers.length) return;
    this.#numbers = this.#numbers.slice(this.#first);
    this.#values = this.#values.slice(this.#first);
    this.#first = 0;
  }

  /** Yields the entries in ascending order. The window must not be modified during iteration. */
  *entries(): Generator<readonly [number, V], undefined> {
    for (let at = this.#first; at < this.#numbers.length; at++)
      yield [this.#numbers[at] as number, this.#values[at] as V];
    return undefined;
  }

  copy(): SlidingWindow<V> {
    const copied = new SlidingWindow<V>();
    copied.#numbers = this.#numbers.slice(this.#first);
    copied.#values = this.#values.slice(this.#first);
    return copied;
  }

  /** Returns the index of the first entry whose number is ≥ `number`. */
  #seek(number: number): number {
    let low = this.#first;
    if (low === this.#numbers.length || (this.#numbers[low] as number) >= number) return low;
    let high = this.#numbers.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#numbers[middle] as number) < number) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
