/** The entry point `quorate/backend`, which makes a backend from a store with transactions. */
import { openStorage } from "../backends/storage/keyspace.ts";
import type { Storage } from "../backends/storage/port.ts";
import { fail } from "../base/errors.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Backend } from "./backend.ts";

export type { Storage, StorageRow, StorageTransaction } from "../backends/storage/port.ts";
export type { Backend } from "./backend.ts";

/**
 * Returns a backend for `connect`, on which every primitive runs. Quorate keeps its revisions, leases
 * and history in the rows of `storage`. Closing a connection leaves `storage` open.
 *
 * Guarantee: if `storage` follows its rules, operations are linearizable and fencing tokens are
 * monotonic. Test it with `quorate/conformance`.
 *
 * Cost: several transactions for a call of a primitive. Watches poll, at least every 100 ms.
 */
export function storageBackend(storage: Storage): Backend {
  const { label, durability } = storage;
  const isValid = typeof label === "string" && typeof storage.transaction === "function";
  if (!isValid || !["process", "disk", "majority"].includes(durability))
    throw fail("INVALID", {
      object: "storageBackend",
      what: "was given an invalid storage",
      remedy:
        'Give a label, the function transaction, and the durability "process", "disk" or "majority".',
    });
  const ports = { clock: hostClock, entropy: hostEntropy };
  // Two stores can have one label, and `connect.lazy` must not take one for the other.
  const id = crypto.randomUUID();
  return { label, id, foreign: true, open: (signal) => openStorage(storage, ports, signal) };
}
