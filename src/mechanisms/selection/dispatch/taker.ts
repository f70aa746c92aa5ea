/** The taker's side of a dispatch: receives offers and responds to them. */
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { requireId } from "../../kit/arguments.ts";
import { dateOf } from "../../kit/date-of.ts";
import { follow } from "../../kit/follow.ts";
import type { PrimitiveObject, Refused } from "../../kit/object.ts";
import { isTransient } from "../../kit/transient.ts";
import { type Accepted, notFound } from "../../kit/results.ts";
import type { Job, JobName, JobReply, TakerStep } from "./procedures.ts";
import { occupiedBy, takerKey, takerRecord } from "./procedures.ts";
import { BACKOFF_MS, send } from "./steps.ts";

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
 * - `expired`: the offer timed out, or was declined or released.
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
  /**
   * The deadline to accept, by the backend's clock. It no longer matters once the offer is
   * accepted.
   */
  readonly expiresAt: Date;
  /**
   * True if the taker has already accepted, for example before a restart, in another process, or in
   * a call whose reply was lost.
   */
  readonly accepted: boolean;
  accept(options?: CallOptions): Promise<TakerResult>;
  decline(options?: CallOptions): Promise<TakerResult>;
  complete(options?: CallOptions): Promise<TakerResult>;
  release(options?: CallOptions): Promise<TakerResult>;
}

export async function respond(
  on: PrimitiveObject,
  action: TakerStep["do"],
  job: string,
  taker: string,
  options?: TakerOptions,
): Promise<TakerResult> {
  requireCallOptions(on.object, options, { offerId: true });
  const { offerId, ...call } = options ?? {};
  requireId(on, "the taker", taker);
  if (offerId !== undefined) requireId(on, "offerId", offerId);
  const step = { do: action, prefix: on.prefix, job, taker, offerId };
  const reply = await send(on, step, call);
  return reply.ok ? { ok: true, duplicate: reply.duplicate } : refusalOf(step, reply);
}

/** Returns the open or accepted offer of `taker`. */
export async function offerFor<T>(
  on: PrimitiveObject,
  taker: string,
  call?: CallOptions,
): Promise<Offer<T> | undefined> {
  requireId(on, "the taker", taker);
  const { kv } = await on.read(takerKey(on.prefix, taker), call);
  return kv === undefined
    ? undefined
    : await currentOffer(on, takerRecord.decode(kv).job, taker, call);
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
  try {
    for await (const offer of watchOffers<T>(on, taker, {
      signal,
      timeoutMs: options?.timeoutMs,
    })) {
      if (offer.id === last?.id && (!offer.accepted || (await last.knowsAccepted))) continue;
      const seen = { id: offer.id, knowsAccepted: Promise.resolve(offer.accepted) };
      last = seen;
      const accept: Offer["accept"] = (call) => {
        const [knew, result] = [seen.knowsAccepted, offer.accept(call)];
        seen.knowsAccepted = result.then(
          ({ ok }) => ok || knew,
          () => knew,
        );
        return result;
      };
      yield { ...offer, accept };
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
  while (!call.signal.aborted) {
    try {
      for await (const { kv } of follow(on, takerKey(on.prefix, taker), call)) {
        if (kv === undefined) continue;
        // The event may be stale if the consumer was busy, so read the job again.
        const offer = await currentOffer<T>(on, takerRecord.decode(kv).job, taker, call);
        if (offer !== undefined) yield offer;
      }
    } catch (error) {
      if (call.signal.aborted) return;
      if (!isTransient(error)) throw error;
      await sleep(on.layer.clock, BACKOFF_MS, call.signal);
    }
  }
}

async function currentOffer<T>(
  on: PrimitiveObject,
  job: string,
  taker: string,
  call: CallOptions | undefined,
): Promise<Offer<T> | undefined> {
  const { job: found, now } = await send(on, { do: "poll", prefix: on.prefix, job }, call);
  if (found?.state === "offered" && found.until <= now) return undefined;
  return found !== undefined && occupiedBy(found) === taker
    ? offerOf(on, job, taker, found)
    : undefined;
}

function offerOf<T>(
  on: PrimitiveObject,
  job: string,
  taker: string,
  { search, state, until }: Job,
): Offer<T> {
  const method =
    (action: TakerStep["do"]) =>
    async (call?: CallOptions): Promise<TakerResult> => {
      requireCallOptions(on.object, call, {});
      return await respond(on, action, job, taker, { ...call, offerId: search.id });
    };
  return {
    id: search.id,
    job,
    taker,
    payload: search.payload as T | undefined,
    expiresAt: dateOf(until),
    accepted: state === "taken",
    accept: method("accept"),
    decline: method("decline"),
    complete: method("complete"),
    release: method("release"),
  };
}

function refusalOf(
  { job: name, taker, offerId }: JobName & TakerStep,
  { job, now }: JobReply,
): TakerRefused {
  if (job === undefined) return notFound(`job ${name}`);
  if (job.state === "cancelled")
    return { ok: false, reason: "cancelled", why: `${name} was cancelled` };
  if (job.state === "taken" || job.state === "completed")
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
  return { ok: false, reason: "expired", why: `the offer of ${name} to ${taker} has ended` };
}
