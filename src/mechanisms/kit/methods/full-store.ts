/**
 * Lets `explain` say that work is waiting for room in a full store.
 *
 * Invariant: `explain` reports only work that the store has refused, or whose reserve is used up.
 * A store that refuses new data still runs its workers.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Purpose } from "../../../contract/quota-tx.ts";
import { PURPOSES } from "../../../contract/requests.ts";
import { type PrimitiveObject, withObjectName } from "../object/object.ts";

/** After work has waited this long, `explain` spends a round trip to ask whether the store is full. */
export const SUSPECT_MS = 10_000;

/** Returns the `trouble` of an object whose `what`, such as `outcomes`, does not fit into the store. */
export function describeNoRoom(what: string): string {
  return `the store has no room for ${what} (delete kept records, or raise the quota)`;
}

/** Returns `describeNoRoom(what)` if the store refuses writes with `purpose`. Cost: one round trip. */
export async function findNoRoom(
  on: PrimitiveObject,
  purpose: Purpose,
  what: string,
  { signal, timeoutMs }: CallOptions = {},
): Promise<string | undefined> {
  const status = on.layer.keyspace.call({ kind: "status", isBrief: true }, { signal, timeoutMs });
  const { fullFor } = await withObjectName(on, status);
  const isFull = fullFor !== undefined && PURPOSES.indexOf(fullFor) >= PURPOSES.indexOf(purpose);
  return isFull ? describeNoRoom(what) : undefined;
}
