/**
 * Tells the backend how the work of a claim has ended. An outcome that is lost would let the work
 * run again, so it is sent until the backend answers, even if the caller has stopped waiting.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff, retry } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import { JSON_REMEDY } from "../../../contract/json-data.ts";
import { attemptMs } from "../../kit/object/call-time.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { waitBounded } from "../../kit/holds/retry-release.ts";
import { isTransient } from "../../kit/object/transient.ts";
import { waitWarner } from "../../kit/object/warn.ts";
import { sendStep } from "./beside-transactions.ts";
import type { OnceStep } from "./procedures.ts";

/** Names a claim: the key of its record, and its random id. */
export interface ClaimRef {
  readonly key: Bytes;
  readonly claim: string;
  readonly claimMs: number;
}

/** The result of the work, or why it cannot be stored. */
export interface Finished {
  readonly result?: unknown;
  readonly problem?: string | undefined;
}

/** A step of an existing claim, without the claim. */
export type Step = OnceStep extends infer S
  ? S extends unknown
    ? Omit<S, "key" | "claim">
    : never
  : never;

const TOO_LARGE = "result is too large";
/** The most that timeouts add to the time of a try. If a reply is lost, the next try waits that long. */
const TIMEOUT_GROWTH_MAX = 8;

/** Resolves with what was stored, or with undefined if another call has taken over the key. */
export async function storeResult(
  on: PrimitiveObject,
  ref: ClaimRef,
  finished: Finished,
): Promise<Finished | undefined> {
  const { result, problem } = finished;
  try {
    const isMine = await sendOutcome(on, ref, { do: "finish", result, problem });
    return isMine ? finished : undefined;
  } catch (error) {
    if (!QuorateError.is(error, "TOO_LARGE") || problem !== undefined) throw error;
    // The work must not run again, so the key is finished without its result.
    return await storeResult(on, ref, { problem: TOO_LARGE });
  }
}

/** Sends `outcome` until the backend answers. Returns false if another call has taken over the key. */
export async function sendOutcome(
  on: PrimitiveObject,
  { key, claim, claimMs }: ClaimRef,
  outcome: Step,
): Promise<boolean> {
  const { clock, entropy } = on.layer;
  const step = { key, claim, ...outcome };
  const firstMs = attemptMs(claimMs);
  let timeoutMs = firstMs;
  let backoff: Backoff | undefined;
  let warnOf: ReturnType<typeof waitWarner> | undefined;
  for (;;) {
    try {
      return (await sendStep(on.urgent, step, claimMs, { timeoutMs })).is === "applied";
    } catch (error) {
      if (!QuorateError.is(error) || isFinal(error)) throw error;
      // Many large results can wait in the send queue for longer than any fixed timeout. Each would
      // then time out just as its turn came, and go to the back.
      if (error.code === "TIMEOUT")
        timeoutMs = Math.min(2 * timeoutMs, TIMEOUT_GROWTH_MAX * firstMs);
      // Such an error, like a full store, lasts until an operator acts.
      if (error.retry === "never") (warnOf ??= waitWarner(on, "an outcome"))(error);
      backoff ??= new Backoff({ clock: idle(clock), entropy });
      await backoff.pause();
    }
  }
}

/** Reports whether no later try can succeed. */
function isFinal({ code, details }: QuorateError): boolean {
  // A store that is closed for a move may open again, but one that has moved does not.
  if (code === "MOVED") return details["phase"] === "moved";
  return code === "CLOSED" || code === "TOO_LARGE" || code === "LAYOUT";
}

/** Releases a claim whose work never began. Retries in the background. */
export function releaseClaim(on: PrimitiveObject, { key, claim, claimMs }: ClaimRef): void {
  const { clock, entropy, closing } = on.layer;
  const ports = { clock: idle(clock), entropy };
  const release = () => sendStep(on.urgent, { do: "release", key, claim }, claimMs);
  const sent = retry(ports, release, { canRetry: isTransient, signal: closing });
  // Closing the connection waits a little for it.
  void waitBounded(ports.clock, sent).finally(on.layer.trackCallback(on.object));
}

/** Returns the error for work that is done, but whose result is not JSON data or too large. */
export function unstorableError(on: PrimitiveObject, name: string, problem: string): QuorateError {
  return fail("INVALID", {
    object: on.object,
    what: `the work for ${name} is done and does not run again, but its ${problem}`,
    remedy:
      problem === TOO_LARGE
        ? "Return less than 4 MiB, and less than any proxy allows."
        : JSON_REMEDY,
    outcome: "indefinite",
  });
}
