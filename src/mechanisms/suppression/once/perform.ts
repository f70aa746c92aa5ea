/**
 * Runs the work of a claimed idempotency key, and stores its outcome.
 *
 * Invariants:
 * - I1 The work begins only while its claim is certain to be held.
 * - I2 The claim is renewed until the outcome is stored, because that can wait behind other outcomes.
 * - I3 Until then, the process stays alive, and `close()` waits.
 */
import type { QuorateError } from "../../../base/errors.ts";
import { toJsonData } from "../../../contract/json-data.ts";
import { Claim } from "../../kit/holds/claim.ts";
import { errorText } from "../../kit/values/error-text.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { keepRenewing, type Renewals } from "../../kit/holds/renewals.ts";
import { waitBounded } from "../../kit/holds/retry-release.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { Attempt, callWork, type OnceAttempt, WorkSignal } from "./attempt.ts";
import { sendStep } from "./beside-transactions.ts";
import { type ClaimRef, type Finished, sendOutcome, type Step, storeResult } from "./outcome.ts";

export interface Claimed extends ClaimRef {
  /** The monotonic time at which the request for the claim was sent, in ms. */
  readonly sentAt: number;
  readonly attempt: number;
  readonly effectKey: string;
  /** When the claim expires, in ms on the backend's clock. */
  readonly until: number;
}

export interface Performed {
  readonly own: Finished;
  /** Resolves with what was stored, or with undefined if another call has taken over the key. */
  readonly stored: Promise<Finished | undefined>;
}

/** Returns when the work has ended, or undefined if it could not begin. Rethrows its error. */
export async function perform(
  on: PrimitiveObject,
  claimed: Claimed,
  work: (once: OnceAttempt) => unknown,
): Promise<Performed | undefined> {
  const { layer } = on;
  const signal: WorkSignal = new WorkSignal(on, () => claim.isHeld());
  const claim = new Claim(on, claimed.claimMs, claimed.sentAt, (reason) =>
    signal.abort(asIndefinite(reason) as QuorateError),
  );
  if (!claim.isHeld()) return undefined;

  let isForgotten = false;
  const attempt = new Attempt(claimed, signal, () => void (isForgotten = true));
  const renewals = startRenewals(on, claimed, claim, attempt);
  const allowExit = layer.keepProcessAlive();

  const untilStored = async <T>(storing: Promise<T>): Promise<T> => {
    const allowClose = layer.trackCallback(`an outcome of ${on.object}`);
    try {
      return await storing;
    } finally {
      renewals.stop();
      allowExit();
      allowClose();
    }
  };
  // The caller does not need this outcome stored, so it waits only briefly. Sending goes on in the background.
  const giveUp = (outcome: Step): Promise<void> =>
    waitBounded(layer.clock, untilStored(sendOutcome(on, claimed, outcome)));

  let value: unknown;
  try {
    value = await callWork(on, claimed.key, signal, () => work(attempt));
  } catch (error) {
    await giveUp(isForgotten ? { do: "forget" } : { do: "fail", error: errorText(error) });
    throw error;
  } finally {
    // If the claim ran out while the process was paused, `isHeld` still aborts the signal.
    if (claim.isHeld()) claim.end();
    signal.end();
  }
  const own = finishedWith(value);
  if (isForgotten) return { own, stored: giveUp({ do: "forget" }).then(() => own) };
  return { own, stored: untilStored(storeResult(on, claimed, own)) };
}

function startRenewals(
  on: PrimitiveObject,
  { key, claim: id, claimMs, sentAt }: Claimed,
  claim: Claim,
  attempt: Attempt,
): Renewals {
  return keepRenewing(on.layer, sentAt, {
    claimMs,
    renew: async (timeoutMs) => {
      const { isResolvable } = attempt;
      const step = { do: "extend", key, claim: id, claimMs, isResolvable } as const;
      return (await sendStep(on.renewing, step, claimMs, { timeoutMs })).is === "applied";
    },
    onRenewed: (renewedAt) => claim.renewed(renewedAt),
    onEnded: () => claim.lose("its claim was taken over"),
  });
}

function finishedWith(value: unknown): Finished {
  const copy = toJsonData(value, "result");
  return "problem" in copy ? { problem: errorText(copy.problem) } : { result: copy.value };
}
