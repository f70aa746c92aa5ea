/** Tests the timers of the real clocks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../base/ports/clock.ts";
import { hostClock as edgeClock } from "./clock.edge.ts";
import { hostClock } from "./clock.ts";

for (const [name, clock] of Object.entries({ Node: hostClock, "an edge runtime": edgeClock }))
  test(`[SEL-32] a timer never fires early on ${name}`, async () => {
    for (let round = 0; round < 20; round++) {
      // Node drops the fraction of a delay.
      const dueAt = clock.monotonicMs() + 1.99;
      await sleep(clock, 1.99);
      assert.ok(clock.monotonicMs() >= dueAt);
    }
  });
