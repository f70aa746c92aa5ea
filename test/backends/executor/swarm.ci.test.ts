/** A longer run of the executor's simulation, with other seeds than `swarm.prop.test.ts`. */
import { test } from "node:test";
import { runSwarm } from "./swarm.ts";

test("[EXE-1] [EXE-7] calls are linearizable and end, in many more runs", async (t) => {
  t.diagnostic(await runSwarm({ count: 1_000_000, ms: 10_000 }, 1_000));
});
