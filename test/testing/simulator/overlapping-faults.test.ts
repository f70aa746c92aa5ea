/** Tests that a short fault does not end a longer one of the same kind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runPlan } from "../../../src/testing/run.ts";

for (const kind of ["slow-network", "slow-disk"] as const)
  test(`[SIM-SLOW-1] each of two overlapping ${kind} faults lasts for its own duration`, async () => {
    const faults = [
      { number: 0, kind, atMs: 1_000, forMs: 10_000, target: 0, way: 300 },
      { number: 1, kind, atMs: 2_000, forMs: 500, target: 0, way: 300 },
    ];
    const wasSlow: boolean[] = [];
    const { violation } = await runPlan(
      { seed: 1, servers: 1, clients: 1, faultsMs: 20_000, faults },
      {
        calmMs: 60_000,
        disk: "honest",
        scenario: (world) =>
          void world.process("a", async ({ q }) => {
            for (const atMs of [4_000, 13_000]) {
              await world.sleep(atMs - world.elapsedMs);
              for (const value of "abcde") await q.kv.put("k", value);
              wasSlow.push(world.elapsedMs - atMs > 500);
            }
          }),
      },
    );
    assert.equal(violation, undefined, violation?.text);
    assert.deepEqual(wasSlow, [true, false]);
  });
