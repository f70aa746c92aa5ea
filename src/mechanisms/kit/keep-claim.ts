/**
 * Keeps a claim or lease alive while its holder's renewal or outcome waits behind a large transfer.
 * That call stays on the main connection, so the outcomes of one claim keep their order.
 *
 * Invariants:
 * - I1 A request on the spare connection only lengthens the claim, so it may arrive in any order.
 * - I2 An outcome may itself be the transfer, and a change to its claim makes it start again. So its
 *   claim is lengthened only before a large upload, after a timeout, or when it is about to expire.
 * - I3 For the same reason, the claim's renewals wait for such an outcome.
 */
import { QuorateError } from "../../base/errors.ts";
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

/** This leaves time to replace a spare connection that has died silently, and to send a request on it. */
const NEAR_MS = 9_000;
/** The caller has at least this long to repeat a call that has timed out. */
const AFTER_TIMEOUT_MS = 40_000;
const COVER_MS = 60_000;
/** An outcome that has failed counts as on its way for this long, so that its caller can repeat it. */
const REPEAT_MS = 250;

/** If an upload can take this long, it first waits up to `ADVANCE_MS` for its claim to be lengthened. */
const SLOW_UPLOAD_MS = 4_000;
const ADVANCE_MS = 1_500;

/** The outcomes of one claim. They are sent in their order after `ready`. */
interface OnItsWay {
  readonly ready: Promise<unknown> | undefined;
  readonly end: Promise<unknown>;
}

const OUTCOMES = new WeakMap<Keyspace, Map<string, OnItsWay>>();

function nameOf({ layer, prefix }: Holder, id: string): string {
  return `${layer.prefix}\n${prefix}\n${id}`;
}

function outcomeOf(on: Holder, id: string): Promise<unknown> | undefined {
  return OUTCOMES.get(on.layer.keyspace)?.get(nameOf(on, id))?.end;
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

/** Stores `outcome` with `send`. After a lengthening on the spare connection, every error is indefinite. */
export function keepForOutcome<R>(
  on: Holder,
  id: string,
  { outcome, call }: { readonly outcome: unknown; readonly call: CallOptions | undefined },
  send: (call: CallOptions | undefined) => Promise<R>,
  lengthen: Lengthen,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  if (keyspace.spare === undefined) return send(call);
  const [outcomes, name] = [OUTCOMES.get(keyspace) ?? new Map<string, OnItsWay>(), nameOf(on, id)];
  const [before, time] = [outcomes.get(name), new CallTime(clock, call ?? {}, Infinity)];
  const uploadMs = uploadMsOf(outcome);
  let ready = before?.ready;
  if (uploadMs >= SLOW_UPLOAD_MS) {
    const { signal, timeoutMs = TIMEOUT_MS } = call ?? {};
    // The first attempt of a slow upload is usually cut off.
    const withinMs = NEAR_MS + Math.ceil(Math.min(2 * uploadMs, timeoutMs));
    const lengthening = lengthen({ claimMs: withinMs, withinMs }, { signal });
    const waitMs = Math.min(ADVANCE_MS, timeoutMs / 4);
    ready = Promise.all([ready, waitBounded(clock, lengthening, waitMs, signal)]);
  }
  const left = (): CallOptions | undefined =>
    call?.timeoutMs === undefined ? call : { ...call, timeoutMs: time.requestTimeoutMs };
  const sending = ready?.then(() => send(left())) ?? send(call);
  const ended = sending.catch(() => sleep(idle(clock), REPEAT_MS));
  const end: Promise<unknown> = Promise.all([before?.end, ended]).then(
    () => outcomes.get(name)?.end === end && outcomes.delete(name),
  );
  OUTCOMES.set(keyspace, outcomes.set(name, { ready, end }));
  return keepForUpload(on, outcome, sending, lengthen);
}

/** Settles like `sending`, which stores `data`. Keeps its claim alive meanwhile, and for a repetition. */
export function keepForUpload<R>(
  on: Holder,
  data: unknown,
  sending: Promise<R>,
  lengthen: Lengthen,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  const beganAt = clock.monotonicMs();
  const lengthenWithin = (withinMs: number, options: RunOptions): Promise<number> => {
    // The upload may include a stored payload of unknown size, so the time grows with the wait.
    const waitedMs = Math.ceil(clock.monotonicMs() - beganAt);
    const claimMs = withinMs + Math.max(COVER_MS, uploadMsOf(data), 2 * waitedMs);
    return lengthen({ claimMs, withinMs }, options);
  };
  let dueAt = beganAt;
  const isDue = (): boolean => clock.monotonicMs() >= dueAt;
  return lengthenIf(on, sending, isDue, async (options) => {
    const leftMs = await lengthenWithin(NEAR_MS, options);
    dueAt = leftMs === 0 ? Infinity : clock.monotonicMs() + leftMs - NEAR_MS;
    return undefined;
  }).catch((error: unknown) => {
    const spare = QuorateError.is(error, "TIMEOUT") ? keyspace.spare?.() : undefined;
    if (spare === undefined) throw error;
    lengthenWithin(AFTER_TIMEOUT_MS, { [SPARE]: spare }).catch(() => {});
    throw asIndefinite(error);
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
  return whileBlocked(layer, sending, async (spare) => {
    const now = layer.clock.monotonicMs();
    if (now < sentAt + BLOCKED_MS || !isDue()) return undefined;
    sentAt = now;
    return await lengthen({ [SPARE]: spare });
  }).catch((error: unknown) => Promise.reject(sentAt > -Infinity ? asIndefinite(error) : error));
}
