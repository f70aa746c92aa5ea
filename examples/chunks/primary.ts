/**
 * The primary of a chunk orders its writes. Its lease is a lock, and the lock's fencing token becomes
 * the chunk's version.
 *
 * Invariants:
 * - A write is acknowledged only after the pieces in all slots have it.
 * - A version is recorded only after all slots have it, and only while its lease is held.
 * - Any failure ends the lease. So a piece that misses a write, or that gets its version late, is
 *   older than the next recorded version.
 * - Therefore a piece with the recorded version, or a higher one, has every acknowledged write.
 */
import type { Quorate, Held } from "quorate";
import {
  CODES,
  keyOf,
  storeAt,
  type Layout,
  type MasterApi,
  type Piece,
  type PrimaryApi,
} from "./protocol.ts";

/** A primary gives its lease back after this time. If it dies, the lease ends with its session. */
const LEASE_MS = 1_000;

interface Lease {
  readonly held: Held;
  readonly layout: Layout;
  readonly pieces: readonly Piece[];
  length: number;
}

export function primary(q: Quorate, port: number, master: () => MasterApi): PrimaryApi {
  const leases = new Map<string, Lease>();
  const lastSteps = new Map<string, Promise<unknown>>();

  /** Runs the steps of one chunk in order, and ends its lease if one fails. */
  function inOrder<T>(id: string, step: () => Promise<T>): Promise<T> {
    const result = (lastSteps.get(id) ?? Promise.resolve()).then(step);
    lastSteps.set(
      id,
      result.catch(() => endLease(id)),
    );
    return result;
  }

  async function endLease(id: string): Promise<void> {
    const lease = leases.get(id);
    leases.delete(id);
    await lease?.held.release().catch(() => {});
  }

  async function takeLease(id: string): Promise<Lease> {
    await endLease(id);
    const held = await q.lock(["lease", id], { label: String(port) }).tryAcquire();
    if (!held.ok) throw new Error(held.why);
    try {
      const lease = await startVersion(id, held);
      leases.set(id, lease);
      setTimeout(() => inOrder(id, async () => leases.get(id) === lease && endLease(id)), LEASE_MS);
      return lease;
    } catch (error) {
      await held.release();
      throw error;
    }
  }

  /** Brings all slots to the lease's version. This also repairs the chunk. */
  async function startVersion(id: string, held: Held): Promise<Lease> {
    const { chunk, ports, pieces: current } = await master().place(id);
    const { layout } = chunk;
    const version = Number(held.token);
    const pieces = ports.map((each, slot) => ({ id, slot, version, port: each }));
    const survivors = current.filter((piece) => ports[piece.slot] === piece.port);
    const raised = await Promise.all(
      survivors.map(async (piece) => {
        return { ...piece, version, ...(await storeAt(piece.port).raise(piece, version)) };
      }),
    );
    // Replicas differ if the last primary died during a write. That write was not acknowledged, so
    // any of them can be the source.
    const kept = raised.filter(
      (each) => layout === "coded" || each.checksum === raised[0]?.checksum,
    );
    const from = chunk.version === 0 ? undefined : { chunk, pieces: kept };
    const missing = pieces.filter(({ slot }) => !kept.some((each) => each.slot === slot));
    await Promise.all(missing.map((piece) => storeAt(piece.port).rebuild(piece, from)));
    const record = JSON.stringify({ ...chunk, version });
    const recorded = await q.kv.put(keyOf(id), record, { conditions: [held.condition()] });
    if (!recorded.ok) throw new Error(recorded.why);
    return { held, layout, pieces, length: kept[0]?.length ?? 0 };
  }

  async function append(id: string, record: Uint8Array): Promise<number> {
    const known = leases.get(id);
    const lease = known?.held.signal.aborted === false ? known : await takeLease(id);
    const { layout, pieces, length: offset } = lease;
    if (layout === "coded" && offset > 0) throw new Error(`the coded chunk ${id} is written`);
    const writes = CODES[layout].encode(record).map((bytes, slot) => {
      const piece = pieces[slot] as Piece;
      return storeAt(piece.port).write(piece, offset, bytes);
    });
    await Promise.all(writes);
    lease.length += record.length;
    return offset;
  }

  return {
    append: (id, record) => inOrder(id, () => append(id, record)),
    repair: (id) => inOrder(id, () => takeLease(id).then(() => endLease(id))),
  };
}
