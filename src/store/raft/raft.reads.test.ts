/** Tests reads that bypass the log (Ongaro's dissertation §6.4). */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { electedCluster } from "../../../test/support/raft/manual-cluster.ts";

const THREE = [1, 2, 3];

describe("§6.4 Read-only queries", () => {
  test("[RAFT-READ-1] a read is confirmed when a quorum replies to a heartbeat sent after the read began", () => {
    const cluster = electedCluster(THREE);
    cluster.step(1, { kind: "read", id: 1 });
    cluster.step(1, { kind: "read", id: 2 });
    assert.deepEqual(cluster.member(1).reads, []);
    cluster.deliver({ to: 2 });
    cluster.deliver({ from: 2 });
    assert.deepEqual(
      cluster.member(1).reads,
      [{ id: 1, index: 1 }],
      "read 2 arrived after the round began",
    );
    cluster.settle();
    assert.deepEqual(cluster.member(1).reads, [
      { id: 1, index: 1 },
      { id: 2, index: 1 },
    ]);
  });

  test("[RAFT-READ-2] if the messages that confirm a read are lost, the next heartbeat retries the confirmation", () => {
    const cluster = electedCluster(THREE);
    cluster.step(1, { kind: "read", id: 1 });
    cluster.take();
    cluster.beat();
    assert.equal(cluster.member(1).reads.length, 1);
  });

  test("[RAFT-READ-3] a new leader confirms reads only after committing the first entry of its term", () => {
    const cluster = electedCluster(THREE);
    cluster.propose(1, "x");
    cluster.settle();
    cluster.step(1, { kind: "transfer", to: 2 });
    for (let at = 0; at < 20 && cluster.leader() !== 2; at++) {
      cluster.flushAll();
      cluster.deliver({ kind: "timeoutNow" });
      cluster.deliver({ kind: "vote" });
      cluster.deliver({ kind: "voteReply" });
    }
    cluster.step(2, { kind: "read", id: 1 });
    assert.ok(
      cluster.wire.every(({ kind }) => kind !== "heartbeat"),
      "the read round must not have started",
    );
    cluster.settle();
    assert.deepEqual(cluster.member(2).reads, [{ id: 1, index: 3 }]);
  });

  test("[RAFT-READ-4] pending reads are rejected when the leader steps down", () => {
    const cluster = electedCluster(THREE, { electionTicks: 5 });
    cluster.isolate(1);
    cluster.step(1, { kind: "read", id: 7 });
    cluster.step(1, { kind: "read", id: 8 });
    cluster.tick(1, 10);
    assert.deepEqual(cluster.member(1).refusedReads, [7, 8]);
  });

  test("[RAFT-READ-5] a sole voter confirms reads immediately", () => {
    const cluster = electedCluster([1]);
    cluster.step(1, { kind: "read", id: 1 });
    assert.deepEqual(cluster.member(1).reads, [{ id: 1, index: 1 }]);
  });
});
