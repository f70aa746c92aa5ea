/** Tests the replica with rare message orderings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../src/base/codec.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import { encodeEntry } from "../../../src/store/keyspace/entry-codec.ts";
import { entryBytes, type Message, type MessageBody } from "../../../src/store/raft/messages.ts";
import type { ReplicaInput, ReplicaOutput } from "../../../src/store/replica/inputs.ts";
import { Host, completeWrite } from "./host.ts";

const THREE = { voters: [1, 2, 3], learners: [] };
const PUT = { kind: "put", key: utf8("k"), value: utf8("v") } as const;

/** Delivers messages until none is in flight. Drops those for which `arrives` returns false. */
function deliver(hosts: ReadonlyMap<number, Host>, arrives: (message: Message) => boolean): void {
  for (;;) {
    const wire = [...hosts.values()].flatMap((host) => host.sent.splice(0));
    if (wire.length === 0) return;
    for (const message of wire.filter(arrives))
      hosts.get(message.to)?.step({ kind: "message", message });
  }
}

test("[REP-1] [REP-3] if the new leader's first message overwrites a write, the old leader does not acknowledge that write", () => {
  const hosts = new Map(THREE.voters.map((id) => [id, new Host({ id, config: THREE })]));
  const [one, two, three] = [...hosts.values()] as [Host, Host, Host];
  one.step({ kind: "start" });
  deliver(hosts, () => true);
  assert.ok(one.replica.leading);

  // Partition the leader. It then appends an entry that no follower receives.
  for (const [at, host] of [two, three].entries()) {
    host.step({ kind: "connectionLost", member: 1 });
    one.step({ kind: "connectionLost", member: at + 2 });
  }
  const isCut = ({ from, to }: Message): boolean => from !== 1 && to !== 1;
  one.step({ kind: "request", id: 7, request: PUT, caller: undefined });
  one.step({ kind: "seal" });
  deliver(hosts, isCut);
  assert.equal(one.replies.get(7), undefined);

  // The other members elect member 2 and commit its first entry.
  two.step({ kind: "tick", count: 1 });
  deliver(hosts, isCut);
  assert.ok(two.replica.leading);
  assert.equal(one.raft.role, "leader", "the old leader has not yet seen the new term");

  // A lost connection makes member 2 resend its append. That is the first message to reach the old
  // leader.
  two.step({ kind: "connectionLost", member: 1 });
  deliver(hosts, ({ from, to, kind }) => from === 2 && to === 1 && kind === "append");
  assert.equal(one.raft.role, "follower");
  assert.equal(one.replica.base.get(utf8("k")), undefined, "the entry must have been overwritten");
  const reply = one.replies.get(7);
  assert.ok(reply?.ok === false, "the overwritten write must fail");
  assert.deepEqual([reply.failure.code, reply.failure.outcome], ["LEADER_CHANGED", "indefinite"]);
});

test("[REP-11] the leader's in-memory log stays bounded after it sends a snapshot to a learner", () => {
  const tailBytes = 32 << 10;
  let made = 0;
  // If the requested snapshot does not exist, take a new snapshot at once.
  const onOutput = (output: ReplicaOutput): readonly ReplicaInput[] => {
    if (output.kind !== "chunkRead") return completeWrite(output);
    const { index, offset, to } = output;
    const isThere = index === made;
    const data = isThere ? new Uint8Array(1) : undefined;
    const chunk = { kind: "chunkRead", to, index, offset, data, last: isThere } as const;
    if (isThere) return [chunk];
    made = host.replica.base.appliedIndex;
    return [{ kind: "snapshotTaken", index: made }, chunk];
  };
  const config = { voters: [1], learners: [2] };
  const host: Host = new Host({ id: 1, config, tailBytes, onOutput });
  const { raft } = host;
  const put = (): void => {
    const request = { ...PUT, value: utf8("v".repeat(1_000)) };
    host.step({ kind: "request", id: 1, request, caller: undefined });
    host.step({ kind: "seal" });
  };
  const logBytes = (): number =>
    raft.log
      .slice(raft.log.first, raft.log.last, Infinity)
      .reduce((sum, entry) => sum + entryBytes(entry), 0);
  host.step({ kind: "start" });
  for (let at = 0; at < 200; at++) put();
  assert.ok(logBytes() <= tailBytes * 1.25 + 2_000, `${logBytes()} bytes before`);

  // The learner starts empty, so it receives a snapshot and then the log.
  host.receive(2, { kind: "heartbeatReply", round: 0, flushTicks: 0 });
  assert.ok(
    made > 0 && host.sent.some(({ kind }) => kind === "chunk"),
    "the leader must send a snapshot",
  );
  host.receive(2, { kind: "appendReply", index: made });
  assert.equal(host.replica.isSendingSnapshot, false);
  for (let at = 0; at < 2_000; at++) {
    put();
    host.receive(2, { kind: "appendReply", index: raft.log.last });
  }
  assert.ok(
    logBytes() <= tailBytes * 2,
    `${logBytes()} bytes of the log are in memory, not ${tailBytes}`,
  );
});

