/**
 * Tests the claims of "In Search of an Understandable Consensus Algorithm" (Ongaro and Ousterhout
 * 2014), by section.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  startAlone,
  diskOf as disk,
  entriesOf as entries,
  deliverTo,
  takeSent,
  termsOf,
} from "../../../test/support/raft/lone-member.ts";
import { ManualCluster } from "../../../test/support/raft/manual-cluster.ts";
import { rulesWithBug } from "../../../test/support/raft/injected-bugs.ts";
import { emptyDisk } from "../../../test/support/raft/sim-member.ts";
import type { Entry, MessageBody } from "./messages.ts";
import { RULES, type Rules } from "./rules.ts";

describe("§5.1 Raft basics", () => {
  const THREE = [1, 2, 3];
  const asLeader: MessageBody = { kind: "heartbeat", commit: 0, round: 0 };

  test("[RAFT-5.1-1] a member that sees a higher term adopts it and becomes a follower", () => {
    for (const role of ["follower", "candidate", "leader"]) {
      const cluster = new ManualCluster(THREE);
      if (role === "leader") cluster.elect(1);
      if (role === "candidate") {
        cluster.step(1, { kind: "campaign" });
        deliverTo(cluster.member(1), 2, 1, { kind: "preVoteReply", granted: true });
      }
      const member = cluster.member(1);
      assert.equal(member.raft.role, role);
      deliverTo(member, 2, 7, asLeader);
      assert.deepEqual(
        [member.raft.role, member.raft.term, member.raft.leader],
        ["follower", 7, 2],
      );
    }
  });

  test("[RAFT-5.1-2] a request from an earlier term is rejected and changes nothing", () => {
    const member = startAlone(disk(THREE, 5, 0, 1));
    deliverTo(member, 2, 4, { kind: "append", prevIndex: 0, prevTerm: 0, entries: [], commit: 1 });
    deliverTo(member, 2, 4, { kind: "vote", lastIndex: 9, lastTerm: 4, transfer: false });
    assert.deepEqual(
      takeSent(member).map(({ kind, term }) => [kind, term]),
      [
        ["outdated", 5],
        ["voteReply", 5],
      ],
    );
    assert.deepEqual([member.raft.term, member.raft.log.commit, member.raft.vote], [5, 0, 0]);
  });

  test("[RAFT-5.1-3] a member flushes its term and vote before it replies", () => {
    const member = startAlone(emptyDisk(THREE));
    deliverTo(member, 2, 3, { kind: "vote", lastIndex: 0, lastTerm: 0, transfer: false });
    assert.equal(member.out.length, 0);
    member.crash(0);
    member.restart();
    assert.deepEqual([member.raft.term, member.raft.vote], [0, 0]);
    deliverTo(member, 2, 3, { kind: "vote", lastIndex: 0, lastTerm: 0, transfer: false });
    member.flush();
    assert.equal(member.out[0]?.kind, "voteReply");
    member.crash(0);
    member.restart();
    assert.deepEqual([member.raft.term, member.raft.vote], [3, 2]);
  });
});

describe("§5.2 Leader election", () => {
  test("[RAFT-5.2-1] a follower without a leader campaigns exactly when its election timeout expires", () => {
    const cluster = new ManualCluster([1, 2, 3], { electionTicks: 10, random: () => 4 });
    cluster.tick(1, 13);
    assert.equal(cluster.wire.length, 0);
    cluster.tick(1, 1);
    assert.deepEqual(
      cluster.wire.map(({ kind, to, term }) => [kind, to, term]),
      [
        ["preVote", 2, 1],
        ["preVote", 3, 1],
      ],
    );
  });

  test("[RAFT-5.2-2] heartbeats prevent followers from starting an election", () => {
    const cluster = new ManualCluster([1, 2, 3], { electionTicks: 5 });
    cluster.elect(1);
    for (let at = 0; at < 40; at++) {
      for (const id of [1, 2, 3]) cluster.tick(id, 1);
      cluster.settle();
    }
    assert.deepEqual([cluster.leader(), cluster.member(1).raft.term], [1, 1]);
  });

  // A majority is 1 of 1, 2 of 3, 3 of 4 or 3 of 5, including the candidate's own vote.
  for (const [size, granted, role] of [
    [1, 0, "leader"],
    [3, 0, "candidate"],
    [3, 1, "leader"],
    [4, 1, "candidate"],
    [4, 2, "leader"],
    [5, 1, "candidate"],
    [5, 2, "leader"],
  ] as const) {
    test(`[RAFT-5.2-3] in a cluster of ${size}, a candidate with ${granted} votes from others ends up as ${role}`, () => {
      const voters = Array.from({ length: size }, (_, at) => at + 1);
      const cluster = new ManualCluster([]);
      const member = cluster.start(1, emptyDisk(voters));
      member.step({ kind: "campaign" });
      for (const id of voters.slice(1))
        deliverTo(member, id, 1, { kind: "preVoteReply", granted: true });
      member.flushAll();
      for (const id of voters.slice(1, granted + 1))
        deliverTo(member, id, 1, { kind: "voteReply", granted: true });
      assert.equal(member.raft.role, role);
    });
  }

  test("[RAFT-5.2-4] a candidate's own vote counts only once it is durable", () => {
    const member = startAlone(emptyDisk([1, 2]));
    member.step({ kind: "campaign" });
    deliverTo(member, 2, 1, { kind: "preVoteReply", granted: true });
    deliverTo(member, 2, 1, { kind: "voteReply", granted: true });
    assert.equal(member.raft.role, "candidate");
    member.flush();
    assert.equal(member.raft.role, "leader");
  });

  test("[RAFT-5.2-8] a sole voter becomes leader immediately, but waits for its first flush before it sends or commits", () => {
    const config = { voters: [1], learners: [2] };
    const disk = emptyDisk([1]);
    const member = startAlone({ ...disk, snapshot: { ...disk.snapshot, config } });
    member.step({ kind: "campaign" });
    assert.equal(member.raft.role, "leader");
    assert.deepEqual(member.pending?.hardState, { term: 1, vote: 1 });
    assert.deepEqual(
      member.pending.entries.map(({ kind }) => kind),
      ["noop"],
    );
    member.step({ kind: "read", id: 1 });
    assert.deepEqual([member.out, member.reads, member.raft.log.commit], [[], [], 0]);
    member.flush();
    assert.deepEqual([member.raft.log.commit, member.reads], [1, [{ id: 1, index: 1 }]]);
    assert.ok(member.out.length > 0, "the leader contacts the learner after the flush");
  });

  test("[RAFT-START-1] a member does not reapply entries that the host applied during recovery", () => {
    const disk = {
      ...emptyDisk([1, 2]),
      entries: entries(1, 1, 1),
      hardState: { term: 1, vote: 0 },
    };
    const member = startAlone({ ...disk, applied: 2 });
    const { log } = member.raft;
    assert.deepEqual([log.first, log.commit, log.last], [1, 2, 3]);
    deliverTo(member, 2, 1, { kind: "append", prevIndex: 3, prevTerm: 1, entries: [], commit: 3 });
    assert.equal(member.applied, 3);
  });

  test("[RAFT-5.2-5] a member votes only for the first candidate of a term, and repeats that vote on request", () => {
    const member = startAlone(emptyDisk([1, 2, 3]));
    const answers = [2, 3, 2].map((candidate) => {
      deliverTo(member, candidate, 1, { kind: "vote", lastIndex: 0, lastTerm: 0, transfer: false });
      return takeSent(member).map((reply) => reply.kind === "voteReply" && reply.granted);
    });
    assert.deepEqual(answers, [[true], [false], [true]]);
  });

  test("[RAFT-5.2-6] a candidate becomes a follower when the leader of its term contacts it", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    const member = cluster.member(1);
    cluster.step(1, { kind: "campaign" });
    deliverTo(member, 2, 1, { kind: "preVoteReply", granted: true });
    assert.equal(member.raft.role, "candidate");
    deliverTo(member, 3, 1, { kind: "append", prevIndex: 0, prevTerm: 0, entries: [], commit: 0 });
    assert.deepEqual([member.raft.role, member.raft.leader, member.raft.term], ["follower", 3, 1]);
  });

  test("[RAFT-5.2-7] each campaign draws a new election timeout from [n, 2n)", () => {
    const drawn: number[] = [];
    const cluster = new ManualCluster([1, 2, 3], {
      electionTicks: 10,
      random: (bound) => {
        drawn.push(bound);
        return drawn.length % bound;
      },
    });
    const before = drawn.length;
    cluster.step(1, { kind: "campaign" });
    assert.ok(drawn.length > before, "the campaign must draw a new timeout");
    assert.ok(drawn.every((bound) => bound === 10));
  });
});

describe("§5.3 Log replication", () => {
  test("[RAFT-5.3-1] an entry is committed when a majority has it on stable storage", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.propose(1, "x");
    cluster.flush(1);
    assert.equal(cluster.member(1).raft.log.commit, 1);
    cluster.deliver({ to: 2 });
    cluster.deliver({ from: 2 });
    assert.equal(cluster.member(1).raft.log.commit, 1, "member 2 has not flushed the entry");
    cluster.flush(2);
    cluster.deliver({ from: 2 });
    assert.equal(cluster.member(1).raft.log.commit, 2);
    assert.equal(cluster.member(1).state, "x;");
  });

  test("[RAFT-5.3-2] an entry commits once both followers flush it, even if the leader has not (dissertation §10.2.1)", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.propose(1, "x");
    for (const id of [2, 3]) {
      cluster.deliver({ to: id });
      cluster.flush(id);
      cluster.deliver({ from: id });
    }
    const { log } = cluster.member(1).raft;
    assert.deepEqual([log.written, log.commit], [1, 2]);
  });

  test("[RAFT-5.3-3] 64 proposals are batched into one write and one message per follower", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    cluster.elect(1);
    const { raft } = cluster.member(1);
    for (let at = 0; at < 64; at++) raft.step({ kind: "propose", data: new Uint8Array(1) });
    const { messages, write } = raft.ready();
    assert.deepEqual(
      messages.map((message) => message.kind === "append" && message.entries.length),
      [64, 64],
    );
    assert.equal(write?.entries.length, 64);
  });

  test("[RAFT-5.3-4] a follower that rejects an append tells the leader where their logs might match", () => {
    const member = startAlone(disk([1, 2, 3], 4, 0, 1, 1, 2, 2, 2));
    const append = (prevIndex: number, prevTerm: number): unknown => {
      deliverTo(member, 2, 5, { kind: "append", prevIndex, prevTerm, entries: [], commit: 0 });
      const [reply] = takeSent(member);
      return reply?.kind === "appendRefused" ? [reply.hintIndex, reply.hintTerm] : reply?.kind;
    };
    assert.deepEqual(append(9, 4), [5, 2], "the log is too short");
    assert.deepEqual(append(4, 1), [2, 1], "the hint skips all of term 2");
    assert.deepEqual(append(4, 3), [4, 2]);
    assert.equal(append(4, 2), "appendReply");
  });

  // The entry terms of the leader's log in figure 7 of the paper. The leader is in term 8.
  const LEADER = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  for (const [name, ...log] of [
    ["a", 1, 1, 1, 4, 4, 5, 5, 6, 6],
    ["b", 1, 1, 1, 4],
    ["c", 1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    ["d", 1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    ["e", 1, 1, 1, 4, 4, 4, 4],
    ["f", 1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
  ] as readonly (readonly [string, ...number[]])[]) {
    test(`[RAFT-5.3-5] the follower's log in figure 7 (${name}) converges to the leader's log`, () => {
      const cluster = new ManualCluster([]);
      const voters = [1, 2, 3];
      cluster.start(1, disk(voters, 7, 0, ...LEADER));
      cluster.start(2, disk(voters, 7, 0, ...log));
      cluster.start(3, disk(voters, 7, 0));
      cluster.elect(1);
      assert.equal(cluster.leader(), 1);
      assert.deepEqual(termsOf(cluster.member(2)), [...LEADER, 8]);
      assert.equal(cluster.member(2).state, cluster.member(1).state);
    });
  }

  test("[RAFT-5.3-6] finding where two logs match takes one round trip per term, not per entry", () => {
    const cluster = new ManualCluster([]);
    const voters = [1, 2, 3];
    const long = Array.from({ length: 300 }, () => 1);
    cluster.start(1, disk(voters, 3, 0, ...long, ...long.map(() => 3)));
    cluster.start(2, disk(voters, 3, 0, ...long, ...long.map(() => 2)));
    cluster.start(3, disk(voters, 3, 0));
    let refused = 0;
    cluster.step(1, { kind: "campaign" });
    for (let round = 0; round < 50; round++) {
      cluster.flushAll();
      refused += cluster
        .deliver()
        .filter(({ kind, from }) => kind === "appendRefused" && from === 2).length;
    }
    assert.equal(refused, 1);
    assert.deepEqual(termsOf(cluster.member(2)), termsOf(cluster.member(1)));
  });

  test("[RAFT-5.3-7] a delayed or duplicate append does not truncate the log", () => {
    const member = startAlone(disk([1, 2, 3], 1, 0));
    const [one, two] = entries(1, 1) as readonly [Entry, Entry];
    const append = (list: readonly Entry[]): void =>
      deliverTo(member, 2, 1, {
        kind: "append",
        prevIndex: 0,
        prevTerm: 0,
        entries: list,
        commit: 0,
      });
    append([one, two]);
    append([one]);
    append([]);
    assert.deepEqual(termsOf(member), [1, 1]);
  });

  test("[RAFT-5.3-8] a follower commits only entries that are known to match the leader's log", () => {
    // The follower's entries 2 and 3 came from an old leader. The append verifies only entry 1.
    const commits = (rules: Rules): number => {
      const from = disk([1, 2, 3], 2, 0, 1, 2, 2);
      const member = new ManualCluster([], { rules }).start(1, from);
      deliverTo(member, 2, 3, {
        kind: "append",
        prevIndex: 1,
        prevTerm: 1,
        entries: [],
        commit: 3,
      });
      return member.raft.log.commit;
    };
    assert.equal(commits(RULES), 1);
    const buggy = rulesWithBug("commits unverified entries");
    assert.equal(commits(buggy), 3, "the test must detect the injected bug");
  });

  test("[RAFT-5.3-9] finishing the write of a replaced entry does not mark its replacement as durable", () => {
    const member = startAlone(emptyDisk([1, 2, 3]));
    const [old] = entries(1) as readonly [Entry];
    const [, ...replaced] = entries(1, 2, 2);
    deliverTo(member, 2, 1, {
      kind: "append",
      prevIndex: 0,
      prevTerm: 0,
      entries: [old, { ...old, index: 2 }],
      commit: 0,
    });
    deliverTo(member, 3, 2, {
      kind: "append",
      prevIndex: 1,
      prevTerm: 1,
      entries: replaced,
      commit: 0,
    });
    assert.equal(member.raft.log.last, 3);
    member.flush();
    assert.equal(member.raft.log.written, 1, "the disk still holds the truncated entry 2");
    member.flush();
    assert.equal(member.raft.log.written, 3);
    assert.deepEqual(
      member.disk.entries.map(({ term }) => term),
      [1, 2, 2],
    );
  });
});

test("[RAFT-5.3-10] a restarted follower learns the commit index even without new entries", () => {
  const cluster = new ManualCluster([1, 2, 3]);
  cluster.elect(1);
  cluster.propose(1, "x");
  cluster.settle();
  cluster.member(2).crash(0);
  cluster.member(2).restart();
  assert.equal(cluster.member(2).state, "");
  cluster.tick(1, 1);
  cluster.settle();
  assert.equal(cluster.member(2).state, "x;");
});

describe("§5.4 Safety", () => {
  for (const [own, lastIndex, lastTerm, granted] of [
    [[1], 1, 1, true],
    [[1], 2, 1, true],
    [[1, 1], 1, 1, false],
    [[1], 1, 2, true],
    [[1, 1, 1], 1, 2, true],
    [[2], 9, 1, false],
  ] as const) {
    test(`[RAFT-5.4.1-1] a member with entry terms [${own.join(", ")}] ${granted ? "grants" : "refuses"} a vote to a candidate at index ${lastIndex}, term ${lastTerm}`, () => {
      for (const kind of ["vote", "preVote"] as const) {
        const member = startAlone(disk([1, 2], 2, 0, ...own));
        deliverTo(member, 2, 3, { kind, lastIndex, lastTerm, transfer: false } as MessageBody);
        const [reply] = takeSent(member);
        assert.ok(reply !== undefined && "granted" in reply);
        assert.equal(reply.granted, granted);
      }
    });
  }

  test("[RAFT-5.4.2-1] an entry from an earlier term commits only together with an entry from the current term", () => {
    const cluster = new ManualCluster([], { appendBytesMax: 1 });
    for (const id of [1, 2, 3])
      cluster.start(id, disk([1, 2, 3], 2, 0, ...(id === 1 ? [1, 2] : [1])));
    const isThere = (id: number): boolean => cluster.member(id).raft.log.last < 2;
    cluster.step(1, { kind: "campaign" });
    for (let round = 0; round < 20; round++) {
      cluster.flushAll();
      // Deliver entry 2, but drop entry 3, which is the first entry of the new term.
      cluster.wire = cluster.wire.filter(
        (message) => message.kind !== "append" || message.prevIndex !== 2 || isThere(message.to),
      );
      cluster.deliver();
      if (round % 4 === 3) cluster.tick(1, 1);
    }
    const { raft } = cluster.member(1);
    assert.deepEqual(
      [raft.role, raft.log.last, raft.progress.get(2)?.match, raft.log.commit],
      ["leader", 3, 2, 0],
    );
    cluster.tick(1, 1);
    cluster.settle();
    assert.equal(raft.log.commit, 3);
  });
});
