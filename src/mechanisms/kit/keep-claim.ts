/**
 * Keeps a claim or lease alive while its holder's renewal or outcome waits behind a large transfer.
 * That call stays on the main connection, so it keeps its order.
 *
 * Invariants:
 * - I1 A request on the spare connection only lengthens the claim, so it may arrive in any order.
 * - I2 An outcome may itself be the transfer, and a change to its claim makes it start again. So its
 *   claim is lengthened only when it is about to expire, and then for long enough to repeat the upload.
 * - I3 For the same reason, the claim's renewals wait for such an outcome.
 */
import { idle, sleep } from "../../base/ports/clock.ts";
import {
  type CallOptions,
  type Keyspace,
  type RunOptions,
  SPARE,
  TIMEOUT_MS,
} from "../../contract/keyspace.ts";
import { uploadMsOf } from "../../contract/send-window.ts";
import { BLOCKED_MS, whileBlocked } from "../../contract/spare.ts";
import { CallTime } from "./call-time.ts";
import type { PrimitiveObject } from "./object.ts";
import { waitBounded } from "./retry-release.ts";
import { asIndefinite } from "./retry-waiting.ts";

type Holder = Pick<PrimitiveObject, "layer" | "prefix" | "object">;

/** Lengthens a claim to `claimMs` from now, but writes nothing if more than `withinMs` is left. */
export interface Lengthening {
  readonly claimMs: number;
  readonly withinMs: number;
}

/** Resolves with the time that the claim has left, in ms. That is 0 if it has ended. */
type Lengthen = (step: Lengthening, options: RunOptions) => Promise<number>;

/** A request on the spare connection needs several round trips on a full link. */
const NEAR_MS = 6_000;
const COVER_MS = 60_000;
/** An outcome that has failed counts as on its way for this long, so that its caller can repeat it. */
const REPEAT_MS = 250;

/** For each connection, the end of all outcomes that are on their way, by claim. */
const OUTCOMES = new WeakMap<Keyspace, Map<string, Promise<unknown>>>();

function nameOf({ layer, prefix }: Holder, id: string): string {
  return `${layer.prefix}\n${prefix}\n${id}`;
}

function outcomeOf(on: Holder, id: string): Promise<unknown> | undefined {
  return OUTCOMES.get(on.layer.keyspace)?.get(nameOf(on, id));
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
  return lengthenIf(on, renewal, () => outcomeOf(on, id) === undefined, lengthen);
}

/** Calls `renew` with the time that is left of `call`, as soon as I3 allows it. Throws TIMEOUT. */
export async function afterOutcome<R>(
  on: Holder,
  id: string,
  call: CallOptions,
  renew: (call: CallOptions) => Promise<R>,
): Promise<R> {
  const [{ keyspace, clock }, { signal, timeoutMs = TIMEOUT_MS }] = [on.layer, call];
  const outcome = outcomeOf(on, id);
  if (outcome === undefined || signal?.aborted === true || keyspace.spare?.() === undefined)
    return await renew(call);
  const time = new CallTime(clock, { timeoutMs }, Infinity);
  await waitBounded(clock, outcome, Math.min(timeoutMs, BLOCKED_MS), signal);
  if (time.isOver)
    throw time.timeoutError(on.object, "the outcome of this claim is still on its way", keyspace);
  return await afterOutcome(on, id, { ...call, timeoutMs: time.requestTimeoutMs }, renew);
}

/** Settles like `sending`, which stores `outcome`. After a call of `lengthen`, every error is indefinite. */
export function keepForOutcome<R>(
  on: Holder,
  id: string,
  outcome: unknown,
  sending: Promise<R>,
  lengthen: Lengthen,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  if (keyspace.spare === undefined) return sending;
  const [ends, name] = [
    OUTCOMES.get(keyspace) ?? new Map<string, Promise<unknown>>(),
    nameOf(on, id),
  ];
  const ended = sending.catch(() => sleep(idle(clock), REPEAT_MS));
  const end: Promise<unknown> = Promise.all([ends.get(name), ended]).then(
    () => ends.get(name) === end && ends.delete(name),
  );
  OUTCOMES.set(keyspace, ends.set(name, end));
  return keepForUpload(on, outcome, sending, lengthen, NEAR_MS);
}

/** Settles like `sending`, which stores `data`. Meanwhile, its claim keeps about `withinMs` (I2). */
export function keepForUpload<R>(
  on: Holder,
  data: unknown,
  sending: Promise<R>,
  lengthen: Lengthen,
  withinMs: number,
): Promise<R> {
  const { clock } = on.layer;
  const beganAt = clock.monotonicMs();
  let dueAt = beganAt;
  const isDue = (): boolean => clock.monotonicMs() >= dueAt;
  return lengthenIf(on, sending, isDue, async (options) => {
    // The upload may include a stored payload of unknown size, so the time grows with the wait.
    const waitedMs = Math.ceil(clock.monotonicMs() - beganAt);
    const claimMs = withinMs + Math.max(COVER_MS, uploadMsOf(data), 2 * waitedMs);
    const leftMs = await lengthen({ claimMs, withinMs }, options);
    dueAt = leftMs === 0 ? Infinity : clock.monotonicMs() + leftMs - withinMs;
    return undefined;
  });
}

function lengthenIf<R>(
  { layer }: Holder,
  sending: Promise<R>,
  isDue: () => boolean,
  lengthen: (options: RunOptions) => Promise<R | undefined>,
): Promise<R> {
  if (layer.keyspace.spare === undefined) return sending;
  let sentAt = -Infinity;
  const send = async (spare: Keyspace): Promise<R | undefined> => {
    const now = layer.clock.monotonicMs();
    if (now < sentAt + BLOCKED_MS || !isDue()) return undefined;
    sentAt = now;
    return await lengthen({ [SPARE]: spare });
  };
  // A call with a short timeout could end before the first check.
  const firstCheckMs = layer.keyspace.spare() === undefined ? undefined : 0;
  return whileBlocked(layer, sending, send, firstCheckMs).catch((error: unknown) =>
    Promise.reject(sentAt > -Infinity ? asIndefinite(error) : error),
  );
}
