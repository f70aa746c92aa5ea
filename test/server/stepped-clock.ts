/** Runs a native client in virtual time. */
import assert from "node:assert/strict";
import type { Clock } from "../../src/base/ports/clock.ts";
import { hostClock } from "../../src/host/clock.ts";
import { SimClock } from "../support/sim-clock.ts";
import { flushNetwork } from "./cut-network.ts";

/** Returns a simulated clock that the test advances, and a `Clock` that reads it. */
export function steppedClock(): readonly [SimClock, Clock] {
  const time = new SimClock();
  const monotonicMs = (): number => time.monotonicMs();
  return [time, { ...hostClock, monotonicMs, after: (ms, action) => time.after(ms, action) }];
}

/**
 * Advances time until `call` settles, and returns its result. Delivers all bytes in flight before
 * each step. Fails if the call is still pending at `untilMs`.
 */
export async function settleBy<T>(time: SimClock, untilMs: number, call: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = (): void => {
    isSettled = true;
  };
  call.then(settled, settled);
  await flushNetwork();
  while (!isSettled) {
    assert.ok(time.step(untilMs), "the call did not settle in time");
    await flushNetwork();
  }
  return call;
}
