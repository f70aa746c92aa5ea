/**
 * Tests the features that Ongaro's dissertation (2014) adds to the Raft paper, by section, and
 * Quorate's extensions to them.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { prng } from "../../base/prng.ts";
import { electedCluster, ManualCluster } from "../../../test/support/raft/manual-cluster.ts";
import { rulesWithBug } from "../../../test/support/raft/injected-bugs.ts";
import { emptyDisk } from "../../../test/support/raft/sim-member.ts";
import type { Change } from "./configuration.ts";
import type { Admitted } from "./inputs.ts";
import type { Rules } from "./rules.ts";

const THREE = [1, 2, 3];

function code(admitted: Admitted | undefined): string {
  assert.ok(admitted !== undefined);
  return admitted.ok ? "ok" : admitted.failure.code;
}

const change = (cluster: ManualCluster, wanted: Change): string =>
  code(cluster.step(1, { kind: "change", change: wanted }));

function add(cluster: ManualCluster, id: number): void {
  cluster.start(id, emptyDisk([]));
  assert.equal(change(cluster, { kind: "addLearner", member: id }), "ok");
  cluster.settle();
  cluster.beat();
}

describe("§3.10 Leadership transfer", () => {
  test("[RAFT-TRANSFER-1] the transfer target becomes leader without waiting for an election timeout", () => {
    const cluster = electedCluster(THREE);
    assert.equal(code(cluster.step(1, { kind: "transfer", to: 2 })), "ok");
    cluster.settle();
    assert.deepEqual([cluster.leader(), cluster.member(2).raft.term], [2, 2]);
  });

  test("[RAFT-TRANSFER-2] during a transfer, a proposal fails with a NOT_LEADER that names the target", () => {
    const cluster = electedCluster(THREE);
    cluster.isolate(2);
    cluster.step(1, { kind: "transfer", to: 2 });
    const refused = cluster.propose(1, "x");
    assert.ok(refused?.ok === false);
    assert.deepEqual(
      [refused.failure.code, refused.failure.outcome, refused.failure.details?.["leader"]],
      ["NOT_LEADER", "definite", 2],
    );
  });

  test("[RAFT-TRANSFER-3] the leader abandons an unfinished transfer after an election timeout", () => {
    const cluster = electedCluster(THREE, { electionTicks: 4 });
    cluster.isolate(2);
    cluster.step(1, { kind: "transfer", to: 2 });
    cluster.beat(3);
    assert.equal(code(cluster.propose(1, "x")), "NOT_LEADER");
    cluster.beat(1);
    assert.equal(code(cluster.propose(1, "x")), "ok");
  });

  test("[RAFT-TRANSFER-4] the leader brings a lagging target up to date before the transfer", () => {
    const cluster = electedCluster(THREE);
    cluster.isolate(2);
    cluster.propose(1, "x");
    cluster.settle();
    cluster.heal();
    cluster.step(1, { kind: "transfer", to: 2 });
    assert.ok(cluster.wire.every(({ kind }) => kind !== "timeoutNow"));
    cluster.beat();
    assert.deepEqual([cluster.leader(), cluster.member(2).state], [2, "x;"]);
  });

  test("[RAFT-TRANSFER-5] the transfer target must be another voter", () => {
    const cluster = electedCluster(THREE);
    add(cluster, 4);
    for (const to of [1, 4, 9])
      assert.equal(code(cluster.step(1, { kind: "transfer", to })), "INVALID");
  });
});

describe("§4 Cluster membership changes", () => {
  test("[RAFT-MEMBER-1] a configuration takes effect when appended and is reverted when truncated", () => {
    const cluster = electedCluster(THREE);
    cluster.isolate(1);
    assert.equal(change(cluster, { kind: "remove", member: 3 }), "ok");
    assert.deepEqual(cluster.member(1).raft.config.voters, [1, 2]);
    cluster.step(2, { kind: "connectionLost", member: 1 });
    cluster.step(3, { kind: "connectionLost", member: 1 });
    cluster.elect(2);
    cluster.heal();
    cluster.beat();
    assert.deepEqual(cluster.member(1).raft.config.voters, [1, 2, 3]);
  });

  test("[RAFT-MEMBER-2] a membership change is rejected while the previous change or the term's first entry is uncommitted", () => {
    const cluster = electedCluster(THREE);
    assert.equal(change(cluster, { kind: "addLearner", member: 4 }), "ok");
    assert.equal(change(cluster, { kind: "addLearner", member: 5 }), "CONTENTION");
    cluster.settle();
    assert.equal(change(cluster, { kind: "addLearner", member: 5 }), "ok");
    const fresh = new ManualCluster(THREE);
    fresh.cut(1, 3);
    fresh.step(1, { kind: "campaign" });
    for (let at = 0; at < 4; at++) {
      fresh.deliver({ kind: "preVote" });
      fresh.deliver({ kind: "preVoteReply" });
      fresh.flushAll();
      fresh.deliver({ kind: "vote" });
      fresh.deliver({ kind: "voteReply" });
    }
    assert.equal(fresh.leader(), 1);
    assert.equal(change(fresh, { kind: "remove", member: 3 }), "CONTENTION");
  });

  test("[RAFT-MEMBER-3] a learner can be promoted only after it has caught up", () => {
    const cluster = electedCluster(THREE);
    cluster.start(4, emptyDisk([]));
    change(cluster, { kind: "addLearner", member: 4 });
    cluster.isolate(4);
    cluster.settle();
    assert.equal(change(cluster, { kind: "promote", member: 4 }), "CONTENTION");
    cluster.beat(30);
    assert.equal(
      change(cluster, { kind: "promote", member: 4 }),
      "CONTENTION",
      "the learner is still behind",
    );
    cluster.heal();
    cluster.beat(2);
    assert.equal(change(cluster, { kind: "promote", member: 4 }), "ok");
    cluster.settle();
    assert.deepEqual(cluster.member(4).raft.config.voters, [1, 2, 3, 4]);
  });

  test("[RAFT-MEMBER-4] a learner that has stopped responding cannot be promoted", () => {
    const cluster = electedCluster(THREE, { electionTicks: 5 });
    add(cluster, 4);
    cluster.member(4).crash(0);
    cluster.beat(6);
    assert.equal(change(cluster, { kind: "promote", member: 4 }), "CONTENTION");
  });

  test("[RAFT-MEMBER-5] replacing a voter takes two changes, and the second waits for the first", () => {
    const cluster = electedCluster(THREE);
    add(cluster, 4);
    assert.equal(change(cluster, { kind: "promote", member: 4 }), "ok");
    assert.equal(change(cluster, { kind: "remove", member: 3 }), "CONTENTION");
    cluster.settle();
    assert.equal(change(cluster, { kind: "remove", member: 3 }), "ok");
    cluster.settle();
    assert.deepEqual(cluster.member(4).raft.config, { voters: [1, 2, 4], learners: [] });
  });

  test("[RAFT-MEMBER-7] a sole voter can add a second voter and then remove itself", () => {
    const cluster = electedCluster([1]);
    add(cluster, 2);
    assert.equal(change(cluster, { kind: "promote", member: 2 }), "ok");
    cluster.settle();
    assert.equal(change(cluster, { kind: "remove", member: 1 }), "ok");
    cluster.settle();
    assert.deepEqual([cluster.leader(), cluster.member(2).raft.config.voters], [2, [2]]);
    assert.equal(code(cluster.propose(2, "x")), "ok");
    cluster.settle();
    assert.equal(cluster.member(2).state, "x;");
  });

  test("[RAFT-MEMBER-8] a voter can campaign while its removal is uncommitted, but a learner never can (§4.2.2)", () => {
    const cluster = electedCluster(THREE);
    add(cluster, 4);
    change(cluster, { kind: "remove", member: 2 });
    cluster.deliver({ to: 2 });
    for (const id of [2, 4]) {
      cluster.wire = [];
      cluster.tick(id, 30);
      assert.equal(
        cluster.wire.some(({ kind }) => kind === "preVote"),
        id === 2,
      );
    }
  });

  test("[RAFT-MEMBER-8] a partitioned learner forgets its leader, and catches up afterwards", () => {
    const cluster = electedCluster(THREE);
    add(cluster, 4);
    cluster.isolate(4);
    cluster.propose(1, "x");
    cluster.settle();
    cluster.tick(4, 30);
    assert.equal(cluster.member(4).raft.leader, 0);
    cluster.heal();
    cluster.beat(6);
    assert.deepEqual([cluster.member(4).raft.leader, cluster.member(4).state], [1, "x;"]);
  });

  test("[RAFT-MEMBER-9] an impossible membership change fails with INVALID", () => {
    const cluster = electedCluster([1]);
    for (const wanted of [
      { kind: "addLearner", member: 1 },
      { kind: "promote", member: 9 },
      { kind: "promote", member: 1 },
      { kind: "remove", member: 9 },
      { kind: "remove", member: 1 },
    ] as const)
      assert.equal(change(cluster, wanted), "INVALID", JSON.stringify(wanted));
  });

  test("[RAFT-MEMBER-10] a removed member that keeps campaigning does not depose the leader (§4.2.3)", () => {
    const cluster = electedCluster(THREE);
    cluster.isolate(3);
    change(cluster, { kind: "remove", member: 3 });
    cluster.settle();
    cluster.heal();
    cluster.beat(60);
    assert.deepEqual([cluster.leader(), cluster.member(1).raft.term], [1, 1]);
  });
});

describe("§6.2 Routing requests, stale leaders", () => {
  test("[RAFT-QUORUM-1] a leader steps down after an election timeout without replies from a quorum", () => {
    const run = (rules?: Rules): string => {
      const cluster = electedCluster(THREE, {
        electionTicks: 5,
        ...(rules === undefined ? {} : { rules }),
      });
      // The leader can send but cannot receive.
      cluster.cut(2, 1);
      cluster.cut(3, 1);
      cluster.beat(10);
      return cluster.member(1).raft.role;
    };
    assert.equal(run(), "follower");
    assert.equal(
      run(rulesWithBug("stays leader without a quorum")),
      "leader",
      "the test must detect the injected bug",
    );
  });

  test("[RAFT-QUORUM-2] [RAFT-DISK-1] a leader steps down if only its own disk stalls for an election timeout", () => {
    const cluster = electedCluster(THREE, { electionTicks: 5 });
    cluster.propose(1, "x");
    for (let at = 0; at < 5; at++) {
      cluster.tick(1, 1);
      cluster.deliver();
      cluster.flush(2);
      cluster.flush(3);
    }
    assert.equal(cluster.member(1).raft.role, "follower");
    cluster.step(1, { kind: "campaign" });
    assert.equal(
      cluster.member(1).raft.role,
      "follower",
      "a member with a stalled disk must not campaign",
    );
  });

  test("[RAFT-QUORUM-4] a paused leader stays leader if its followers and disk respond after it resumes", () => {
    const cluster = electedCluster(THREE, { electionTicks: 8 });
    for (let stall = 0; stall < 10; stall++) {
      cluster.propose(1, "x");
      // Pause the leader while a write is in progress.
      cluster.step(1, { kind: "tick", count: 100 });
      assert.equal(cluster.member(1).raft.role, "leader", `after pause ${stall}`);
      cluster.settle();
    }
    assert.equal(cluster.member(1).raft.term, 1);
  });

  test("[RAFT-QUORUM-4] a paused follower does not campaign immediately after it resumes", () => {
    const cluster = electedCluster(THREE, { electionTicks: 8 });
    for (let stall = 0; stall < 10; stall++) {
      for (const id of [2, 3]) cluster.step(id, { kind: "tick", count: 100 });
      assert.deepEqual(cluster.take({ kind: "preVote" }), []);
      cluster.beat();
    }
    assert.deepEqual([cluster.leader(), cluster.member(2).raft.term], [1, 1]);
  });

  test("[RAFT-QUORUM-4] repeatedly paused followers still replace a crashed leader", () => {
    const cluster = electedCluster(THREE, { electionTicks: 8 });
    cluster.member(1).crash(0);
    for (let stall = 0; stall < 8; stall++) {
      for (const id of [2, 3]) cluster.step(id, { kind: "tick", count: 100 });
      cluster.settle();
    }
    assert.ok(cluster.leader() !== undefined && cluster.leader() !== 1);
  });

  test("[RAFT-QUORUM-3] a follower rejects requests with NOT_LEADER and names the leader", () => {
    const cluster = electedCluster(THREE);
    for (const input of [
      { kind: "propose", data: new Uint8Array(0) },
      { kind: "read", id: 1 },
      { kind: "transfer", to: 3 },
      { kind: "change", change: { kind: "remove", member: 3 } },
    ] as const) {
      const refused = cluster.step(2, input);
      assert.ok(refused?.ok === false);
      assert.equal(refused.failure.code, "NOT_LEADER");
      assert.equal(refused.failure.details?.["leader"], 1);
    }
  });
});

describe("§9.6 Preventing disruptions", () => {
  test("[RAFT-PREVOTE-1] a partitioned member does not force a new term when it rejoins", () => {
    const run = (rules?: Rules): number => {
      const cluster = electedCluster(THREE, {
        electionTicks: 5,
        ...(rules === undefined ? {} : { rules }),
      });
      cluster.isolate(3);
      cluster.beat(60);
      cluster.heal();
      cluster.beat(20);
      assert.ok(cluster.leader() !== undefined);
      return cluster.member(1).raft.term;
    };
    assert.equal(run(), 1);
    assert.ok(
      run(rulesWithBug("campaigns without a pre-vote")) > 1,
      "the test must detect the injected bug",
    );
  });

  test("[RAFT-PREVOTE-2] a member that can reach every member except the leader cannot force a new term", () => {
    const run = (rules?: Rules): number => {
      const cluster = electedCluster([1, 2, 3, 4, 5], {
        electionTicks: 5,
        ...(rules === undefined ? {} : { rules }),
      });
      // Member 5 gets no messages from the leader but reaches all others, as in Cloudflare's outage
      // of 2 November 2020.
      cluster.cut(1, 5);
      cluster.beat(60);
      return Math.max(...[...cluster.members.values()].map(({ raft }) => raft.term));
    };
    assert.equal(run(), 1);
    assert.ok(
      run(rulesWithBug("grants votes while its leader is active")) > 1,
      "the test must detect the injected bug",
    );
  });

  test("[RAFT-PREVOTE-3] all members agree on a leader after a member with a higher term rejoins", () => {
    const cluster = new ManualCluster([]);
    const disk = (term: number): ReturnType<typeof emptyDisk> => ({
      ...emptyDisk(THREE),
      hardState: { term, vote: 0 },
    });
    cluster.start(1, disk(1));
    cluster.start(2, disk(1));
    cluster.start(3, disk(9));
    cluster.isolate(3);
    cluster.elect(1);
    cluster.heal();
    cluster.beat(60);
    assert.ok(cluster.leader() !== undefined);
    assert.deepEqual(
      [...cluster.members.values()].map(({ raft }) => raft.leader),
      [cluster.leader(), cluster.leader(), cluster.leader()],
    );
  });

  test("[RAFT-PREVOTE-4] broken connections to the leader trigger an election before the timeout", () => {
    let drawn = 0;
    const cluster = electedCluster(THREE, {
      electionTicks: 10,
      random: (bound) => drawn++ % bound,
    });
    cluster.member(1).crash(0);
    for (const id of [2, 3]) cluster.step(id, { kind: "connectionLost", member: 1 });
    cluster.beat(7);
    assert.ok(cluster.leader() !== undefined);
  });

  test("[RAFT-PREVOTE-6] followers that lose the leader at the same time campaign in turn and avoid a split vote", () => {
    for (const voters of [THREE, [1, 2, 3, 4, 5]]) {
      const cluster = electedCluster(voters, { electionTicks: 10 });
      cluster.member(1).crash(0);
      const rest = voters.filter((id) => id !== 1);
      // Each follower has two connections to the leader, and both report the loss.
      for (const id of [...rest, ...rest]) cluster.step(id, { kind: "connectionLost", member: 1 });
      // Tick all members in lockstep before delivering any messages.
      for (let at = 0; at < 7 && cluster.leader() === undefined; at++) {
        for (const id of rest) cluster.tick(id, 1);
        cluster.settle();
      }
      assert.deepEqual([cluster.leader(), cluster.member(2).raft.term], [2, 2]);
    }
  });

  test("[RAFT-PREVOTE-7] after a split vote, the next election succeeds within half an election timeout", () => {
    const cluster = electedCluster(THREE, { electionTicks: 10 });
    cluster.member(1).crash(0);
    for (const id of [2, 3]) cluster.step(id, { kind: "campaign" });
    // The two pre-vote requests cross, so both members become candidates.
    cluster.deliver({ kind: "preVote" });
    cluster.deliver({ kind: "preVoteReply" });
    assert.deepEqual(
      [2, 3].map((id) => cluster.member(id).raft.role),
      ["candidate", "candidate"],
    );
    cluster.settle();
    assert.equal(cluster.leader(), undefined);
    for (let at = 0; at < 5 && cluster.leader() === undefined; at++) {
      for (const id of [2, 3]) cluster.tick(id, 1);
      cluster.settle();
    }
    assert.ok(cluster.leader() !== undefined);
    assert.equal(cluster.member(2).raft.term, 3);
  });

  test("[RAFT-PREVOTE-7] a voter that is being removed campaigns last, so split votes do not repeat", () => {
    const cluster = electedCluster(THREE, { electionTicks: 10 });
    cluster.step(1, { kind: "change", change: { kind: "remove", member: 1 } });
    cluster.flushAll();
    cluster.deliver({ to: 2, kind: "append" });
    cluster.flushAll();
    cluster.take();
    cluster.member(1).crash(0);
    cluster.member(1).restart();
    for (const id of [1, 2]) cluster.step(id, { kind: "campaign" });
    for (let at = 0; at < 20 && cluster.leader() === undefined; at++) {
      for (const id of THREE) cluster.tick(id, 1);
      cluster.settle();
    }
    assert.equal(cluster.leader(), 2);
    assert.deepEqual(cluster.member(3).raft.config.voters, [2, 3]);
  });

  test("[RAFT-PREVOTE-8] two candidates with different configurations do not keep splitting the vote", () => {
    const random = prng(1);
    const cluster = electedCluster(THREE, { electionTicks: 10, random: (n) => random.below(n) });
    cluster.cut(1, 2);
    cluster.step(1, { kind: "propose", data: new Uint8Array(1) });
    cluster.settle();
    cluster.heal();
    // Member 2 lacks an entry and cannot win. Member 1 expects the members to campaign in the order
    // 2, 3, 1, and member 3 expects 1, 2, 3. Each puts itself third, so both campaign at the same
    // time.
    cluster.step(1, { kind: "change", change: { kind: "remove", member: 1 } });
    cluster.flushAll();
    cluster.take();
    cluster.member(1).crash(0);
    cluster.member(1).restart();
    for (const id of [2, 3]) cluster.step(id, { kind: "connectionLost", member: 1 });
    for (const id of [1, 3]) cluster.step(id, { kind: "campaign" });
    for (let at = 0; at < 100 && cluster.leader() === undefined; at++) {
      for (const id of THREE) cluster.tick(id, 1);
      cluster.settle();
    }
    assert.ok(cluster.leader() !== undefined);
    assert.ok(cluster.member(2).raft.term < 6, `term ${cluster.member(2).raft.term}`);
  });

  test("[RAFT-PREVOTE-5] one follower's broken connection does not depose a healthy leader", () => {
    const cluster = electedCluster(THREE, { electionTicks: 10 });
    cluster.step(2, { kind: "connectionLost", member: 1 });
    cluster.cut(1, 2);
    cluster.cut(2, 1);
    cluster.beat(8);
    assert.deepEqual([cluster.leader(), cluster.member(3).raft.term], [1, 1]);
  });
});
