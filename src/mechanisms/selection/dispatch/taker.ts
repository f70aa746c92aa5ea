/** The taker's side of a dispatch: receives offers and responds to them. */
import { type OptionNames, requireCallOptions } from "../../../contract/call-options.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { retry } from "../../../base/ports/backoff.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { follow, waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import { finishBeforeClose, type PrimitiveObject, type Refused } from "../../kit/object/object.ts";
import { isTemporary, retryWhileWaiting } from "../../kit/object/retry-waiting.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import { type Accepted, notFound } from "../../kit/object/results.ts";
import {
  occupiedBy,
  takerKey,
  takerRecord,
  type Job,
  type JobName,
  type JobReply,
  type TakerStep,
} from "./procedures.ts";
import { send } from "./steps.ts";

export interface TakerOptions extends CallOptions {
  /**
   * The `id` of the offer to respond to. It prevents a late response from applying to a newer offer
   * of the same job.
   */
  readonly offerId?: string | undefined;
}

/**
 * A refused response. The reasons include:
 *
 * - `expired`: the offer or the hold timed out, or was declined or released.
 * - `taken`: `taker` has accepted the job.
 * - `not-offered`: the job has not been offered to this taker.
 * - `not-accepted`: the offer is still open.
 */
export interface TakerRefused extends Refused<
  "expired" | "taken" | "completed" | "cancelled" | "not-found" | "not-offered" | "not-accepted"
> {
  /** For `taken` and `completed`: the taker that accepted the job. */
  readonly taker?: string | undefined;
}

export type TakerResult = Accepted | TakerRefused;

/** A taker's hold on a job. It lasts until a deadline, even if the process that accepted exits. */
export interface JobHold {
  readonly ok: true;
  /** The id of the accepted offer. Pass it as `offerId`. */
  readonly id: string;
  /** When the hold ends, by the backend's clock. */
  readonly expiresAt: Date;
  /** Grows with each new taker of the job. */
  readonly token: FencingToken;
}

export type AcceptResult = (JobHold & Accepted) | TakerRefused;

export interface ExtendJobOptions extends TakerOptions {
  /** How long the hold lasts from now, in ms. Default: the `holdMs` of the job. */
  readonly holdMs?: number | undefined;
}

export type ExtendJobResult = JobHold | TakerRefused;

/**
 * An offer of one job to one taker. The methods work as on `DispatchHandle`, but apply only to this
 * offer.
 */
export interface Offer<T = unknown> {
  /** Pass it as `offerId` to respond from another process. */
  readonly id: string;
  readonly job: string;
  readonly taker: string;
  readonly payload: T | undefined;
  /** The deadline to accept, by the backend's clock. If `accepted`, the end of the hold. */
  readonly expiresAt: Date;
  /** If `accepted`, the token of the hold. */
  readonly token: FencingToken | undefined;
  /**
   * True if the taker has already accepted, for example before a restart, in another process, or in
   * a call whose reply was lost.
   */
  readonly accepted: boolean;
  accept(options?: CallOptions): Promise<AcceptResult>;
  extend(options?: Omit<ExtendJobOptions, "offerId">): Promise<ExtendJobResult>;
  decline(options?: CallOptions): Promise<TakerResult>;
  complete(options?: CallOptions): Promise<TakerResult>;
  release(options?: CallOptions): Promise<TakerResult>;
}

/** Declines an offer, or ends a hold. */
export async function respond(
  on: PrimitiveObject,
  action: "decline" | "complete" | "release",
  job: string,
  taker: string,
  options?: TakerOptions,
): Promise<TakerResult> {
  requireCallOptions(on.object, options, { offerId: true });
  const result = await sendResponse(on, action, job, taker, options);
  return result.ok ? { ok: true, duplicate: result.duplicate } : result;
}

export async function accept(
  on: PrimitiveObject,
  job: string,
  taker: string,
  options?: TakerOptions,
): Promise<AcceptResult> {
  requireCallOptions(on.object, options, { offerId: true });
  const result = await sendResponse(on, "accept", job, taker, options);
  return result.ok ? { ...holdOf(result.job), duplicate: result.duplicate } : result;
}

export async function extend(
  on: PrimitiveObject,
  job: string,
  taker: string,
  options?: ExtendJobOptions,
): Promise<ExtendJobResult> {
  requireCallOptions(on.object, options, { offerId: true, holdMs: true });
  if (options?.holdMs !== undefined) requireDuration(on, "holdMs", options.holdMs);
  const result = await sendResponse(on, "extend", job, taker, options);
  return result.ok ? holdOf(result.job) : result;
}

async function sendResponse(
  on: PrimitiveObject,
  action: TakerStep["do"],
  job: string,
  taker: string,
  { offerId, holdMs, ...call }: ExtendJobOptions = {},
): Promise<(Accepted & { readonly job: Job }) | TakerRefused> {
  requireId(on, "the taker", taker);
  if (offerId !== undefined) requireId(on, "offerId", offerId);
  const step = { do: action, prefix: on.prefix, job, taker, offerId, holdMs };
  const reply = await finishBeforeClose(on, send(on.urgent, step, call));
  if (!reply.ok || reply.job === undefined) return refusalOf(step, reply);
  return { ok: true, duplicate: reply.duplicate, job: reply.job };
}

function holdOf({ search, until, token }: Job): JobHold {
  return { ok: true, id: search.id, expiresAt: dateOf(until), token: token as FencingToken };
}

/** Returns the open or accepted offer of `taker`. Waits at most `waitMs` for one. */
export async function offerFor<T>(
  on: PrimitiveObject,
  taker: string,
  options: WaitOptions = {},
): Promise<Offer<T> | undefined> {
  requireCallOptions(on.object, options, { waitMs: true });
  requireId(on, "the taker", taker);
  const { signal } = options;
  const key = takerKey(on.prefix, taker);
  const time = new CallTime(on.layer.clock, options, 0);
  const call = (): CallOptions => ({ signal, timeoutMs: time.requestTimeoutMs });
  return await retryWhileWaiting(on, time, signal, async () => {
    for (;;) {
      const { kv, revision } = await on.read(key, call());
      const offer = kv && (await currentOffer<T>(on, takerRecord.decode(kv).job, taker, call()));
      if (offer !== undefined) return offer;
      const { waitMs } = time;
      if (waitMs > 0 && (await waitForKey(on, key, { signal, waitMs }, () => true, revision)))
        continue;
      if (!time.hasTimedOut) return undefined;
      throw time.timeoutError(on.object, `${taker} has no offer`, on.layer.keyspace);
    }
  });
}

/**
 * Yields each offer, normally once. Yields an offer again if it was accepted without this
 * consumer's knowledge. That happens, for example, if another process accepted it or the reply to
 * `accept` was lost.
 */
export async function* offersFor<T>(
  on: PrimitiveObject,
  taker: string,
  options?: CallOptions,
): AsyncGenerator<Offer<T>, void> {
  requireCallOptions(on.object, options, {});
  requireId(on, "the taker", taker);
  const { signal, stop } = on.layer.anySignal([options?.signal, on.layer.closing]);
  let last: { readonly id: string; knowsAccepted: Promise<boolean> } | undefined;
  let epoch = epochOf(on.layer);
  try {
    for await (const offer of watchOffers<T>(on, taker, {
      signal,
      timeoutMs: options?.timeoutMs,
    })) {
      // The store may have lost an `accept`.
      if (epoch !== epochOf(on.layer)) [last, epoch] = [undefined, epochOf(on.layer)];
      if (offer.id === last?.id && (!offer.accepted || (await last.knowsAccepted))) continue;
      const seen = { id: offer.id, knowsAccepted: Promise.resolve(offer.accepted) };
      last = seen;
      const acceptOnce: Offer["accept"] = (call) => {
        const [knew, result] = [seen.knowsAccepted, offer.accept(call)];
        seen.knowsAccepted = result.then(
          ({ ok }) => ok || knew,
          () => knew,
        );
        return result;
      };
      yield { ...offer, accept: acceptOnce };
    }
  } finally {
    stop();
  }
}

/**
 * Yields the offer of `taker` now and after each change of the taker's record. May yield
 * duplicates.
 */
async function* watchOffers<T>(
  on: PrimitiveObject,
  taker: string,
  call: CallOptions & { readonly signal: AbortSignal },
): AsyncGenerator<Offer<T>, void> {
  const { signal } = call;
  const key = takerKey(on.prefix, taker);
  // Unlike other watches, this one also waits for a backend that is away at the start.
  const patiently = <R>(attempt: () => Promise<R>): Promise<R> =>
    retry(on.layer, attempt, { canRetry: isTemporary, signal });
  const offerIn = async (kv: KeyValue | undefined): Promise<Offer<T> | undefined> => {
    if (kv === undefined) return undefined;
    // The event may be stale if the consumer was busy, so read the job again.
    return await patiently(() => currentOffer<T>(on, takerRecord.decode(kv).job, taker, call));
  };
  try {
    const { kv, revision } = await patiently(() => on.read(key, call));
    const first = await offerIn(kv);
    if (first !== undefined) yield first;
    for await (const change of follow(on, key, { ...call, after: revision })) {
      const offer = await offerIn(change.kv);
      if (offer !== undefined) yield offer;
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

async function currentOffer<T>(
  on: PrimitiveObject,
  job: string,
  taker: string,
  call: CallOptions | undefined,
): Promise<Offer<T> | undefined> {
  const { job: found, now } = await send(on, { do: "poll", prefix: on.prefix, job }, call);
  return found !== undefined && occupiedBy(found) === taker && now < found.until
    ? offerOf(on, job, taker, found)
    : undefined;
}

function offerOf<T>(
  on: PrimitiveObject,
  job: string,
  taker: string,
  { search, state, until, token }: Job,
): Offer<T> {
  const pinned = <O extends CallOptions>(
    call: O | undefined,
    names: OptionNames<Omit<O, keyof CallOptions>>,
  ): TakerOptions => {
    requireCallOptions(on.object, call, names);
    return { ...call, offerId: search.id };
  };
  return {
    id: search.id,
    job,
    taker,
    payload: search.payload as T | undefined,
    expiresAt: dateOf(until),
    accepted: state === "taken",
    token: state === "taken" ? (token as FencingToken) : undefined,
    accept: async (call) => await accept(on, job, taker, pinned(call, {})),
    extend: async (call) => await extend(on, job, taker, pinned(call, { holdMs: true })),
    decline: async (call) => await respond(on, "decline", job, taker, pinned(call, {})),
    complete: async (call) => await respond(on, "complete", job, taker, pinned(call, {})),
    release: async (call) => await respond(on, "release", job, taker, pinned(call, {})),
  };
}

function refusalOf(
  { job: name, taker, offerId }: JobName & TakerStep,
  { job, now }: JobReply,
): TakerRefused {
  if (job === undefined) return notFound(`job ${name}`);
  if (job.state === "cancelled")
    return { ok: false, reason: "cancelled", why: `${name} was cancelled` };
  if ((job.state === "taken" && now < job.until) || job.state === "completed")
    return {
      ok: false,
      reason: job.state,
      why: `${name} was ${job.state} by ${job.taker}`,
      taker: job.taker,
    };
  const isOlderOffer = offerId !== undefined && offerId !== job.search.id;
  if (!isOlderOffer && !job.asked.includes(taker))
    return { ok: false, reason: "not-offered", why: `${name} is not offered to ${taker}` };
  if (!isOlderOffer && job.taker === taker && now < job.until)
    return { ok: false, reason: "not-accepted", why: `${taker} has not accepted ${name}` };
  return {
    ok: false,
    reason: "expired",
    why: `${name} is no longer offered to or held by ${taker}`,
  };
}
