/** Tests chunked snapshot transfer (Raft §7). */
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
import { emptyDisk } from "../../../test/support/raft/sim-member.ts";
import type { Message, MessageBody } from "./messages.ts";
import { startRaft } from "./raft.ts";

describe("§7 Log compaction", () => {
  test("[RAFT-7-1] a follower that needs compacted entries receives the snapshot, then the rest of the log", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.isolate(3);
    for (const value of ["alpha", "beta", "gamma"]) {
      cluster.propose(1, value);
      cluster.settle();
    }
    cluster.member(1).snapshot(0);
    cluster.propose(1, "delta");
    cluster.settle();
    cluster.heal();
    cluster.tick(1, 1);
    cluster.settle();
    cluster.tick(1, 1);
    cluster.settle();
    const third = cluster.member(3);
    assert.deepEqual([third.state, third.raft.log.first], ["alpha;beta;gamma;delta;", 5]);
    assert.deepEqual(third.disk.snapshot.config.voters, [1, 2, 3]);
  });

  test("[RAFT-7-2] a follower acknowledges but discards a snapshot that is behind its commit index", () => {
    const member = startAlone(disk([1, 2], 1, 0, 1, 1));
    deliverTo(member, 2, 1, { kind: "append", prevIndex: 2, prevTerm: 1, entries: [], commit: 2 });
    takeSent(member);
    const snapshot = { ...emptyDisk([1, 2]).snapshot, index: 1, term: 1, source: 2 };
    deliverTo(member, 2, 1, {
      kind: "chunk",
      snapshot,
      offset: 0,
      data: new Uint8Array(0),
      last: true,
    });
    assert.deepEqual(
      takeSent(member).map((reply) => reply.kind === "appendReply" && reply.index),
      [2],
    );
    assert.deepEqual(termsOf(member), [1, 1]);
  });

  test("[RAFT-7-3] a follower keeps its log if the log contains the snapshot's last entry", () => {
    const member = startAlone(disk([1, 2], 1, 0, 1, 1, 1));
    const snapshot = { ...emptyDisk([1, 2]).snapshot, index: 2, term: 1, source: 2 };
    deliverTo(member, 2, 1, {
      kind: "chunk",
      snapshot,
      offset: 0,
      data: new Uint8Array(0),
      last: true,
    });
    assert.deepEqual([termsOf(member), member.raft.log.commit], [[1, 1, 1], 2]);
  });

  test("[RAFT-7-4] a follower replies to an out-of-order chunk with the offset it expects", () => {
    const member = startAlone(emptyDisk([1, 2]));
    const snapshot = { ...emptyDisk([1, 2]).snapshot, index: 9, term: 1, source: 2 };
    const data = new Uint8Array(4);
    const next = [0, 8, 0, 4].map((offset) => {
      deliverTo(member, 2, 1, { kind: "chunk", snapshot, offset, data, last: false });
      return takeSent(member).map((reply) =>
        reply.kind === "chunkReply" ? reply.next : reply.kind,
      );
    });
    assert.deepEqual(next, [[4], [4], [4], [8]]);
    assert.ok(member.raft.awaitsSnapshot);
  });

  test("[RAFT-7-6] a snapshot that completes late does not replace entries from a newer leader", () => {
    const raft = startRaft({ id: 1, random: () => 0 }, emptyDisk([1, 2, 3]));
    const give = (from: number, term: number, body: MessageBody): void => {
      raft.step({ kind: "message", message: { from, to: 1, term, ...body } as Message });
    };
    const write = (): void => {
      for (let { write } = raft.ready(); write !== undefined; { write } = raft.ready())
        raft.step({ kind: "written", ticket: write.ticket });
    };
    const snapshot = { ...emptyDisk([1, 2, 3]).snapshot, index: 2, term: 1, source: 2 };
    give(2, 1, { kind: "chunk", snapshot, offset: 0, data: new Uint8Array(4), last: true });
    const first = raft.ready();
    assert.equal(first.chunkWrites[0]?.last, true);
    raft.step({ kind: "written", ticket: first.write?.ticket ?? 0 });
    // While the host writes the last chunk, the leader of term 2 sends entries and the follower
    // acknowledges them.
    const list = entries(1, 1, 2, 2);
    give(3, 2, { kind: "append", prevIndex: 0, prevTerm: 0, entries: list, commit: 0 });
    write();
    assert.equal(raft.log.written, 4);
    raft.step({ kind: "chunkWritten", index: 2, next: 4, valid: true });
    write();
    assert.deepEqual([raft.log.last, raft.log.written, raft.log.commit], [4, 4, 2]);
  });

  test("[RAFT-7-5] a snapshot stores the configuration that was in force at its index, not the newest one", () => {
    const cluster = new ManualCluster([1, 2, 3]);
    cluster.elect(1);
    const first = cluster.member(1);
    cluster.step(1, { kind: "change", change: { kind: "addLearner", member: 4 } });
    first.snapshot(0);
    cluster.settle();
    assert.deepEqual(first.disk.snapshot.config.learners, []);
    assert.deepEqual(first.raft.config.learners, [4]);
    first.snapshot(0);
    assert.deepEqual(first.disk.snapshot.config.learners, [4]);
  });
});
