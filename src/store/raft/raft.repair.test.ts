/** Tests how a member that lost part of its log votes, campaigns and is repaired. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  startAlone,
  diskOf as disk,
  entriesOf as entries,
  deliverTo,
  takeSent,
} from "../../../test/support/raft/lone-member.ts";
import { ManualCluster } from "../../../test/support/raft/manual-cluster.ts";
import type { MessageBody } from "./messages.ts";

const THREE = [1, 2, 3];
/** A log that ended at index 4 in term 2. Only its two entries from term 1 remain. */
const LOST = { ...disk(THREE, 3, 0, 1, 1), lost: { index: 4, term: 2 } };

for (const [lastIndex, lastTerm, granted] of [
  [4, 2, true],
  [9, 2, true],
  [3, 2, false],
  [9, 1, false],
  [3, 3, true],
] as const)
  test(`[RAFT-LOST-1] after losing entries up to index/term 4/2, a member ${granted ? "grants" : "refuses"} a vote to a candidate at ${lastIndex}/${lastTerm}`, () => {
    for (const kind of ["vote", "preVote"] as const) {
      const member = startAlone(LOST);
      deliverTo(member, 2, 4, { kind, lastIndex, lastTerm, transfer: false } as MessageBody);
      const [reply] = takeSent(member);
      assert.ok(reply !== undefined && "granted" in reply);
      assert.equal(reply.granted, granted);
    }
  });

test("[RAFT-LOST-1] a member with lost entries never campaigns, even for a leadership transfer", () => {
  const member = startAlone(LOST);
  member.step({ kind: "tick", count: 1_000 });
  member.step({ kind: "campaign" });
  deliverTo(member, 2, 3, { kind: "heartbeat", commit: 0, round: 0 });
  deliverTo(member, 2, 3, { kind: "timeoutNow" });
  assert.deepEqual(
    [member.raft.role, member.raft.term, member.raft.isRepairing],
    ["follower", 3, true],
  );
});

test("[RAFT-LOST-1] a member reports lost entries to the leader, and its repair ends when the resent entries are flushed", () => {
  const member = startAlone(LOST);
  deliverTo(member, 2, 3, { kind: "heartbeat", commit: 4, round: 1 });
  const refused = takeSent(member).find(({ kind }) => kind === "appendRefused");
  assert.deepEqual(refused, {
    ...{ from: 1, to: 2, term: 3, kind: "appendRefused" },
    ...{ prevIndex: 0, hintIndex: 2, hintTerm: 1 },
  });
  assert.equal(member.raft.log.commit, 0, "unverified entries must not be committed");
  const more = entries(1, 1, 2, 2).slice(2);
  deliverTo(member, 2, 3, { kind: "append", prevIndex: 2, prevTerm: 1, entries: more, commit: 3 });
  assert.ok(member.raft.isRepairing, "the entries are not durable yet");
  member.flushAll();
  assert.deepEqual([member.raft.isRepairing, member.raft.log.commit], [false, 3]);
});

test("[RAFT-LOST-1] the leader resends entries that a follower acknowledged and then lost", () => {
  const cluster = new ManualCluster(THREE);
  cluster.elect(1);
  for (let at = 0; at < 5; at++) cluster.step(1, { kind: "propose", data: new Uint8Array(1) });
  cluster.settle();
  cluster.tick(1, 2);
  cluster.settle();
  const { raft } = cluster.member(1);
  const { last, term } = { last: raft.log.last, term: raft.term };
  assert.equal(raft.progress.get(2)?.match, last);
  cluster.start(2, { ...disk(THREE, term, 1), lost: { index: last, term } });
  for (let beat = 0; beat < 6; beat++) {
    cluster.tick(1, 2);
    cluster.settle();
  }
  const { raft: mended } = cluster.member(2);
  assert.deepEqual(
    [mended.isRepairing, mended.log.last, mended.log.commit, raft.progress.get(2)?.match],
    [false, last, last, last],
  );
});
