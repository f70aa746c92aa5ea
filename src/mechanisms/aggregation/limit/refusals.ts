/**
 * Remembers the keys that the backend has refused, so that an outage does not admit them early.
 *
 * Only an outage consults this memory. A backend that replies knows better, because another process
 * may have reset the key or cancelled a reservation.
 */
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { boundedKey } from "../../kit/bounded-key.ts";
import type { Reply } from "./admission.ts";
import type { TakeStep } from "./procedures.ts";

/** Above this size, the key whose last refusal is the oldest is forgotten. */
const KEYS_MAX = 10_000;

interface Refusal {
  /** The refusal says nothing about a call that costs less. */
  readonly cost: number;
  readonly endsAt: number;
}

/** A caller of the protocol chooses the names in a key. */
const keyOf = ({ prefix, sha256 }: CommitmentLayer, key: string): string =>
  boundedKey(prefix + key, sha256);

export class Refusals {
  readonly #byKey = new Map<string, Refusal>();

  /** Takes note of the backend's reply to `step`. */
  record(layer: CommitmentLayer, { keys, cost }: TakeStep, reply: Reply): void {
    if (reply.delayMs === 0) return this.forget(layer, keys);
    const now = layer.clock.monotonicMs();
    const key = keyOf(layer, keys[reply.refusedBy] ?? "");
    const earlier = this.#byKey.get(key);
    const coversMore = earlier !== undefined && earlier.cost < cost && earlier.endsAt > now;
    this.#byKey.delete(key);
    this.#byKey.set(key, coversMore ? earlier : { cost, endsAt: now + reply.delayMs });
    if (this.#byKey.size <= KEYS_MAX) return;
    const [oldest = key] = this.#byKey.keys();
    this.#byKey.delete(oldest);
  }

  forget(layer: CommitmentLayer, keys: readonly string[]): void {
    if (this.#byKey.size > 0) for (const key of keys) this.#byKey.delete(keyOf(layer, key));
  }

  /** Returns the refusal that still applies to `step`, if there is one. */
  find(layer: CommitmentLayer, { keys, cost }: TakeStep): Reply | undefined {
    const delays = keys.map((key) => {
      const refusal = this.#byKey.get(keyOf(layer, key));
      if (refusal === undefined || cost < refusal.cost) return 0;
      return Math.ceil(refusal.endsAt - layer.clock.monotonicMs());
    });
    const delayMs = Math.max(...delays);
    if (delayMs <= 0) return undefined;
    const left = keys.map(() => ({ free: 0, resetMs: delayMs, mark: [] }));
    return { ok: false, delayMs, refusedBy: delays.indexOf(delayMs), taken: 0, left };
  }
}
