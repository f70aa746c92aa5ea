/**
 * Dispatch: offers a job to one candidate at a time until one accepts. No job has two takers, and no taker has two jobs.
 *
 * Jobs and takers are ids that belong to no process. Every call can be made from any process, and repeated after an error.
 */
import { after } from "../../../base/bytes.ts";
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireDuration, requireId } from "../../kit/arguments.ts";
import { dateOf } from "../../kit/date-of.ts";
import { keepingAlive, follow, summaries } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import { prefixEnd } from "../../kit/name.ts";
import type { Kind, PrimitiveObject, Refused } from "../../kit/object.ts";
import { objectOf, withObjectName } from "../../kit/object.ts";
import type { Accepted } from "../../kit/results.ts";
import type { OfferOptions, OfferResult } from "./offering.ts";
import { offer } from "./offering.ts";
import type { DispatchState } from "./procedures.ts";
import { jobKey, jobRecord, takerKey, takerRecord } from "./procedures.ts";
import { send } from "./steps.ts";
import type { Offer, TakerOptions, TakerResult } from "./taking.ts";
import { offerFor, offersFor, respond } from "./taking.ts";

export const DISPATCH: Kind = { name: "dispatch", requires: { consistency: "linearizable" } };

export interface DispatchOptions {
  /** How long a job is remembered after its end, at least. Afterwards its id names a new job. Default 1 hour. */
  readonly keepMs?: number | undefined;
}

export interface DispatchedJob<T = unknown> {
  readonly job: string;
  readonly state: DispatchState;
  /** When it got that state, by the backend's clock. */
  readonly changedAt: Date;
  /** While `offered`: who may respond. Afterwards: who accepted. */
  readonly taker: string | undefined;
  /** While `offered`: the deadline to respond. */
  readonly expiresAt: Date | undefined;
  /** The candidates that have had the offer, in order. */
  readonly asked: readonly string[];
  /** The other candidates. */
  readonly remaining: readonly string[];
  readonly payload: T | undefined;
}

/** `taker`: who had accepted the job, if anybody. */
export type DispatchCancelResult = (Accepted | Refused<"completed">) & {
  readonly taker: string | undefined;
};

export interface DispatchExplanation {
  readonly object: string;
  /** How many offers wait for a response. */
  readonly offered: number;
  /** How many takers are busy with a job. */
  readonly taken: number;
}

/**
 * Unless stated otherwise, a method costs 1 round trip and 1 flush, shared by all callers of this process. It throws INVALID
 * (definite), or TIMEOUT or UNAVAILABLE, which may be indefinite. Repeating a call is safe.
 */
