/** Simulates `once` while processes and servers are killed, paused and partitioned. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { test } from "node:test";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { simulate, type Incarnation } from "../../../../src/testing/index.ts";

const RUNS = 3 * EFFORT_FACTOR;
const CALLERS = 50;

test(`[ONC-15] each key has one effect and one result despite kills and pauses (4 clients with ${CALLERS} callers each, ${RUNS} simulations)`, async () => {
  await simulate({ seed: 1, runs: RUNS, faultsMs: 10_000 }, (world) => {
    /** The distinct `effectKey` values that the downstream service has seen for each key. */
    const effects = new Map<string, Set<string>>();
    const results = new Map<string, unknown>();
    let next = 0;
    const live = async ({ q, calm }: Incarnation): Promise<void> => {
      const pay = q.once("pay", { keepMs: 3_600_000, onUnknown: "rerun", claimMs: 2_000 });
      while (!calm.aborted) {
        // All processes use the same key at about the same time.
        const order = `order ${Math.floor(next++ / 4)}`;
        const call = async (): Promise<void> => {
          const result = await pay.run(order, async ({ effectKey }) => {
            effects.set(order, (effects.get(order) ?? new Set()).add(effectKey));
            await setTimeout(Math.random() * 500);
            return effectKey;
          });
          assert.ok(result.ok);
          assert.equal(result.value, results.get(order) ?? result.value, order);
          results.set(order, result.value);
        };
        await Promise.all(Array.from({ length: CALLERS }, call));
      }
    };
    for (const name of ["a", "b", "c", "d"]) world.process(name, live);
    world.check("each key has one effect", () => {
      for (const [order, keys] of effects) assert.equal(keys.size, 1, order);
      assert.ok(results.size > 0);
    });
  });
});
