/**
 * Leases. When a lease ends, its attached keys are deleted.
 *
 * Invariants:
 * - I1 A key is attached only to the lease of its newest version, if any.
 * - I2 A lease's remaining time is measured only by this process's monotonic clock. Every lease
 *   gets its full TTL again when a replica starts or becomes leader. A leader change therefore
 *   never shortens a lease.
 * - I3 This module only reports expired leases. A logged revoke deletes their keys.
 *
 * Source: etcd's lessor; Gray and Cheriton, "Leases" (SOSP 1989).
 */
import type { Bytes } from "../../base/bytes.ts";

export interface Lease {
  readonly id: bigint;
  readonly ttlMs: number;
  readonly keys: Set<Bytes>;
  /**
   * Set while the lease is being revoked and its keys are deleted in batches. No new key may be
   * attached.
   */
  fenced: boolean;
  /** Expiry time on the monotonic clock, in ms. */
  endsAt: number;
}

/** A heap entry. `at` is the lease's expiry time when the entry was pushed. */
interface Expiry {
  readonly at: number;
  readonly lease: Lease;
}

/** The heap is rebuilt when its stale entries outnumber the live leases by more than this. */
const STALE_MAX = 1_024;

export class Leases {
  readonly #byId = new Map<bigint, Lease>();
  /**
   * A min-heap ordered by `at`. When an entry reaches the top, it is updated if its lease was
   * renewed, or dropped if its lease was revoked.
   */
  #heap: Expiry[] = [];
  readonly #fenced = new Set<bigint>();

  get count(): number {
    return this.#byId.size;
  }
  /** No lease expires before this time on the monotonic clock. */
  get nextExpiryMs(): number {
    return this.#heap[0]?.at ?? Infinity;
  }
  get(id: bigint): Lease | undefined {
    return this.#byId.get(id);
  }
  all(): Iterable<Lease> {
    return this.#byId.values();
  }
  /** Returns the leases that are being revoked in batches of keys. There are few such leases. */
  fenced(): Iterable<bigint> {
    return this.#fenced;
  }
  /** Returns all lease ids, unordered. */
  ids(): bigint[] {
    return [...this.#byId.keys()];
  }

  grant(id: bigint, ttlMs: number, nowMs: number): void {
    // The log stores whole milliseconds, and every replica must grant the same TTL.
    const wholeMs = Math.floor(ttlMs);
    const lease: Lease = {
      id,
      ttlMs: wholeMs,
      keys: new Set(),
      fenced: false,
      endsAt: nowMs + wholeMs,
    };
    this.#byId.set(id, lease);
    this.#fenced.delete(id);
    this.#push({ at: lease.endsAt, lease });
  }
  revoke(id: bigint): void {
    this.#byId.delete(id);
    this.#fenced.delete(id);
    // Revoked leases stay in the heap until their expiry time. Rebuild the heap when such stale
    // entries are the majority.
    if (this.#heap.length > 2 * this.#byId.size + STALE_MAX) this.#rebuild();
  }
  fence(id: bigint): void {
    const lease = this.#byId.get(id);
    if (lease === undefined || lease.fenced) return;
    lease.fenced = true;
    this.#fenced.add(id);
    // Mark the lease as expired, so that the periodic expiry check deletes its remaining keys.
    lease.endsAt = 0;
    this.#push({ at: 0, lease });
  }
  attach(id: bigint, key: Bytes): void {
    this.#byId.get(id)?.keys.add(key);
  }
  detach(id: bigint, key: Bytes): void {
    this.#byId.get(id)?.keys.delete(key);
  }

  /** Resets the lease to its full TTL. Returns false if it is missing, expired or being revoked. */
  renew(id: bigint, nowMs: number): boolean {
    const lease = this.#byId.get(id);
    if (lease === undefined || lease.fenced || lease.endsAt <= nowMs) return false;
    lease.endsAt = nowMs + lease.ttlMs;
    return true;
  }

  remainingMs(id: bigint, nowMs: number): number {
    const lease = this.#byId.get(id);
    return lease === undefined ? -1 : Math.max(0, Math.round(lease.endsAt - nowMs));
  }

  /**
   * Resets every lease to its full TTL, unless it is being revoked. Called after recovery or a
   * leader change.
   */
  extendAll(nowMs: number): void {
    this.#heap = [];
    for (const lease of this.#byId.values()) {
      lease.endsAt = lease.fenced ? 0 : nowMs + lease.ttlMs;
      this.#push({ at: lease.endsAt, lease });
    }
  }

  /** Returns up to `limit` expired leases. Later calls return them again until they are revoked. */
  expired(nowMs: number, limit: number): readonly bigint[] {
    const found: bigint[] = [];
    const again: Expiry[] = [];
    for (let top = this.#heap[0]; top !== undefined && top.at <= nowMs; top = this.#heap[0]) {
      if (found.length === limit) break;
      this.#pop();
      const lease = top.lease;
      // Skip stale heap entries. If the lease was granted again or is being revoked, the heap has a
      // newer entry for it.
      if (this.#byId.get(lease.id) !== lease || top.at > lease.endsAt) continue;
      if (lease.endsAt > nowMs) {
        this.#push({ at: lease.endsAt, lease });
        continue;
      }
      found.push(lease.id);
      again.push(top);
    }
    for (const entry of again) this.#push(entry);
    return found;
  }

  /** Rebuilds the heap without stale entries. */
  #rebuild(): void {
    this.#heap = [];
    for (const lease of this.#byId.values()) this.#push({ at: lease.endsAt, lease });
  }

  #push(entry: Expiry): void {
    const heap = this.#heap;
    heap.push(entry);
    for (let at = heap.length - 1; at > 0;) {
      const above = (at - 1) >> 1;
      if ((heap[above] as { at: number }).at <= entry.at) break;
      [heap[at], heap[above]] = [heap[above] as typeof entry, entry];
      at = above;
    }
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    heap[0] = last;
    for (let at = 0; ;) {
      const left = 2 * at + 1;
      const right = left + 1;
      let least = at;
      if (left < heap.length && endOf(heap, left) < endOf(heap, least)) least = left;
      if (right < heap.length && endOf(heap, right) < endOf(heap, least)) least = right;
      if (least === at) return;
      [heap[at], heap[least]] = [heap[least] as typeof last, heap[at] as typeof last];
      at = least;
    }
  }
}

function endOf(heap: readonly { readonly at: number }[], position: number): number {
  return (heap[position] as { at: number }).at;
}