export interface DispatchHandle<T = unknown> {
  readonly name: string;
  /**
   * Offers `job` to one candidate after the other and waits for the result. Busy candidates are skipped.
   *
   * If the job is known, the call returns the result of the stored search and does not change it. Only after `nobody` does it start
   * a new one. The search outlives the call and the process, so ABORTED, TIMEOUT and CLOSED are indefinite: use `cancel` to end it.
   * Cost: 2 round trips, 1 flush and 1 watch. The round trips repeat every 10 s.
   */
  offer(job: string, options: OfferOptions<T>): Promise<OfferResult>;
  /** Ends the job for good and frees its taker. It also works before the job is offered. */
  cancel(job: string, options?: CallOptions): Promise<DispatchCancelResult>;
  /**
   * The offers for `taker`, until `signal` aborts or the connection is closed. It survives outages. A job that the taker accepted
   * outside this loop arrives with `accepted: true`, so a restarted process finds its job. Run one loop for each taker.
   * Cost: 1 watch, and 2 round trips for each accepted offer.
   */
  offersFor(taker: string, options?: CallOptions): AsyncGenerator<Offer<T>, void>;
  /** The open or accepted offer that `taker` has now, for clients that poll. Cost: 1 round trip, 2 if there is an offer. */
  current(taker: string, options?: CallOptions): Promise<Offer<T> | undefined>;
  /** Takes the job, if its offer to `taker` is still open. The taker is busy until `complete`, `release` or `cancel`. */
  accept(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** Passes an open offer on to the next candidate. */
  decline(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** Ends an accepted job and frees its taker. */
  complete(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** Gives an accepted job back and frees its taker. The search continues with the remaining candidates. */
  release(job: string, taker: string, options?: TakerOptions): Promise<TakerResult>;
  /** The state of one job; undefined if it is not known. Cost: 1 round trip. */
  get(job: string, options?: CallOptions): Promise<DispatchedJob<T> | undefined>;
  /** Counts open offers and busy takers. Cost: 1 round trip for each 1,000 of them. */
  explain(options?: CallOptions): Promise<DispatchExplanation>;
  /** What `get` returns, now and at each change, until the job is completed or cancelled. Cost: 1 round trip and 1 watch. */
  follow(job: string, options?: CallOptions): AsyncGenerator<DispatchedJob<T>, void>;
  /** What `explain` returns, now and when it has changed, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<DispatchExplanation, void>;
}

const KEEP_MS = 3_600_000;
const KEYS_PER_READ = 1_000;

/** The dispatch called `name`. `T` is the type of payloads. No I/O. Throws INVALID for a name or options that cannot be used. */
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
      const {
        ok,
        duplicate,
        job: found,
      } = await send(object, { do: "cancel", prefix, job, keepMs }, call);
      const taker = found?.taker;
      return ok
        ? { ok, duplicate, taker }
        : { ok, reason: "completed", why: `${job} was completed by ${taker}`, taker };
    },
    offersFor: (taker, call) => keepingAlive(layer, offersFor<T>(object, taker, call)),
    current: (taker, call) => offerFor(object, taker, call),
    accept: (job, taker, call) => respond(object, "accept", job, taker, call),
    decline: (job, taker, call) => respond(object, "decline", job, taker, call),
    complete: (job, taker, call) => respond(object, "complete", job, taker, call),
    release: (job, taker, call) => respond(object, "release", job, taker, call),
    get: async (job, call) => {
      requireId(object, "the job", job);
      const { kv } = await object.read(jobKey({ prefix, job }), call);
      return kv === undefined ? undefined : shown(job, kv);
    },
    explain: (call) => explain(object, call),
    follow: (job, call) => keepingAlive(layer, followJob<T>(object, job, call)),
    watch: (call) => {
      requireCallOptions(object.object, call, {});
      return summaries(object, call?.signal, () => explain(object, call), JSON.stringify);
    },
  };
}

async function* followJob<T>(
  on: PrimitiveObject,
  job: string,
  call?: CallOptions,
): AsyncGenerator<DispatchedJob<T>, void> {
  requireCallOptions(on.object, call, {});
  requireId(on, "the job", job);
  let last = "";
  for await (const { kv } of follow(on, jobKey({ prefix: on.prefix, job }), call)) {
    if (kv === undefined) continue;
    const found = shown<T>(job, kv);
    // Each retry of a waiting job writes it, without a change that users can see.
    const text = JSON.stringify(found);
    if (text !== last) yield found;
    last = text;
    if (found.state === "completed" || found.state === "cancelled") return;
  }
}

function shown<T>(job: string, kv: KeyValue): DispatchedJob<T> {
  const { state, since, taker, until, asked, search } = jobRecord.decode(kv);
  return {
    job,
    state,
    changedAt: dateOf(since),
    taker,
    expiresAt: state === "offered" ? dateOf(until) : undefined,
    asked,
    remaining: search.to.filter((each) => !asked.includes(each)),
    payload: search.payload as T | undefined,
  };
}

async function explain(on: PrimitiveObject, call?: CallOptions): Promise<DispatchExplanation> {
  requireCallOptions(on.object, call, {});
  const counts = { object: on.object, offered: 0, taken: 0 };
  const first = on.inStore(takerKey(on.prefix, ""));
  for (let key = first; ;) {
    const range = { kind: "range", key, end: prefixEnd(first), limit: KEYS_PER_READ } as const;
    const { kvs, more } = await withObjectName(on, on.layer.keyspace.call(range, call));
    for (const kv of kvs) counts[takerRecord.decode(kv).accepted ? "taken" : "offered"]++;
    const last = kvs.at(-1);
    if (!more || last === undefined) return counts;
    key = after(last.key);
  }
}
