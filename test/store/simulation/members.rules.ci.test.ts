/** Tests that membership state survives leader changes and restarts, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultFreeCluster, must, put } from "../../support/cluster/fault-free.ts";
import { recordOf, type Node } from "../../support/cluster/node.ts";

/** Cuts the power of `nodes`, restarts them and returns the new leader. */
async function restart(run: FaultFreeCluster, nodes: readonly Node[]): Promise<Node> {
  for (const node of nodes) node.crash();
  for (const node of nodes) node.start();
  return run.waitForLeader();
}

test("[REP-20] a removed member cannot rejoin, with or without its data, and its id cannot be reused", async () => {
  for (const snapshotLogBytes of [1 << 20, 4 << 10]) {
    const run = new FaultFreeCluster({
      shape: { tailBytes: 1, chunkBytes: 1_000, snapshotLogBytes },
    });
    await run.waitForLeader();
    const gone = run.add(4);
    gone.start();
    await run.retryCommand({ kind: "add", member: recordOf(4) });
    await run.retryCommand({ kind: "promote", id: 4 });
    await run.ok(await run.waitForLeader(), put("a"));
    await run.until("the members converge", () => run.hasConverged());
    gone.crash();
    await run.retryCommand({ kind: "remove", id: 4 });
    for (let at = 0; at < 40; at++)
      await run.ok(await run.waitForLeader(), put(`key-${at}`, "v".repeat(200)));
    // Restart all members, so that they know of the removal only from their disks.
    await restart(run, run.nodes.slice(0, 3));
    for (const isEmpty of [false, true]) {
      if (isEmpty) gone.loseDisk();
      run.network.refused.clear();
      gone.start();
      if (!isEmpty)
        await run.until("the removed member is refused", () => run.network.refused.has(4));
      await run.pass(3_000);
      assert.ok(
        must(gone.driver).status().keys <= 1,
        "the removed member must receive no new keys",
      );
      gone.crash();
    }
    const again = await run.runCommand({ kind: "add", member: recordOf(4) });
    assert.ok(!again.ok);
    assert.deepEqual([again.failure.code, again.failure.outcome], ["INVALID", "definite"]);
    assert.match(again.failure.what, /was removed, and its id cannot be reused/);
    await run.checkSameState();
  }
});

test("[REP-21] a learner added with toVote is promoted, even after the whole cluster restarts", async () => {
  for (const snapshotLogBytes of [1 << 20, 4 << 10]) {
    const run = new FaultFreeCluster({
      shape: { tailBytes: 1, chunkBytes: 1_000, snapshotLogBytes },
    });
    const leader = await run.waitForLeader();
    run.add(4);
    run.add(5);
    await run.retryCommand({ kind: "add", member: recordOf(4), toVote: true });
    await run.retryCommand({ kind: "add", member: recordOf(5) });
    for (let at = 0; at < 40; at++) await run.ok(leader, put(`key-${at}`, "v".repeat(200)));
    await restart(run, run.nodes.slice(0, 3));
    for (const id of [4, 5]) (run.nodes[id - 1] as Node).start();
    const learners = (): readonly number[] =>
      must(run.leader()?.driver)
        .members()
        .flatMap(({ id, learner }) => (learner ? [id] : []));
    await run.until(
      "member 4 is promoted",
      () => run.leader() !== undefined && !learners().includes(4),
    );
    await run.pass(2_000);
    assert.deepEqual(learners(), [5], "member 5 was added without toVote");
    await run.checkSameState();
  }
});
