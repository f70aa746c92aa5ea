/** A queue in which owners take turns. The items of one owner stay in order. */
export class RoundRobin<T> {
  readonly #queues = new Map<string, Set<T>>();

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  add(owner: string, item: T): void {
    this.#queues.set(owner, (this.#queues.get(owner) ?? new Set<T>()).add(item));
  }

  delete(owner: string, item: T): void {
    const queue = this.#queues.get(owner);
    if (queue?.delete(item) === true && queue.size === 0) this.#queues.delete(owner);
  }

  /** Removes the oldest item of the next owner, and moves that owner to the end. */
  take(): T | undefined {
    for (const [owner, queue] of this.#queues)
      for (const item of queue) {
        queue.delete(item);
        this.#queues.delete(owner);
        if (queue.size > 0) this.#queues.set(owner, queue);
        return item;
      }
    return undefined;
  }
}
