/** Tests in simulated time that a cluster makes progress while its flushes take 1.5 s. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import type * as scenes from "./slow-scenes.ts";

const runs = new OffThread<typeof scenes>(import.meta.resolve("./slow-scenes.js"));
after(() => runs.end());

for (const [title, scene, sizes] of [
  ["[REP-27] if all disks are slow, the leader stays", "keepsLeader", [1, 2, 3, 5]],
  ["[REP-27] [RAFT-DISK-2] an election ends if all disks are slow", "elects", [3, 4, 5]],
  ["[RAFT-DISK-2] a fast member waits for the slow votes", "waitsForVotes", [3, 5]],
  ["[REP-12] one slow leader is replaced", "replacesLeader", [2, 3, 5]],
  ["[RAFT-DISK-3] a transfer works if all disks are slow", "transfers", [3]],
  ["[RAFT-DISK-3] a learner is promoted if all disks are slow", "promotes", [3]],
] as const)
  test(title, async (t) => {
    let count = 0;
    for (const seed of seeds({ count: 1_000, ms: 400 }))
      for (const members of sizes)
        await runs.call("runScene", scene, seed, members).then(() => count++);
    t.diagnostic(`${count} runs`);
  });

test("[REP-27] sessions and locks last while all disks are slow", async () => {
  for (const servers of [1, 3]) assert.equal(await runs.call("holdLocks", servers), 0);
});
