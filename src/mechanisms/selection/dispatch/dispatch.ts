/**
 * Dispatch: offers a job to one candidate at a time until one accepts. That candidate is the job's
 * taker. No job has two takers, and no taker has two jobs.
 *
 * Jobs and takers are ids, and are not tied to a process. Any process can make any call, and can
 * retry it after an error.
 */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { type BulkOptions, deleteAllEnded, deleteEnded } from "../../kit/object/bulk.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { type Explanation, explanationOf } from "../../kit/methods/explanation.ts";
import { keepingAlive, follow, type WaitOptions } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import {
  objectOf,
  type Kind,
  type PrimitiveObject,
  type Refused,
} from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import type { Accepted } from "../../kit/object/results.ts";
import { watchExplanation } from "../../kit/methods/watch-explanation.ts";
import { jobDeletedError, offer, type OfferOptions, type OfferResult } from "./offer.ts";
import {
  hasDeadline,
  jobKey,
  jobRecord,
  remainingOf,
  takerRecord,
  type DispatchState,
} from "./procedures.ts";
import { send } from "./steps.ts";
import {
  accept,
  extend,
  offerFor,
  offersFor,
  respond,
  type AcceptResult,
  type ExtendJobOptions,
  type ExtendJobResult,
  type Offer,
  type TakerOptions,
  type TakerResult,
} from "./taker.ts";
import { isReadable } from "../../kit/object/list.ts";

export const DISPATCH: Kind = { name: "dispatch", requires: { consistency: "linearizable" } };

export interface DispatchOptions {
  /**
   * The minimum time to keep an ended job. Once the job is deleted, its id can start a new job.
   * Default: 1 hour.
   */
  readonly keepMs?: number | undefined;
}

export interface DispatchedJob<T = unknown> {
  readonly job: string;
  readonly state: DispatchState;
  /** When the job entered this state, by the backend's clock. */
  readonly changedAt: Date;
  /** The candidate that has the open offer, or that accepted the job. */
  readonly taker: string | undefined;
  /** While `offered`: the deadline to respond. While `taken`: the end of the hold. */
  readonly expiresAt: Date | undefined;
  /** The candidates that have received the offer, in order. */
  readonly asked: readonly string[];
  /** The candidates that have not received the offer. */
  readonly remaining: readonly string[];
  readonly payload: T | undefined;
}

/** The result of `cancel`. `taker` is set if a candidate had accepted the job. */
export type DispatchCancelResult = (Accepted | Refused<"completed">) & {
  readonly taker: string | undefined;
};

/** Takers are counted and not listed, so `holders` and `waiters` are empty. */
export interface DispatchExplanation extends Explanation<"dispatch"> {
  /** How many offers wait for a response. */
  readonly offered: number;
  /** How many takers are busy with a job. */
  readonly taken: number;
}

/**
 * Unless stated otherwise, a method costs 1 round trip and 1 flush, shared by all callers of this
 * process.
 *
 * A method throws INVALID (definite) for an invalid argument. It throws TIMEOUT or UNAVAILABLE if
 * the backend cannot serve the call, and these errors may be indefinite. Repeating a call is safe.
 */
