/** Claims an idempotency key, or waits for the call that has claimed it. */
import type { Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { OUTAGE_MS, outageGraceMs } from "../../kit/attempt-history.ts";
import { fingerprint } from "../../kit/fingerprint.ts";
import { waitForKey, type WaitOptions } from "../../kit/follow.ts";
import type { PrimitiveObject, Refused } from "../../kit/object.ts";
import { recordKey } from "./inspect.ts";
import { CLAIM_MS, type OnceOptions } from "./options.ts";
import { type Claimed, type Finished, releaseClaim, unstorableError } from "./perform.ts";
import { onceState, type OnceStep, onceSteps } from "./procedures.ts";

export interface BeginOptions extends WaitOptions {
  /**
   * The request, as JSON data or bytes. Reusing the key with a different payload is refused with
   * "mismatch".
   */
  readonly payload?: unknown;
}

/**
 * "mismatch" means that the key was used with a different payload. "unknown" means that the work
 * may have had its effect, and an operator must call `resolve`.
 */
export interface OnceRefusal extends Refused<"in-flight" | "mismatch" | "unknown"> {
  /** The suggested delay before a retry. */
  readonly retryAfterMs?: number | undefined;
}

/** A claim that a call wants. */
interface Wanted {
  readonly name: string;
  readonly step: OnceStep & { readonly do: "begin"; readonly key: Bytes };
  readonly wait: Wait;
}

/** Upper bound of `retryAfterMs` for a key that is in flight. */
const RETRY_MS = 1_000;

/** Starts the time limits of a call. Throws INVALID for an invalid key or payload. */
export function newClaim(
  on: PrimitiveObject,
  { keepMs, onUnknown, inFlight = "attach", claimMs = CLAIM_MS }: OnceOptions,
  name: string,
  { payload, waitMs = Infinity, signal, timeoutMs }: BeginOptions,
): Wanted {
  const { clock, sha256, entropy } = on.layer;
  const [key, print] = [recordKey(on, name), fingerprint(payload, sha256)];
  const [hold, claim] = [onUnknown === "hold", randomId(entropy)];
  const beganAt = clock.monotonicMs();
  const wait: Wait = {
    until: inFlight === "reject" ? 0 : beganAt + waitMs,
    graceMs: outageGraceMs(claimMs),
    call: () => {
      const leftMs = timeoutMs && Math.max(1, Math.ceil(beganAt + timeoutMs - clock.monotonicMs()));
      return { signal, timeoutMs: leftMs };
    },
  };
  return { name, step: { do: "begin", key, claim, print, claimMs, keepMs, hold }, wait };
}

/**
 * Returns the claim, or else the result of the call. `isHeld` is true if an earlier request has
 * already got this claim. If the call throws, it releases the claim, because no work has begun.
 */
export async function claimKey(
  on: PrimitiveObject,
  { name, step, wait }: Wanted,
  isHeld = false,
): Promise<
  Claimed | { readonly ok: true; readonly value: unknown; readonly duplicate: true } | OnceRefusal
> {
  const { key, claim, claimMs } = step;
  for (;;) {
    const sentAt = on.layer.clock.monotonicMs();
    const reply = await on.step(onceSteps, step, wait.call()).catch((error: unknown) => {
      if (isHeld || !QuorateError.is(error) || error.outcome === "indefinite")
        releaseClaim(on, step);
      throw error;
    });
    switch (reply.is) {
      case "done":
        return resultOf(on, name, reply, true);
      case "mismatch":
        return refuseMismatch(name);
      case "unknown": {
        const cause =
          reply.error === undefined ? "its process stopped responding" : `it threw ${reply.error}`;
        return { ok: false, reason: "unknown", why: `${name} may have happened: ${cause}` };
      }
      case "yours": {
        const { attempt, effect, until } = reply;
        return { key, claim, claimMs, sentAt, attempt, effect, until };
      }
      case "running":
        if (!(await waitForOther(on, key, reply, wait))) return refuseInFlight(name, reply.leftMs);
        break;
      case "applied":
      case "lost":
        throw new Error(`a begin step cannot return "${reply.is}"`);
    }
  }
}

/** How long a call may wait for another call's work, and its remaining call options. */
export interface Wait {
  readonly until: number;
  readonly graceMs: number;
  readonly call: () => CallOptions;
}

/** Waits until a running key ends or its claim may have expired. False if the call may not wait. */
export async function waitForOther(
  on: PrimitiveObject,
  key: Bytes,
  claim: { readonly until: number; readonly leftMs: number },
  { until, graceMs, call }: Wait,
): Promise<boolean> {
  const { clock, keyspace } = on.layer;
  const waitForEnd = (forMs: number): Promise<true | undefined> => {
    const waitMs = Math.max(0, Math.min(until - clock.monotonicMs(), forMs));
    return waitForKey(on, key, { ...call(), waitMs }, (kv) => {
      const state = kv && onceState.decode(kv);
      // Work that fails ends its claim early.
      return state === undefined || state.done === true || state.until < claim.until || undefined;
    });
  };
  if (until <= clock.monotonicMs()) return false;
  let wasAway = false;
  const stopObserving = keyspace.observe((state) => (wasAway ||= state !== "connected"));
  try {
    if ((await waitForEnd(claim.leftMs)) === true) return true;
    const readAt = clock.monotonicMs();
    await on.read(key, call());
    // The claim may have expired only because of an outage. Give its owner time to report.
    if (wasAway || clock.monotonicMs() - readAt > OUTAGE_MS) await waitForEnd(graceMs);
    return true;
  } finally {
    stopObserving();
  }
}

/** Returns a stored result. Throws INVALID (indefinite) if the result could not be stored. */
export function resultOf<T, Duplicate extends boolean>(
  on: PrimitiveObject,
  name: string,
  { result, problem }: Finished,
  duplicate: Duplicate,
): { readonly ok: true; readonly value: T; readonly duplicate: Duplicate } {
  if (problem !== undefined) throw unstorableError(on, name, problem);
  return { ok: true, value: result as T, duplicate };
}

export function refuseInFlight(name: string, claimLeftMs: number = Infinity): OnceRefusal {
  const retryAfterMs = Math.min(claimLeftMs, RETRY_MS);
  return { ok: false, reason: "in-flight", why: `${name} is being worked on`, retryAfterMs };
}

export function refuseMismatch(name: string): OnceRefusal {
  return { ok: false, reason: "mismatch", why: `${name} was used with another payload` };
}