test("[REP-10] when the read queue is full, the retry of an uncommitted command fails with an indefinite error", () => {
  const config = { voters: [1, 2], learners: [] };
  const host = new Host({ id: 1, config, readsMax: 4 });
  const { raft, replies } = host;
  host.step({ kind: "start" });
  host.receive(2, { kind: "preVoteReply", granted: true }, 1);
  host.receive(2, { kind: "voteReply", granted: true });
  host.receive(2, { kind: "appendReply", index: raft.log.last });
  assert.ok(host.replica.leading);
  host.step({ kind: "request", id: 1, request: { kind: "callerOpen", id: 7n }, caller: undefined });
  host.step({ kind: "seal" });
  host.receive(2, { kind: "appendReply", index: raft.log.last });
  assert.equal(replies.get(1)?.ok, true);

  // From here on, member 2 does not reply, but it may still receive every entry.
  const caller = { id: 7n, sequence: 1, firstUnacked: 1 };
  host.step({ kind: "request", id: 2, request: PUT, caller });
  host.step({ kind: "seal" });
  for (let id = 10; id < 14; id++)
    host.step({ kind: "request", id, request: { kind: "range", key: PUT.key }, caller: undefined });
  host.step({ kind: "request", id: 3, request: PUT, caller });
  const reply = replies.get(3);
  assert.ok(reply?.ok === false);
  assert.deepEqual([reply.failure.code, reply.failure.outcome], ["OVERLOADED", "indefinite"]);
});

test("[RAFT-7-1] a redundant second snapshot does not make a follower discard the snapshot that it is about to install", () => {
  let ticket = 0;
  const onOutput = (output: ReplicaOutput): readonly ReplicaInput[] => {
    if (output.kind === "write") ({ ticket } = output);
    return [];
  };
  const host = new Host({ id: 2, config: THREE, onOutput });
  const chunk = (index: number, term: number, source: number): MessageBody => {
    const snapshot = { index, term, source, config: THREE };
    return { kind: "chunk", snapshot, offset: 0, data: new Uint8Array(1), last: true };
  };
  const finishTransfer = (index: number, term: number): void => {
    const base = baseAt(index, term);
    host.step({ kind: "chunkWritten", index, next: 1, valid: true, base });
  };
  host.receive(1, chunk(10, 1, 1), 1);
  const first = ticket;
  assert.ok(first > 0, "the write of term and vote must be pending");
  finishTransfer(10, 1);
  assert.ok(host.raft.log.awaitsInstall);
  host.receive(3, chunk(20, 2, 3), 2);
  const writer = new ByteWriter(64);
  encodeEntry(writer, { time: 1, transactions: [] });
  const data = writer.take();
  const entries = Array.from({ length: 10 }, (_, at) => {
    return { index: 11 + at, term: 2, kind: "data", data } as const;
  });
  host.receive(1, { kind: "append", prevIndex: 10, prevTerm: 1, entries, commit: 20 }, 3);
  finishTransfer(20, 2);
  host.step({ kind: "written", ticket: first });
  assert.equal(host.replica.base.appliedIndex, 20);
});

/** Returns the state contained in a snapshot at `index`. */
function baseAt(index: number, term: number): Base {
  const base = new Base();
  base.members.configure(THREE);
  for (let at = 1; at <= index; at++)
    base.apply({ index: at, term: at === index ? term : 1, time: 1, transactions: [] }, 0);
  return base;
}
