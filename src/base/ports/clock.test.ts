import assert from "node:assert/strict";
import { test } from "node:test";
import { neverEarly, toBeat, type Clock } from "./clock.ts";

test("[RDG-19] pauses that begin at different times end together, and none is longer", () => {
  const endOf = (now: number) => now + toBeat({ monotonicMs: () => now } as Clock, 1_000);
  assert.deepEqual([0, 1, 99, 100, 150].map(endOf), [1_000, 1_000, 1_000, 1_100, 1_100]);
});

test("[SEL-32] a timer of 30 days fires after 30 days, and can be cancelled after 25", () => {
  const delayMs = 30 * 86_400_000;
  let [now, fired] = [0, 0];
  let next: (() => void) | undefined;
  const after = neverEarly(
    () => now,
    (ms, fire) => {
      assert.ok(ms < 2 ** 31);
      next = () => ((now += ms), fire());
      return () => (next = undefined);
    },
  );
  after(delayMs, () => fired++);
  next?.();
  assert.equal(fired, 0);
  next?.();
  assert.deepEqual([fired, now], [1, delayMs]);
  const cancel = after(delayMs, () => fired++);
  next?.();
  cancel();
  assert.equal(next, undefined);
});
