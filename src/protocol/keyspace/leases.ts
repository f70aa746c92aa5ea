/**
 * Confines a caller to the leases of its namespace. The store has one table of leases for all
 * namespaces, and the handler keeps no state, so the proof of ownership is a key.
 *
 * Invariants:
 * - I1 A lease belongs to a namespace if that namespace has a marker key attached to the lease.
 * - I2 Only `grant` attaches a key to a lease without that proof. A caller cannot forge a marker.
 * - I3 The backend chooses each id. A lease that the caller does not own appears not to exist.
 * - I4 A caller with access to the whole store needs no markers.
 *
 * Cost: one more write to grant a lease, and one more read for each request that names it.
 */
import { EMPTY, type Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import type * as contract from "../../contract/requests.ts";
import { leaseNotFound } from "../../contract/validate.ts";

export class Leases {
  readonly #layer: CommitmentLayer;
  readonly #options: CallOptions;

  constructor(layer: CommitmentLayer, options: CallOptions) {
    this.#layer = layer;
    this.#options = options;
  }

  async grant(ttlMs: number): Promise<contract.LeaseGrantResponse> {
    const { keyspace, prefix } = this.#layer;
    const granted = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs }, this.#options);
    if (prefix === EMPTY) return granted;
    const { id } = granted;
    try {
      const marker = { kind: "put", key: this.#markerOf(id), value: EMPTY, lease: id } as const;
      return { ...granted, revision: (await keyspace.call(marker, this.#options)).revision };
    } catch (error) {
      // If this fails too, the lease holds nothing and expires.
      await keyspace.call({ kind: "leaseRevoke", id }, this.#options).catch(() => {});
      throw error;
    }
  }

  /** Throws LEASE_NOT_FOUND unless the caller may use the lease. Everyone may use 0, "no lease". */
  async require(id: bigint): Promise<void> {
    if (id !== 0n && (await this.#findForeign(id)) !== undefined)
      throw new QuorateError(leaseNotFound(id));
  }

  async revoke(request: contract.LeaseRevokeRequest): Promise<contract.LeaseRevokeResponse> {
    await this.require(request.id);
    return await this.#layer.keyspace.call(request, this.#options);
  }

  async renew(request: contract.LeaseKeepAliveRequest): Promise<contract.LeaseKeepAliveResponse> {
    const revision = await this.#findForeign(request.id);
    if (revision !== undefined) return { revision, ttlMs: 0 };
    return await this.#layer.keyspace.call(request, this.#options);
  }

  async timeToLive(
    request: contract.LeaseTimeToLiveRequest,
  ): Promise<contract.LeaseTimeToLiveResponse> {
    const { keyspace, prefix } = this.#layer;
    const revision = await this.#findForeign(request.id);
    if (revision !== undefined) return { revision, ttlMs: -1, grantedTtlMs: 0, keys: [] };
    const found = await keyspace.call(request, this.#options);
    const marker = this.#markerOf(request.id);
    const own = found.keys.filter((key) => key.startsWith(prefix) && key !== marker);
    return { ...found, keys: own.map((key) => key.slice(prefix.length) as Bytes) };
  }

  /** Returns undefined for a lease of the caller. Otherwise returns the store's revision. */
  async #findForeign(id: bigint): Promise<number | undefined> {
    const { keyspace, prefix } = this.#layer;
    if (prefix === EMPTY) return undefined;
    const read = { kind: "range", key: this.#markerOf(id) } as const;
    const { kvs, revision } = await keyspace.call(read, this.#options);
    return kvs[0]?.lease === id ? undefined : revision;
  }

  /** A lock holder's key ends with its lease id. The `/owner` suffix keeps markers distinct. */
  #markerOf(id: bigint): Bytes {
    return `${this.#layer.prefix}lease/${BigInt.asUintN(64, id).toString(16)}/owner` as Bytes;
  }
}
