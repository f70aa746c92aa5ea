/**
 * Tests reads that bypass the log (Ongaro's dissertation §6.4), including leases and their
 * interaction with transfers.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { electedCluster, ManualCluster } from "../../../test/support/raft/manual-cluster.ts";
import { rulesWithBug } from "../../../test/support/raft/injected-bugs.ts";
import { Violation } from "../../../test/support/raft/safety.ts";
import type { Rules } from "./rules.ts";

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

describe("§6.4.1 Leases", () => {
  const lease = { electionTicks: 10, lease: { marginTicks: 3 } };
  const leasedCluster = (rules?: Rules): ManualCluster => {
    const cluster = new ManualCluster(THREE, {
      ...lease,
      ...(rules === undefined ? {} : { rules }),
    });
    cluster.beat(10);
    cluster.elect(1);
    cluster.beat(2);
    return cluster;
  };

  test("[RAFT-LEASE-2] a read needs no messages during the lease, and waits once the lease has expired", () => {
    const cluster = leasedCluster();
    cluster.step(1, { kind: "read", id: 1 });
    assert.equal(cluster.member(1).reads.length, 1);
    assert.equal(cluster.wire.length, 0);
    cluster.isolate(1);
    // The lease expires seven ticks after the last acknowledged heartbeat was sent.
    for (let tick = 1; tick <= 7; tick++) cluster.tick(1, 1);
    cluster.step(1, { kind: "read", id: 2 });
    assert.equal(cluster.member(1).reads.length, 1);
  });

  test("[RAFT-LEASE-3] followers elect no new leader during a lease, even after a restart or a broken connection", () => {
    const cluster = leasedCluster();
    cluster.isolate(1);
    cluster.member(3).crash(0);
    cluster.member(3).restart();
    cluster.step(2, { kind: "connectionLost", member: 1 });
    for (let tick = 0; tick < 8; tick++) {
      cluster.step(2, { kind: "campaign" });
      cluster.beat(1);
      assert.equal(cluster.leader(), 1, `tick ${tick}`);
      cluster.step(1, { kind: "read", id: 10 + tick });
    }
  });

  test("[RAFT-LEASE-4] an attempt to transfer leadership disables the read lease for the rest of the term", () => {
    const run = (rules?: Rules): void => {
      const cluster = leasedCluster(rules);
      cluster.step(1, { kind: "transfer", to: 2 });
      const [late] = cluster.take({ kind: "timeoutNow" });
      cluster.beat(12);
      assert.ok(late !== undefined);
      cluster.cut(2, 1);
      cluster.cut(3, 1);
      cluster.deliverDirectly(late);
      cluster.settle();
      assert.equal(cluster.leader(), 2);
      cluster.propose(2, "x");
      cluster.settle();
      cluster.safety.readBegan(1);
      cluster.step(1, { kind: "read", id: 1 });
    };
    run();
    assert.throws(() => run(rulesWithBug("keeps its lease through a transfer")), Violation);
  });

  test("[RAFT-LEASE-5] the lease margin must be at least 2 ticks and less than the election timeout", () => {
    for (const marginTicks of [0, 1, 10])
      assert.throws(
        () => new ManualCluster([1], { electionTicks: 10, lease: { marginTicks } }),
        /CONFIG/,
      );
  });
});
