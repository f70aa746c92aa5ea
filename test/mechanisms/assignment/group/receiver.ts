/** A guarded receiver of numbered items. It refuses old tokens, but does not drop repeated items. */

export interface Measured {
  /** How often a partition got a new owner. */
  readonly moves: number;
  /** The writes that came with an old token. */
  readonly refused: number;
  /** The items that were applied twice or out of order. */
  readonly repeated: number;
  readonly applied: number;
  /** The longest time in which a partition applied nothing. */
  readonly idleMsMax: number;
}

interface Partition {
  token: number;
  next: number;
  activeAt: number;
}

export class Receiver {
  readonly partitions: Map<number, Partition> = new Map();
  readonly #nowMs: () => number;
  #measured = { moves: 0, refused: 0, repeated: 0, applied: 0, idleMsMax: 0 };

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Fences the earlier owners, and returns the number of the next item. */
  open(partition: number, token: number): number {
    const state = this.partitions.get(partition) ?? { token, next: 0, activeAt: this.#nowMs() };
    this.partitions.set(partition, state);
    state.token = Math.max(state.token, token);
    this.#measured.moves++;
    return state.next;
  }

  apply(partition: number, token: number, item: number): void {
    const state = this.partitions.get(partition);
    if (state?.token !== token) return void this.#measured.refused++;
    if (item !== state.next) this.#measured.repeated++;
    state.next = item + 1;
    this.#measured.applied++;
    this.#endIdleTime(state);
  }

  startMeasuring(): void {
    this.result();
    this.#measured = { ...this.#measured, moves: 0, applied: 0, idleMsMax: 0 };
  }

  result(): Measured {
    for (const state of this.partitions.values()) this.#endIdleTime(state);
    return { ...this.#measured };
  }

  #endIdleTime(state: Partition): void {
    const nowMs = this.#nowMs();
    this.#measured.idleMsMax = Math.max(this.#measured.idleMsMax, nowMs - state.activeAt);
    state.activeAt = nowMs;
  }
}
