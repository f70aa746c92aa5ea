/**
 * Makes the ids of one connection from its lease.
 *
 * Invariants:
 * - I1 The timestamp of every id lies in the range that was leased for its machine id.
 * - I2 Ticks grow while the lease is the same, so its ids differ.
 * - I3 Timestamps follow the backend's clock, continued by the monotonic clock. The wall clock is
 *   never read.
 * - I4 Only the use of a lease renews it. An idle generator has no timer and sends nothing.
 */
import { IDS_PER_MS, snowflakeId } from "./id.ts";
import { Refill } from "../refill.ts";
import type { Granted } from "./procedures.ts";

/** A lease is renewed after this share of its time, so that the rest can bridge an outage. */
const RENEW_SHARE = 1 / 3;
const RETRY_SHARE = 1 / 10;

export class Generator {
  readonly refill: Refill = new Refill();
  readonly #epochMs: number;
  /** Identifies this generator's leases. Set by the first request. */
  holder: string | undefined;
  /** The store's epoch at the last lease. Another process can get a machine id whose lease was lost. */
  storeEpoch = 0;
  #lease: Granted | undefined;
  /** The backend's time minus the monotonic time. */
  #offsetMs = 0;
  #lastTick = -1;
  #renewAt = Infinity;
  #retryMs = 0;

  constructor(epochMs: number) {
    this.#epochMs = epochMs;
  }

  get machineId(): number | undefined {
    return this.#lease?.machineId;
  }

  /** Returns an id, or undefined if the lease has no timestamp left. Times are monotonic. */
  take(now: number): bigint | undefined {
    const lease = this.#lease;
    if (lease === undefined) return undefined;
    const timeMs = Math.max(lease.fromMs, Math.floor(now + this.#offsetMs));
    const tick = Math.max(this.#tickOf(timeMs), this.#lastTick + 1);
    if (tick >= this.#tickOf(lease.untilMs)) return undefined;
    this.#lastTick = tick;
    return snowflakeId(tick, lease.machineId);
  }

  /** Reports whether to start a renewal. After true, it returns false until a retry is due. */
  shouldRenew(now: number): boolean {
    if (now < this.#renewAt) return false;
    this.#renewAt = now + this.#retryMs;
    return true;
  }

  /** Stores the lease from a request that was sent at `sentAt`. */
  accept(granted: Granted, sentAt: number, ttlMs: number): void {
    // With a lower machine id, the next id is higher only in a later millisecond.
    if (granted.machineId !== this.machineId)
      this.#lastTick = (Math.floor(this.#lastTick / IDS_PER_MS) + 1) * IDS_PER_MS - 1;
    this.#lease = granted;
    this.#offsetMs = granted.nowMs - sentAt;
    this.#renewAt = sentAt + ttlMs * RENEW_SHARE;
    this.#retryMs = ttlMs * RETRY_SHARE;
  }

  /** Returns how long the backend's clock needs to pass the last id, if that is beyond the lease. */
  get behindMs(): number {
    const endMs = this.#lease?.untilMs ?? Infinity;
    return Math.max(0, Math.floor((this.#lastTick + 1) / IDS_PER_MS) + this.#epochMs + 1 - endMs);
  }

  #tickOf(timeMs: number): number {
    return (timeMs - this.#epochMs) * IDS_PER_MS;
  }
}
