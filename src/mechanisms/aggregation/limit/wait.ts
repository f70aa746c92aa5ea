/**
 * A wait books a turn, and sleeps until then. It asks again in three cases:
 * - The backend has an outage. With `local-share`, the wait keeps its local turn meanwhile.
 * - The queue of its key or group is full.
 * - Its process was paused and has missed the turn. Otherwise all overdue waits would run at once.
 */
import { sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { WaitOptions } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { interruptionError } from "../../kit/object/retry-waiting.ts";
import { isQueueFull } from "./admission.ts";
import { ASK_AGAIN_MS, type Decider, type Decision } from "./decision.ts";
import type { TakeStep } from "./procedures.ts";
import type { Policy } from "./rules.ts";

const TOLERANCE_MS_MIN = 250;
const TOLERANCE_SHARE = 0.05;

/** Returns how late a wait may use its turn: a share of the time in which a burst refills. */
function toleranceMsOf(policies: readonly Policy[]): number {
  const refills = policies.map((each) => each.periodMs * Math.min(1, each.burst / each.count));
  return Math.max(TOLERANCE_MS_MIN, TOLERANCE_SHARE * Math.min(...refills));
}

/** Resolves when the call may run, or with its refusal. */
export async function waitForTurn(
  on: PrimitiveObject,
  decider: Decider,
  step: TakeStep,
  call: WaitOptions = {},
): Promise<Decision> {
  const { layer } = on;
  const { clock } = layer;
  const { waitMs = Infinity, signal } = call;
  const endsAt = clock.monotonicMs() + waitMs;
  const leftMs = (): number => Math.max(0, endsAt - clock.monotonicMs());
  if (signal?.aborted === true || layer.closing.aborted) throw interruptionError(on, signal);
  // `anySignal` would add a listener for each wait, and Node compares it with all earlier ones.
  const interrupted = new AbortController();
  const stops = [signal, layer.closing].map((each) => onAbort(each, () => interrupted.abort()));
  // Makes `close()` wait for this call, so that its refund is still sent.
  const untrack = layer.trackCallback(on.object);
  let { blockMs } = step;
  let turn: { readonly decision: Decision; readonly at: number } | undefined;

  const pause = async (ms: number): Promise<void> => {
    if (ms > 0) await sleep(clock, ms, interrupted.signal);
    if (interrupted.signal.aborted) throw interruptionError(on, signal);
  };
  const giveUpTurn = (): void => {
    if (turn !== undefined) void decider.refund(step, turn.decision, signal);
    turn = undefined;
  };

  try {
    for (;;) {
      const request = { ...step, blockMs, waitMs: Math.min(leftMs(), Number.MAX_SAFE_INTEGER) };
      const decision = await decider.book(request, call, { hasSlot: turn !== undefined });
      const [reply, isOutage] = decision;
      // The backend's reply replaces a local turn.
      if (!isOutage) giveUpTurn();
      if (reply.ok) turn = { decision, at: clock.monotonicMs() + reply.delayMs };

      if (turn !== undefined) {
        const delayMs = turn.at - clock.monotonicMs();
        if (isOutage && delayMs > ASK_AGAIN_MS) {
          await pause(ASK_AGAIN_MS);
          continue;
        }
        await pause(delayMs);
        if (clock.monotonicMs() - turn.at <= toleranceMsOf(step.policies)) break;
        giveUpTurn();
        // This call has respected the rate, so a refusal must not block its key.
        blockMs = undefined;
      } else if (isOutage && leftMs() > 0) {
        await pause(Math.min(leftMs(), reply.delayMs, ASK_AGAIN_MS));
      } else if (!isOutage && isQueueFull(reply, request)) {
        // No earlier turn is free, and the queue has emptied by the time of this one.
        await pause(reply.delayMs);
        blockMs = undefined;
      } else return decision;
    }
    return turn.decision;
  } catch (error) {
    giveUpTurn();
    throw error;
  } finally {
    for (const stop of stops) stop();
    untrack();
  }
}
