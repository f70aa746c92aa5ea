/** Checks the histories of follower reads under the simulator's random faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { KvReadOptions } from "../../src/sdk/index.ts";
import {
  type CheckedHistory,
  checkHistory,
  recordHistory,
  simulate,
} from "../../src/testing/index.ts";
import { seeds } from "../support/effort.ts";

async function run(seed: number, options: KvReadOptions, faults?: []): Promise<CheckedHistory> {
  const history = recordHistory();
  let written = 0;
  await simulate({ seed, servers: 3, faults, faultsMs: 12_000, smallerRuns: 0 }, (world) => {
    world.process("operator", async ({ q }) => {
      await q.kv.put("start", "");
      world.fault.transfer("server-2");
      await world.sleep(2_000);
      world.fault.partition("server-1", { from: "servers", forMs: 3_000 });
    });
    for (const name of ["a", "b", "c"])
      world.process(name, async ({ q, calm, life }) => {
        // The guarantee belongs to a connection, and each life has a new one.
        const me = `${name}${life}`;
        while (!calm.aborted) {
          const [key, value] = [Math.random() < 0.5 ? "x" : "y", String(++written)];
          // A process that never writes can stay behind for long.
          if (name !== "c" && Math.random() < 0.3)
            await history.write(me, key, value, () => q.kv.put(key, value));
          else await history.read(me, key, async () => (await q.kv.get(key, options))?.value);
          await world.sleep(Math.random() * 300);
        }
      });
  });
  return checkHistory(history.events);
}

const OWN = { consistency: "read-your-writes" } as const;

test("[REM-21] with a lagging follower, read-your-writes reads are sequential, and plain ones are not", async () => {
  assert.deepEqual((await run(1, OWN, [])).violated, ["linearizable"]);
  assert.deepEqual((await run(1, { consistency: "serializable" }, [])).holds, []);
});

test("[REM-21] read-your-writes reads stay sequential under random faults", async (t) => {
  let [runs, stale] = [0, 0];
  for (const seed of seeds({ count: 10_000, ms: 1_000 })) {
    const { holds, violated, report } = await run(seed, OWN);
    assert.ok(holds.includes("sequential"), `seed ${seed}: ${report}`);
    runs++;
    stale += violated.length;
  }
  t.diagnostic(`${runs} runs, ${stale} with a stale read`);
});
