/**
 * A workload for a simulated cluster that records every call for the history checker. It uses puts,
 * deletes, transactions, reads, short leases and compactions, on a few keys that no other workload
 * writes.
 */
import { utf8, type Bytes } from "../../../src/base/bytes.ts";
import type {
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  TxnOperation,
} from "../../../src/contract/requests.ts";
import type { KeyspaceCall } from "../../../src/testing/checker/history/calls.ts";
import type { RetryingClient } from "./retrying-client.ts";

/** The key range in which the history records every write. */
export const SCOPE: { readonly key: Bytes; readonly end: Bytes } = {
  key: utf8("h/"),
  end: utf8("h0"),
};
const KEYS = 4;
const PAUSE_MS = 60;
/** The bounds of the lease TTLs. */
const TTL_MIN_MS = 300;
export const TTL_MAX_MS = 1_200;

/** Sends random requests until the client is stopped. */
export async function callKeyspace(client: RetryingClient): Promise<void> {
  const { recording } = client.world;
  const calls = new Calls(client);
  while (!client.isStopped) {
    const call = calls.next();
    const op = recording.recordCall(`c${client.id}`, call);
    const reads = call.kind === "range" || call.kind === "leaseKeepAlive";
    recording.recordReply(op, await (reads ? client.send(call) : client.sendStamped(call)));
    await client.sleep(client.random.below(PAUSE_MS));
  }
}

/**
 * Sends only reads. The client never blocks on a write, so it can keep reading from a deposed
 * leader.
 */
export async function readKeyspace(client: RetryingClient): Promise<void> {
  const { recording } = client.world;
  client.isSticky = true;
  while (!client.isStopped) {
    const call = { kind: "range", ...SCOPE } as const;
    const op = recording.recordCall(`c${client.id}`, call);
    recording.recordReply(op, await client.send(call));
    await client.sleep(client.random.below(READ_PAUSE_MS));
  }
}
const READ_PAUSE_MS = 25;

class Calls {
  readonly #client: RetryingClient;
  #number = 0;
  /** The ids of the client's leases, oldest first. */
  readonly #leases: bigint[] = [];

  constructor(client: RetryingClient) {
    this.#client = client;
  }

  next(): KeyspaceCall {
    const { random, world } = this.#client;
    this.#number++;
    const lease = this.#lease();
    const dice = random.below(100);
    if (dice < 28) return this.#put(random.chance(1, 2) ? lease : 0n);
    if (dice < 50) return this.#range();
    if (dice < 60) return this.#delete();
    if (dice < 74) return this.#txn();
    if (dice < 80 || lease === 0n) return this.#grant();
    if (dice < 93) return { kind: "leaseKeepAlive", id: lease };
    if (dice < 96) return { kind: "leaseRevoke", id: lease };
    return { kind: "compact", revision: Math.max(1, world.facts.revision - random.below(20)) };
  }

  #key(): Bytes {
    return utf8(`h/${this.#client.random.below(KEYS)}`);
  }

  #lease(): bigint {
    return this.#leases.length === 0 ? 0n : this.#client.random.pick(this.#leases.slice(-2));
  }

  #grant(): KeyspaceCall {
    const { id: clientId, random } = this.#client;
    const id = BigInt(clientId) * 1_000_000n + BigInt(this.#number);
    this.#leases.push(id);
    const ttlMs = TTL_MIN_MS + random.below(TTL_MAX_MS - TTL_MIN_MS);
    return { kind: "leaseGrant", id, ttlMs };
  }

  #put(lease: bigint): PutRequest {
    const value = utf8(`${this.#client.id}.${this.#number}`);
    const prevKv = this.#client.random.chance(1, 3);
    return { kind: "put", key: this.#key(), value, lease, prevKv };
  }

  #delete(): DeleteRangeRequest {
    const { random } = this.#client;
    const where = random.chance(1, 6) ? SCOPE : { key: this.#key() };
    return { kind: "deleteRange", ...where, prevKv: random.chance(1, 2) };
  }

  #range(): RangeRequest {
    const { random, world } = this.#client;
    const request = {
      kind: "range",
      ...(random.chance(1, 2) ? SCOPE : { key: this.#key() }),
    } as const;
    const dice = random.below(100);
    if (dice < 60) return request;
    if (dice < 85) return { ...request, consistency: "serializable" };
    return { ...request, revision: Math.max(1, world.facts.revision - random.below(20)) };
  }

  #txn(): KeyspaceCall {
    const { random } = this.#client;
    const at = random.below(KEYS);
    const [first, second] = [utf8(`h/${at}`), utf8(`h/${(at + 1) % KEYS}`)];
    const compare: Compare = random.chance(1, 2)
      ? { key: first, result: "equal", target: { kind: "version", value: 0 } }
      : { key: first, result: "greater", target: { kind: "version", value: 1 } };
    const both: TxnOperation[] = [
      { ...this.#put(0n), key: first },
      random.chance(1, 3)
        ? { kind: "deleteRange", key: second }
        : { ...this.#put(this.#lease()), key: second },
    ];
    return {
      kind: "txn",
      compare: [compare],
      success: both,
      failure: random.chance(1, 2) ? [{ kind: "range", ...SCOPE }] : both.toReversed(),
    };
  }
}
