/**
 * Keeps a claim or lease alive while its holder's renewal or outcome waits behind a large transfer.
 * That call stays on the main connection, so it keeps its order.
 *
 * Invariants:
 * - I1 A request on the spare connection only lengthens the claim, so it may arrive in any order.
 * - I2 None is sent while a large outcome of the same claim is on its way. It would make that conflict.
 */
import { type Keyspace, type RunOptions, SPARE } from "../../contract/keyspace.ts";
import { bulkOf } from "../../contract/send-window.ts";
import { BLOCKED_MS, LARGE_BYTES, whileBlocked } from "../../contract/spare.ts";
import type { PrimitiveObject } from "./object.ts";
import { asIndefinite } from "./retry-waiting.ts";

type Holder = Pick<PrimitiveObject, "layer" | "prefix">;

const UPLOADING = new WeakMap<Keyspace, Set<string>>();

function nameOf({ layer, prefix }: Holder, id: string): string {
  return `${layer.prefix}\n${prefix}\n${id}`;
}

/**
 * Settles like `sending`, or with the first result of `lengthen` that is not undefined. After a call
 * of `lengthen`, every error is indefinite.
 */
export function keepClaim<R>(
  on: Holder,
  id: string,
  sending: Promise<R>,
  lengthen: (options: RunOptions) => Promise<R | undefined>,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  if (keyspace.spare === undefined) return sending;
  let sentAt = -Infinity;
  return whileBlocked(on.layer, sending, async (spare) => {
    const isUploading = UPLOADING.get(keyspace)?.has(nameOf(on, id)) === true;
    if (isUploading || clock.monotonicMs() < sentAt + BLOCKED_MS) return undefined;
    sentAt = clock.monotonicMs();
    return await lengthen({ [SPARE]: spare });
  }).catch((error: unknown) => Promise.reject(sentAt > -Infinity ? asIndefinite(error) : error));
}

/** Returns `sending`, which ends the claim `id` with `result` (I2). */
export function trackOutcome<R>(
  on: Holder,
  id: string,
  result: unknown,
  sending: Promise<R>,
): Promise<R> {
  if (bulkOf(result) < LARGE_BYTES / 4) return sending;
  const [{ keyspace }, name] = [on.layer, nameOf(on, id)];
  const names = UPLOADING.get(keyspace) ?? new Set<string>();
  UPLOADING.set(keyspace, names.add(name));
  return sending.finally(() => names.delete(name));
}
