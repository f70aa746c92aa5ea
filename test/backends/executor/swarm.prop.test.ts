/** A short run of the executor's simulation. `swarm.ci.test.ts` runs more seeds. */
import { test } from "node:test";
import { runSwarm } from "./swarm.ts";

test("[EXE-1] [EXE-2] [EXE-3] [EXE-4] [EXE-5] [EXE-6] [EXE-7] calls are linearizable and end, with faults and several executors at once", async (t) => {
  t.diagnostic(await runSwarm({ count: 999, ms: 1_000 }, 1));
});
