/**
 * Slows the backlog of one queue while other clients compete for a storage that runs one transaction
 * at a time. Otherwise each renewal would wait for a full batch of every client.
 *
 * Invariants:
 * - I1 Urgent calls are sent during a rest too.
 * - I2 Only a batch that has left calls behind causes a rest.
 * - I3 A rest ends early if the storage is free again, for example after a single stall.
 *
 * Source: slow start and backoff, as in Jacobson, "Congestion Avoidance and Control" (SIGCOMM 1988).
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Keyspace, RunOptions } from "../../contract/keyspace.ts";
import { onlyRenews } from "../../contract/shedding.ts";

/** A backlog gets this share of a batch, unless its last batch waited less than `waitMs`. */
const SLOW_START = { share: 1 / 4, waitMs: 200 };
/** After a wait of more than `fromMs`, a backlog rests for `factor` times the excess. */
const REST = { fromMs: 700, factor: 5, maxMs: 5_000 };
/** The storage is free if an empty transaction takes less than `freeMs`. */
const PROBE = { everyMs: 500, freeMs: 100 };

export class Congestion {
  readonly #keyspace: Keyspace;
  readonly #clock: Clock;
  #restsUntil = -Infinity;
  #probeAt = Infinity;
  #mayFillBatch = false;

  constructor(keyspace: Keyspace, clock: Clock) {
    this.#keyspace = keyspace;
    this.#clock = clock;
  }

  /** Reports whether new calls must wait. Starts a probe if one is due. */
  isResting(nowMs: number): boolean {
    if (nowMs >= this.#restsUntil) return false;
    if (nowMs >= this.#probeAt) void this.#probe(nowMs);
    return true;
  }

  /** Returns how many keys a batch of new calls may touch. */
  keysOf(keysMax: number): number {
    return this.#mayFillBatch ? keysMax : Math.ceil(keysMax * SLOW_START.share);
  }

  /** `waitedMs` is how long the batch waited for its transaction to begin. */
  noteBatch(waitedMs: number, leftCalls: boolean, hadNewCalls: boolean): void {
    this.#mayFillBatch = leftCalls && waitedMs < SLOW_START.waitMs;
    if (!leftCalls || !hadNewCalls) return;
    const now = this.#clock.monotonicMs();
    this.#restsUntil = now + Math.min(REST.maxMs, REST.factor * (waitedMs - REST.fromMs));
    this.#probeAt = now + PROBE.everyMs;
  }

  async #probe(sentAt: number): Promise<void> {
    this.#probeAt = Infinity;
    // A prompt error ends the rest too, so that the calls get that error.
    await this.#keyspace
      .call({ kind: "txn", compare: [], success: [], failure: [] })
      .catch(() => {});
    const now = this.#clock.monotonicMs();
    if (now - sentAt < PROBE.freeMs) this.#restsUntil = now;
    this.#probeAt = now + PROBE.everyMs;
  }
}

/** Makes a request urgent while its queue has an urgent call, because that call waits for it. */
export function inheritUrgency(
  queue: { readonly jobs: readonly Pick<RunOptions, "isUrgent" | "renewal">[] },
  options: RunOptions,
): RunOptions {
  return {
    ...options,
    renewal: queue.jobs.every(onlyRenews) ? "automatic" : undefined,
    get isUrgent() {
      return queue.jobs.some((job) => job.isUrgent);
    },
  };
}
