/** Implements `offer()`: starts the search for a taker and waits for the result. */
import { must } from "../../../base/assert.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { encodeArgs, notJsonError, toJsonData } from "../../../contract/json-data.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { requireDuration, requireId } from "../../kit/values/arguments.ts";
import { epochOf } from "../../../contract/epoch.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import type { PrimitiveObject, Refused } from "../../kit/object/object.ts";
import { isTransient } from "../../kit/object/transient.ts";
import type { Accepted } from "../../kit/object/results.ts";
import {
  asIndefinite,
  interruptionError,
  retryWhileWaiting,
} from "../../kit/object/retry-waiting.ts";
import {
  CANDIDATES_MAX,
  isPending,
  jobKey,
  jobRecord,
  jobSteps,
  type Job,
  type JobReply,
  type Search,
} from "./procedures.ts";
import { send } from "./steps.ts";

export interface OfferOptions<T = unknown> extends WaitOptions {
  /** The ids of up to 64 candidates, best first. */
  readonly to: readonly string[];
  /** How long each candidate has to respond. */
  readonly respondMs: number;
  /**
   * How long the taker holds the job after `accept`, unless it calls `extend`. Then the job goes to
   * the remaining candidates, and the taker is free. Default: 1 hour.
   */
  readonly holdMs?: number | undefined;
  /** Job data that candidates can read. It must be JSON of at most 16 KiB. */
  readonly payload?: T | undefined;
}

/**
 * The result of `offer`. The reason `pending` means that `waitMs` has passed and the search
 * continues.
 */
export type OfferResult =
  | (Accepted & { readonly taker: string })
  | Refused<"nobody" | "cancelled" | "pending">;

/** The limit is low because every change of a job rewrites its payload. */
const PAYLOAD_BYTES_MAX = 16_384;
const HOLD_MS = 3_600_000;

export async function offer(
  on: PrimitiveObject,
  job: string,
  options: OfferOptions,
  keepMs: number,
): Promise<OfferResult> {
  const { prefix, layer } = on;
  const search = parseSearch(on, options);
  const { signal } = options;
  if (signal?.aborted === true || layer.closing.aborted) throw interruptionError(on, signal);
  const time = new CallTime(layer.clock, options, Infinity);
  const step = { do: "offer", prefix, job, search, keepMs } as const;
  const start = (): Promise<JobReply> =>
    send(on, step, { signal, timeoutMs: time.requestTimeoutMs });
  let latest: Job | undefined;
  let epoch = epochOf(layer);
  try {
    latest = (await retryWhileWaiting(on, time, signal, start)).job;
    while (latest !== undefined && isPending(latest) && time.waitMs > 0) {
      const waiting = {
        signal,
        waitMs: Math.max(0, time.waitMs),
        timeoutMs: options.timeoutMs === undefined ? undefined : time.requestTimeoutMs,
      };
      await waitForKey(on, jobKey(step), waiting, (kv) => {
        latest = kv && jobRecord.decode(kv);
        return latest === undefined || !isPending(latest) ? true : undefined;
      });
      if (latest !== undefined || epoch === epochOf(layer)) continue;
      // The store has lost the offer.
      epoch = epochOf(layer);
      latest = (await retryWhileWaiting(on, time, signal, start)).job;
    }
  } catch (error) {
    if (layer.closing.aborted) throw stoppedWaitingError(on, job, "CLOSED", layer.closing.reason);
    if (QuorateError.is(error, "ABORTED"))
      throw stoppedWaitingError(on, job, "ABORTED", signal?.reason);
    if (isTransient(error)) throw stoppedWaitingError(on, job, "TIMEOUT", error);
    throw latest === undefined ? error : asIndefinite(error);
  }
  if (latest === undefined) throw jobDeletedError(on, job);
  if (isPending(latest) && time.hasTimedOut)
    throw stoppedWaitingError(on, job, "TIMEOUT", undefined);
  return resultOf(job, latest, search);
}

function resultOf(name: string, { state, taker, asked, search }: Job, own: Search): OfferResult {
  switch (state) {
    case "taken":
    case "completed":
      return {
        ok: true,
        duplicate: search.id !== own.id,
        taker: must(taker, "a job that was accepted has a taker"),
      };
    case "cancelled":
      return { ok: false, reason: state, why: `${name} was cancelled` };
    case "nobody": {
      const busy = search.to.length - asked.length;
      return {
        ok: false,
        reason: state,
        why: `nobody took ${name}: ${asked.length} asked, ${busy} busy`,
      };
    }
    case "offered":
      return { ok: false, reason: "pending", why: `${name} is offered to ${taker}` };
    case "waiting":
      return {
        ok: false,
        reason: "pending",
        why: `the candidates for ${name} are considering other offers`,
      };
  }
}

function parseSearch(on: PrimitiveObject, options: OfferOptions): Search {
  requireKnownOptions(on.object, options, {
    to: true,
    respondMs: true,
    holdMs: true,
    payload: true,
    waitMs: true,
    timeoutMs: true,
    signal: true,
  });
  const { to, respondMs, holdMs = HOLD_MS } = options;
  if (!Array.isArray(to))
    throw on.invalidValue("to", to, 'Give a list of ids, such as ["ann", "bob"].');
  if (to.length > CANDIDATES_MAX)
    throw on.invalid(
      `to has ${to.length} candidates`,
      `Give the best ${CANDIDATES_MAX}, and offer again if nobody accepts.`,
    );
  for (const each of to) requireId(on, "a candidate", each);
  requireDuration(on, "respondMs", respondMs);
  requireDuration(on, "holdMs", holdMs);
  const copy = toJsonData(options.payload, "payload");
  if ("problem" in copy) throw notJsonError(on.object, copy);
  const data = copy.value;
  const payload = encodeArgs(data, jobSteps.name);
  if (payload.length > PAYLOAD_BYTES_MAX)
    throw on.invalid(
      `payload has ${payload.length} bytes`,
      `Give at most ${PAYLOAD_BYTES_MAX}, and store the rest elsewhere.`,
    );
  return {
    id: id63(on.layer.entropy).toString(36),
    to: [...new Set<string>(to)],
    respondMs,
    holdMs,
    payload: data,
  };
}

function stoppedWaitingError(
  { object }: PrimitiveObject,
  job: string,
  code: "ABORTED" | "TIMEOUT" | "CLOSED",
  cause: unknown,
): Error {
  const what = `stopped waiting for a taker of ${job}; the search may continue`;
  const remedy = "Call offer again to get the result, or cancel the job.";
  return fail(code, { object, what, remedy, outcome: "indefinite" }, cause);
}

export function jobDeletedError({ object }: PrimitiveObject, job: string): Error {
  const what = `${job} ended and was deleted before this process saw the result`;
  return fail("EXPIRED", { object, what, remedy: "Raise keepMs.", outcome: "indefinite" });
}
