/**
 * Tests the store's clock across a leader election. If that clock fell behind, every deadline would
 * be late.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "../../../src/testing/index.ts";

test("[REP-9] the store's clock does not fall behind when the leader is paused during writes (3 servers)", async () => {
  const { leaderChanges } = await simulate(
    { seed: 4, runs: 5, servers: 3, faults: [], faultsMs: 10_000 },
    (world) => {
      world.process("writer", async ({ q }) => {
        const offsetMs = async (): Promise<number> =>
          (await q.commitment.keyspace.call({ kind: "status" })).time - world.elapsedMs;
        await q.kv.put("k", "first");
        const before = await offsetMs();
        void world.sleep(200).then(() => world.fault.pause("leader", { forMs: 5_000 }));
        for (const end = world.elapsedMs + 400; world.elapsedMs < end;) await q.kv.put("k", "next");
        const lostMs = before - (await offsetMs());
        assert.ok(lostMs < 500, `${lostMs} ms were lost`);
      });
    },
  );
  assert.ok(leaderChanges >= 5);
});
