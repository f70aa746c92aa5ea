/** The phi accrual failure detector. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PhiAccrual, type PhiAccrualOptions } from "quorate/structures";

/** Returns a detector after 300 heartbeats with these intervals in turn, and the time of the last. */
function trained(intervals: readonly number[], options?: PhiAccrualOptions) {
  const detector = new PhiAccrual(options);
  let nowMs = 0;
  for (let at = 0; at < 300; at++)
    detector.heartbeat((nowMs += intervals[at % intervals.length] ?? 0));
  return { detector, nowMs };
}

/** The tail of the standard normal distribution, by the midpoint rule. */
function tailAbove(z: number): number {
  let sum = 0;
  for (let x = z + 0.0005; x < 14; x += 0.001) sum += Math.exp((-x * x) / 2) * 0.001;
  return sum / Math.sqrt(2 * Math.PI);
}

test("[PHI-1] phi is the negative logarithm of the normal tail, and stays finite", () => {
  const { detector, nowMs } = trained([800, 1_200], { acceptablePauseMs: 0 });
  let before = -1;
  for (let z = -4; z <= 10; z += 0.25) {
    const phi = detector.phi(nowMs + 1_000 + 200 * z);
    assert.ok(Math.abs(10 ** -phi / tailAbove(z) - 1) < 0.003 && phi > before, `z = ${z}`);
    before = phi;
  }
  assert.ok(Number.isFinite(detector.phi(Number.MAX_SAFE_INTEGER)));
});

test("[PHI-2] by default a pause of 3 s is no failure, and a silence of 4.6 s is", () => {
  const { detector, nowMs } = trained([1_000]);
  assert.deepEqual(
    [4_000, 4_500, 4_600].map((silenceMs) => detector.isAvailable(nowMs + silenceMs)),
    [true, true, false],
  );
  assert.equal(new PhiAccrual().phi(1e9), 0);
});

test("[PHI-2] an irregular link gets more time, but an outage does not buy any", () => {
  const irregular = trained([200, 1_800]);
  assert.ok(irregular.detector.isAvailable(irregular.nowMs + 8_000));
  const { detector, nowMs } = trained([1_000]);
  detector.heartbeat(nowMs + 600_000);
  assert.ok(detector.isAvailable(nowMs + 601_000) && !detector.isAvailable(nowMs + 604_600));
});

test("[PHI-3] an unknown option, a value out of range and an invalid time are refused", () => {
  const invalid = { code: "INVALID" };
  assert.throws(() => new PhiAccrual({ treshold: 8 } as PhiAccrualOptions), invalid);
  assert.throws(() => new PhiAccrual({ minDeviationMs: 0 }), invalid);
  assert.throws(() => new PhiAccrual().heartbeat(Number.NaN), invalid);
});