export interface DispatchHandle<T = unknown> {
  readonly name: string;
  /**
   * Offers `job` to one candidate at a time and waits for the result. Busy candidates are skipped.
   *
   * If the job already exists, returns the result of its search. A new search starts only if the
   * previous search ended with `nobody`.
   *
   * The search outlives the call and the process, so ABORTED, TIMEOUT and CLOSED are indefinite.
   * Use `cancel` to end the search.
   *
   * Cost: 2 round trips, 1 flush and 1 watch.
   */
  offer(job: string, options: OfferOptions<T>): Promise<OfferResult>;
  /**
   * Cancels the job permanently and frees its taker. Cancelling an unknown job is stored on
   * purpose, so that an `offer` that arrives later does not start a search.
   */
  cancel(job: string, options?: CallOptions): Promise<DispatchCancelResult>;
  /**
   * Yields the offers for `taker` until `signal` aborts or the connection closes. Continues after
   * outages. Run one loop per taker.
   *
   * If the taker accepted a job outside this loop, the offer has `accepted: true`. This lets a
   * restarted process find its job.
   *
   * Cost: 1 watch, and 2 round trips per accepted offer.
   */
  offersFor(taker: string, options?: CallOptions): AsyncGenerator<Offer<T>, void>;
  /**
   * Returns the open or accepted offer of `taker`, for clients that poll. If there is none, waits
   * at most `waitMs` (default 0) for one. Cost: 1 round trip, or 2 if there is an offer. A wait adds
   * 1 watch and 1 round trip.
   */
  current(taker: string, options?: WaitOptions): Promise<Offer<T> | undefined>;
  /**
   * Takes the job, if its offer to `taker` is still open. The taker holds it until `complete`,
   * `release`, `cancel` or `expiresAt`. An expired hold ends like a released one.
   */
  accept(job: string, taker: string, options?: TakerOptions): Promise<AcceptResult>;
  /** Moves the deadline of an accepted job to `holdMs` from now. Never shortens a hold. */
  extend(job: string, taker: string, options?: ExtendJobOptions): Promise<ExtendJobResult>;
  /** Passes an open offer on to the next candidate. */
  decline(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** Ends an accepted job and frees its taker. */
  complete(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /**
   * Gives an accepted job back and frees its taker. The search continues with the remaining
   * candidates.
   */
  release(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** Returns the state of a job, or undefined if the job is unknown. Cost: 1 round trip. */
  get(job: string, options?: CallOptions): Promise<DispatchedJob<T> | undefined>;
  /** Deletes a job that has ended, as if `keepMs` had passed. Cost: 2 round trips and 1 flush. */
  delete(job: string, options?: CallOptions): Promise<Accepted | Refused<"not-found" | "open">>;
  /** Deletes all jobs that have ended, and returns their count. It is not atomic. */
  deleteAll(options?: BulkOptions): Promise<number>;
  /** Counts open offers and busy takers. Cost: 1 round trip for each 1,000 of them. */
  explain(options?: CallOptions): Promise<DispatchExplanation>;
  /**
   * Yields the job's current state, then each change, until the job is completed, cancelled or
   * deleted. It waits for an unknown job. Throws EXPIRED if it missed the end of a deleted job.
   * Cost: 1 round trip and 1 watch.
   */
  follow(job: string, options?: CallOptions): AsyncGenerator<DispatchedJob<T>, void>;
  /** Yields the result of `explain` now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<DispatchExplanation, void>;
}

const KEEP_MS = 3_600_000;
const KEYS_PER_READ = 1_000;

/**
 * Returns a handle for the dispatch `name`, without I/O. `T` is the payload type. Throws INVALID
 * for an invalid name or option.
 */
export function dispatch<T = unknown>(
  on: OnCommitment,
  name: Name,
  options: DispatchOptions = {},
): DispatchHandle<T> {
  const object = objectOf(on, DISPATCH, name);
  const { prefix, layer } = object;
  requireKnownOptions(object.object, options, { keepMs: true });
  const { keepMs = KEEP_MS } = options;
  requireDuration(object, "keepMs", keepMs);

  return {
    name: object.name,
    offer: (job, call) => offer(object, job, call, keepMs),
    cancel: async (job, call) => {
      const step = { do: "cancel", prefix, job, keepMs } as const;
      const { ok, duplicate, job: found } = await send(object, step, call);
      const taker = found?.taker;
      return ok
        ? { ok, duplicate, taker }
        : { ok, reason: "completed", why: `${job} was completed by ${taker}`, taker };
    },
    offersFor: (taker, call) => keepingAlive(layer, offersFor<T>(object, taker, call)),
    current: (taker, call) => offerFor(object, taker, call),
    accept: (job, taker, call) => accept(object, job, taker, call),
    extend: (job, taker, call) => extend(object, job, taker, call),
    decline: (job, taker, call) => respond(object, "decline", job, taker, call),
    complete: (job, taker, call) => respond(object, "complete", job, taker, call),
    release: (job, taker, call) => respond(object, "release", job, taker, call),
    get: async (job, call) => {
      requireId(object, "the job", job);
      const { kv } = await object.read(jobKey({ prefix, job }), call);
      return kv === undefined ? undefined : decodeJob(job, kv);
    },
    delete: async (job, call) => {
      requireId(object, "the job", job);
      return await deleteEnded(object, jobKey({ prefix, job }), `job ${job}`, { hasEnded }, call);
    },
    deleteAll: (call) =>
      deleteAllEnded(
        object,
        "j/",
        { hasEnded: (kv) => isReadable(object, jobRecord, kv) && hasEnded(kv) },
        call,
      ),
    explain: (call) => explain(object, call),
    follow: (job, call) => keepingAlive(layer, followJob<T>(object, job, call)),
    watch: (call) => watchExplanation(object, call, () => explain(object, call)),
  };
}

function hasEnded(kv: KeyValue): boolean {
  return !hasDeadline(jobRecord.decode(kv));
}

async function* followJob<T>(
  on: PrimitiveObject,
  job: string,
  call?: CallOptions,
): AsyncGenerator<DispatchedJob<T>, void> {
  requireCallOptions(on.object, call, {});
  requireId(on, "the job", job);
  let last: { readonly text: string; readonly state: DispatchState } | undefined;
  for await (const { kv } of follow(on, jobKey({ prefix: on.prefix, job }), call)) {
    if (kv === undefined) {
      if (last === undefined) continue;
      if (last.state === "nobody") return;
      throw jobDeletedError(on, job);
    }
    const found = decodeJob<T>(job, kv);
    // After an outage, `follow` yields the current state even if it has not changed.
    const text = JSON.stringify(found);
    if (text !== last?.text) yield found;
    last = { text, state: found.state };
    if (found.state === "completed" || found.state === "cancelled") return;
  }
}

function decodeJob<T>(job: string, kv: KeyValue): DispatchedJob<T> {
  const stored = jobRecord.decode(kv);
  const { state, since, taker, until, asked, search } = stored;
  return {
    job,
    state,
    changedAt: dateOf(since),
    taker,
    expiresAt: state === "offered" || state === "taken" ? dateOf(until) : undefined,
    asked,
    remaining: remainingOf(stored),
    payload: search.payload as T | undefined,
  };
}

async function explain(on: PrimitiveObject, call: CallOptions = {}): Promise<DispatchExplanation> {
  requireCallOptions(on.object, call, {});
  const counts = { offered: 0, taken: 0 };
  const paging = { limit: KEYS_PER_READ, isSnapshot: false };
  for await (const { kvs } of readPages(on, "t/", call, paging))
    for (const kv of kvs)
      if (isReadable(on, takerRecord, kv) && takerRecord.decode(kv).reserved !== true)
        counts[takerRecord.decode(kv).accepted ? "taken" : "offered"]++;
  const summary = `${counts.offered} offered, ${counts.taken} taken`;
  return { ...explanationOf("dispatch", on, summary), ...counts };
}
