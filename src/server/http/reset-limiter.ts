/**
 * Limits stream resets per client address, so that a client cannot evade the limit by reconnecting.
 * IPv6 addresses are grouped by /64 prefix, the usual allocation for one subscriber.
 *
 * Invariants:
 * - I1 At most `ADDRESSES_MAX` addresses with recent resets are tracked. Further addresses share
 *   one limit.
 * - I2 After an address exceeds the limit, its new connections are not read for `PENALTY_MS`. The
 *   penalty is short because other clients may share the address.
 */
import { LeakyBucket } from "../../base/leaky-bucket.ts";
import { subnetOf } from "../../base/subnet.ts";

/**
 * The number of stream resets that one address may cause in a burst. It lets two clients cancel all
 * their calls at once (see `http2-limits.ts`).
 */
const BURST = 20_000;
const PER_SECOND = 2_000;
const PENALTY_MS = 1_000;
const ADDRESSES_MAX = 4_096;
const OTHERS = "others";

class AddressState {
  readonly allowance: LeakyBucket = new LeakyBucket(BURST, PER_SECOND);
  penaltyUntilMs = -Infinity;
}

export class ResetLimiter {
  readonly #byNetwork = new Map<string, AddressState>();

  /** Counts a reset from `address`. Returns false if the address is over its limit. */
  countReset(address: string, nowMs: number): boolean {
    const state = this.#stateOf(address, nowMs);
    if (state.allowance.spend(nowMs)) return true;
    state.penaltyUntilMs = nowMs + PENALTY_MS;
    return false;
  }

  /** Returns how long to wait before reading a new connection from `address`. */
  penaltyMs(address: string, nowMs: number): number {
    const state = this.#byNetwork.get(subscriberOf(address)) ?? this.#byNetwork.get(OTHERS);
    return Math.max(0, (state?.penaltyUntilMs ?? -Infinity) - nowMs);
  }

  #stateOf(address: string, nowMs: number): AddressState {
    const network = subscriberOf(address);
    const known = this.#byNetwork.get(network);
    if (known !== undefined) return known;
    if (this.#byNetwork.size >= ADDRESSES_MAX) this.#evictIdle(nowMs);
    const name = this.#byNetwork.size >= ADDRESSES_MAX ? OTHERS : network;
    const state = this.#byNetwork.get(name) ?? new AddressState();
    this.#byNetwork.set(name, state);
    return state;
  }

  /**
   * Stops tracking addresses whose reset allowance has fully refilled and whose connections are not
   * being delayed.
   */
  #evictIdle(nowMs: number): void {
    for (const [network, { allowance, penaltyUntilMs }] of this.#byNetwork)
      if (penaltyUntilMs <= nowMs && allowance.isEmpty(nowMs)) this.#byNetwork.delete(network);
  }
}

/** Returns an IPv4 address in full, or the /64 prefix of an IPv6 address. */
export function subscriberOf(address: string): string {
  return subnetOf(address, 64) ?? address;
}
