/**
 * Keeps the transactions of a slow storage short and few. The storage runs one at a time, so each
 * renewal waits for those of all clients.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { StorageTransaction } from "./port.ts";

/** A storage is slow if each of its last `SAMPLES` reads took this long. */
const SLOW_MS = 0.5;
const SAMPLES = 4;
/** A batch should hold a slow storage for about this long. */
const BATCH_MS = 600;
const STATEMENTS_PER_KEY = 2;
/** Transactions queue if the last `count` each took `ms`, including their wait. */
const QUEUED = { ms: 1_000, count: 2 };
/** A poll takes about four statements, so this pause leaves nine tenths of the storage to others. */
const POLL_PAUSE = { statements: 36, maxMs: 2_000 };

export class Pace {
  readonly #clock: Clock;
  #samples: readonly number[] = [];
  #queuedCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call it when a transaction ends that was requested at the monotonic time `sentAt`. */
  noteEnd(sentAt: number): void {
    this.#queuedCount = this.#clock.monotonicMs() - sentAt >= QUEUED.ms ? this.#queuedCount + 1 : 0;
  }

  get hasQueue(): boolean {
    return this.#statementMs > 0 && this.#queuedCount >= QUEUED.count;
  }

  /** Returns a `tx` whose reads are timed. Writes say less, because a storage may buffer them. */
  measure(tx: StorageTransaction): StorageTransaction {
    const clock = this.#clock;
    return {
      get nowMs() {
        return tx.nowMs;
      },
      put: (key, value) => tx.put(key, value),
      delete: (key) => tx.delete(key),
      range: async (...range) => {
        const beganAt = clock.monotonicMs();
        const rows = await tx.range(...range);
        this.#samples = [...this.#samples.slice(1 - SAMPLES), clock.monotonicMs() - beganAt];
        return rows;
      },
    };
  }

  /** The most keys for one transaction. Undefined if the storage is fast. */
  get keysMax(): number | undefined {
    const ms = this.#statementMs;
    return ms === 0 ? undefined : Math.ceil(BATCH_MS / (STATEMENTS_PER_KEY * ms));
  }

  /** The least pause between two polls. */
  get pollPauseMs(): number {
    return Math.min(POLL_PAUSE.statements * this.#statementMs, POLL_PAUSE.maxMs);
  }

  /** 0 if the storage is fast. The minimum ignores waits for a lock or for the event loop. */
  get #statementMs(): number {
    const ms = this.#samples.length === 0 ? 0 : Math.min(...this.#samples);
    return ms < SLOW_MS ? 0 : ms;
  }
}
