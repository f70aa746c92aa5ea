/** Implements `offer()`: starts the search for a taker and waits for the result. */
import { must } from "../../../base/assert.ts";
import { fail } from "../../../base/errors.ts";
import { requireKnownOptions, formatValue } from "../../../contract/call-options.ts";
import { encodeArgs, JSON_REMEDY, toJsonData } from "../../../contract/json-data.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { requireDuration, requireId } from "../../kit/arguments.ts";
import { CallTime } from "../../kit/call-time.ts";
import type { WaitOptions } from "../../kit/follow.ts";
import { waitForKey, interruptionError } from "../../kit/follow.ts";
import type { PrimitiveObject, Refused } from "../../kit/object.ts";
import { isTransient } from "../../kit/transient.ts";
import type { Accepted } from "../../kit/results.ts";
import type { Job, JobStep, Search } from "./procedures.ts";
import { CANDIDATES_MAX, isPending, jobKey, jobRecord, jobSteps } from "./procedures.ts";
import { BACKOFF_MS, send } from "./steps.ts";

export interface OfferOptions<T = unknown> extends WaitOptions {
  /** The ids of up to 64 candidates, best first. */
  readonly to: readonly string[];
  /** How long each candidate has to respond. */
  readonly respondMs: number;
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
/** How often a waiting call checks that its job still exists. */
const CHECK_MS = 10_000;

export async function offer(
  on: PrimitiveObject,
  job: string,
  options: OfferOptions,
  keepMs: number,
): Promise<OfferResult> {
  const { prefix, layer } = on;
  const search = parseSearch(on, options);
  let step: JobStep = { do: "offer", prefix, job, search, keepMs };
  const { signal } = options;
  const isStopped = (): boolean => signal?.aborted === true || layer.closing.aborted;
  if (isStopped()) throw interruptionError(on, signal);
  const time = new CallTime(layer.clock, options, Infinity);
  for (;;) {
    let cause: unknown;
    try {
      const { job: found } = await send(on, step, { signal, timeoutMs: time.requestTimeoutMs });
      if (found === undefined) throw jobDeletedError(on, job);
      if (!isPending(found) || (time.waitMs <= 0 && !time.hasTimedOut))
        return resultOf(job, found, search);
      // Only poll from now on, because sending `offer` again could restart the search for a
      // candidate.
      step = { do: "poll", prefix, job };
      const waitMs = Math.max(0, Math.min(time.waitMs, CHECK_MS));
      const ended = await waitForKey(
        on,
        jobKey(step),
        { signal, waitMs, timeoutMs: time.requestTimeoutMs },
        endOfSearch,
      );
      if (ended !== undefined) return resultOf(job, ended, search);
    } catch (error) {
      if (!isStopped() && !isTransient(error)) throw error;
      cause = error;
      if (!isStopped() && time.waitMs > 0)
        await sleep(layer.clock, Math.min(BACKOFF_MS, time.waitMs), signal);
    }
    if (layer.closing.aborted) throw stoppedWaitingError(on, job, "CLOSED", layer.closing.reason);
    if (isStopped()) throw stoppedWaitingError(on, job, "ABORTED", signal?.reason);
    if (time.hasTimedOut || (cause !== undefined && time.waitMs <= 0))
      throw stoppedWaitingError(on, job, "TIMEOUT", cause);
  }
}

function endOfSearch(kv: KeyValue | undefined): Job | undefined {
  const job = kv === undefined ? undefined : jobRecord.decode(kv);
  return job === undefined || isPending(job) ? undefined : job;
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
    payload: true,
    waitMs: true,
    timeoutMs: true,
    signal: true,
  });
  const { to, respondMs } = options;
  if (!Array.isArray(to))
    throw on.invalid(`to is ${formatValue(to)}`, 'Give a list of ids, such as ["ann", "bob"].');
  if (to.length > CANDIDATES_MAX)
    throw on.invalid(
      `to has ${to.length} candidates`,
      `Give the best ${CANDIDATES_MAX}, and offer again if nobody accepts.`,
    );
  for (const each of to) requireId(on, "a candidate", each);
  requireDuration(on, "respondMs", respondMs);
  const copy = toJsonData(options.payload, "payload");
  if ("problem" in copy) throw on.invalid(copy.problem, JSON_REMEDY);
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

function jobDeletedError({ object }: PrimitiveObject, job: string): Error {
  const what = `${job} ended and was deleted before this process saw the result`;
  return fail("EXPIRED", { object, what, remedy: "Raise keepMs.", outcome: "indefinite" });
}
