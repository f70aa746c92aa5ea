/** A queue that also takes items back at its front. Unlike `Array.shift`, `shift` never copies the queue. */
export class Deque<T> {
  /** The oldest items, in reverse order. */
  #front: T[] = [];
  #back: T[] = [];

  get size(): number {
    return this.#front.length + this.#back.length;
  }

  get first(): T | undefined {
    return this.#front.at(-1) ?? this.#back[0];
  }

  push(item: T): void {
    this.#back.push(item);
  }

  /** Puts `items` before all others, in their order. */
  unshift(items: readonly T[]): void {
    for (const item of items.toReversed()) this.#front.push(item);
  }

  shift(): T | undefined {
    if (this.#front.length === 0) {
      const empty = this.#front;
      this.#front = this.#back.reverse();
      this.#back = empty;
    }
    return this.#front.pop();
  }
}
