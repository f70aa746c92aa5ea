/**
 * Divides a resource among owners. An owner may hold at most as much as stays free, so one owner gets
 * half, and a newcomer always finds room.
 *
 * Source: Choudhury and Hahne, *Dynamic Queue Length Thresholds* (1998).
 */
export class Shares {
  readonly #held = new Map<string, number>();
  #free: number;

  constructor(total: number) {
    this.#free = total;
  }

  /** Returns false, and takes nothing, if `owner` would exceed its share. */
  take(owner: string, amount: number): boolean {
    const held = (this.#held.get(owner) ?? 0) + amount;
    if (held > this.#free - amount) return false;
    this.#held.set(owner, held);
    this.#free -= amount;
    return true;
  }

  release(owner: string, amount: number): void {
    const held = (this.#held.get(owner) ?? 0) - amount;
    if (held > 0) this.#held.set(owner, held);
    else this.#held.delete(owner);
    this.#free += amount;
  }
}
