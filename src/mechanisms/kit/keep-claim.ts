/**
 * Keeps a claim or lease alive while its holder's renewal or outcome waits behind a large transfer.
 * That call stays on the main connection, so it keeps its order.
 *
 * Invariants:
 * - I1 A request on the spare connection only lengthens the claim, so it may arrive in any order.
 * - I2 An outcome may itself be part of the transfer, and lengthening its claim makes it conflict. So
 *   that happens late, rarely and for a long time. It never happens for a large outcome.
 */
import { type Keyspace, type RunOptions, SPARE } from "../../contract/keyspace.ts";
import { bulkOf } from "../../contract/send-window.ts";
import { BLOCKED_MS, LARGE_BYTES, whileBlocked } from "../../contract/spare.ts";
import type { PrimitiveObject } from "./object.ts";
import { asIndefinite } from "./retry-waiting.ts";

type Holder = Pick<PrimitiveObject, "layer" | "prefix">;

const OUTCOME = { afterMs: 3_000, everyMs: 40_000, claimMs: 60_000 };

/** The claims of each connection whose outcome is on its way, and those that were lengthened for one. */
const CLAIMS = new WeakMap<Keyspace, Record<"ending" | "covered", Set<string>>>();

function nameOf({ layer, prefix }: Holder, id: string): string {
  return `${layer.prefix}\n${prefix}\n${id}`;
}

/**
 * Settles like `renewal`, or with the first result of `lengthen` that is not undefined. After a call
 * of `lengthen`, every error is indefinite.
 */
export function keepClaim<R>(
  on: Holder,
  id: string,
  renewal: Promise<R>,
  lengthen: (options: RunOptions) => Promise<R | undefined>,
): Promise<R> {
  const isEnding = (): boolean =>
    CLAIMS.get(on.layer.keyspace)?.ending.has(nameOf(on, id)) === true;
  return lengthenIf(on, renewal, () => !isEnding(), lengthen);
}

/** Settles like `sending`, which stores `outcome`. After a call of `lengthen`, every error is indefinite. */
export function keepForOutcome<R>(
  on: Holder,
  id: string,
  outcome: unknown,
  sending: Promise<R>,
  lengthen: (claimMs: number, options: RunOptions) => Promise<unknown>,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  if (keyspace.spare === undefined) return sending;
  const claims = CLAIMS.get(keyspace) ?? { ending: new Set(), covered: new Set() };
  CLAIMS.set(keyspace, claims);
  const [name, dueAt] = [nameOf(on, id), clock.monotonicMs() + OUTCOME.afterMs];
  const isDue = (): boolean =>
    clock.monotonicMs() >= dueAt && !claims.covered.has(name) && bulkOf(outcome) < LARGE_BYTES;
  claims.ending.add(name);
  return lengthenIf(on, sending, isDue, async (options) => {
    await lengthen(OUTCOME.claimMs, options);
    claims.covered.add(name);
    clock.after(OUTCOME.everyMs, () => void claims.covered.delete(name), { idle: true });
    return undefined;
  }).finally(() => claims.ending.delete(name));
}

function lengthenIf<R>(
  { layer }: Holder,
  sending: Promise<R>,
  isDue: () => boolean,
  lengthen: (options: RunOptions) => Promise<R | undefined>,
): Promise<R> {
  if (layer.keyspace.spare === undefined) return sending;
  let sentAt = -Infinity;
  return whileBlocked(layer, sending, async (spare) => {
    const now = layer.clock.monotonicMs();
    if (now < sentAt + BLOCKED_MS || !isDue()) return undefined;
    sentAt = now;
    return await lengthen({ [SPARE]: spare });
  }).catch((error: unknown) => Promise.reject(sentAt > -Infinity ? asIndefinite(error) : error));
}
