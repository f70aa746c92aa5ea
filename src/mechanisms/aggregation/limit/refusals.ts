/**
 * Remembers the keys that the backend has refused, so that an outage does not admit them early.
 *
 * These refusals are used only during an outage. They can be stale, because another process may
 * have reset the key or cancelled a reservation.
 */
import type { CommitmentLayer } from "../../../contract/layer.ts";
import { boundedKey } from "../../kit/values/bounded-key.ts";
import type { Reply } from "./admission.ts";
import type { TakeStep } from "./procedures.ts";

/** Above this size, the key whose last refusal is the oldest is forgotten. */
const KEYS_MAX = 10_000;

/** A key keeps the refusals of this many costs. The oldest is forgotten first. */
const COSTS_MAX = 8;

interface Refusal {
  /** The refusal applies to calls of this cost or more. */
  readonly cost: number;
  readonly endsAt: number;
}

interface Known {
  /** A block refuses every call. */
  readonly blockedUntil: number;
  refusals: readonly Refusal[];
}

/** Hashes long keys, because a remote caller controls their length. */
const keyOf = ({ prefix, sha256 }: CommitmentLayer, key: string): string =>
  boundedKey(prefix + key, sha256);

export class Refusals {
  readonly #byKey = new Map<string, Known>();

  /** Takes note of the backend's reply to `step`. */
  record(layer: CommitmentLayer, { keys, cost }: TakeStep, reply: Reply): void {
    if (reply.delayMs === 0 && this.#byKey.size === 0) return;
    const now = layer.clock.monotonicMs();
    const endsAt = now + reply.delayMs;
    for (const [i, key] of keys.map((each) => keyOf(layer, each)).entries()) {
      const isCause = reply.delayMs > 0 && i === reply.refusedBy;
      const free = reply.left[i]?.free ?? 0;
      // The reply shows that `free` fits now, and that a call of at most `cost` fits at `endsAt`.
      const refusals = (this.#byKey.get(key)?.refusals ?? [])
        .map((old) => (old.cost <= cost && old.endsAt > endsAt ? { ...old, endsAt } : old))
        .filter((old) => old.endsAt > now && old.cost > free && !(isCause && old.cost === cost));
      if (isCause) refusals.push({ cost, endsAt });
      if (isCause || refusals.length === 0) this.#byKey.delete(key);
      if (refusals.length === 0) continue;
      const blockedUntil = isCause ? now + reply.blockedMs : now;
      this.#byKey.set(key, { blockedUntil, refusals: refusals.slice(-COSTS_MAX) });
    }
    if (this.#byKey.size <= KEYS_MAX) return;
    const [oldest = ""] = this.#byKey.keys();
    this.#byKey.delete(oldest);
  }

  /** A refund frees capacity, but only a reset ends a block. */
  forget(layer: CommitmentLayer, keys: readonly string[], after: "refund" | "reset"): void {
    if (this.#byKey.size === 0) return;
    for (const key of keys.map((each) => keyOf(layer, each))) {
      const known = this.#byKey.get(key);
      if (after === "reset") this.#byKey.delete(key);
      else if (known !== undefined) known.refusals = [];
    }
  }

  /** Returns the refusal that still applies to `step`, if there is one. */
  find(layer: CommitmentLayer, { keys, cost }: TakeStep): Reply | undefined {
    const now = layer.clock.monotonicMs();
    const msUntil = (at = now): number => Math.max(0, Math.ceil(at - now));
    const known = keys.map((key) => this.#byKey.get(keyOf(layer, key)));
    const delays = known.map((each) => {
      const ends = (each?.refusals ?? []).map((old) => (old.cost <= cost ? old.endsAt : now));
      return msUntil(Math.max(each?.blockedUntil ?? now, ...ends));
    });
    const delayMs = Math.max(...delays);
    if (delayMs === 0) return undefined;
    const left = keys.map(() => ({ free: 0, resetMs: delayMs, mark: [] }));
    const blockedMs = msUntil(known[0]?.blockedUntil);
    return { ok: false, delayMs, refusedBy: delays.indexOf(delayMs), taken: 0, blockedMs, left };
  }
}
