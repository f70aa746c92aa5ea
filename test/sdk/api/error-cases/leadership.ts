/**
 * Error cases for a member that loses leadership. The cases drive one replica and fake the messages
 * of its peers.
 */
import assert from "node:assert/strict";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { ErrorCode } from "../../../../src/base/errors.ts";
import { procedureSet } from "../../../../src/contract/procedure.ts";
import type { Reply, Request } from "../../../../src/contract/requests.ts";
import { Base } from "../../../../src/store/keyspace/base.ts";
import { KeyspaceTime } from "../../../../src/store/keyspace/keyspace-time.ts";
import type { MessageBody } from "../../../../src/store/raft/messages.ts";
import { startRaft } from "../../../../src/store/raft/raft.ts";
import type { ReplicaInput } from "../../../../src/store/replica/inputs.ts";
import { Replica } from "../../../../src/store/replica/replica.ts";
import { captureReplyError, type ErrorCase } from "./fixture.ts";

const NOW = { monotonicMs: 0, wallMs: 1_700_000_000_000 };
const put: Request = { kind: "put", key: utf8("a"), value: utf8("1") };
const REQUEST: ReplicaInput = { kind: "request", id: 1, request: put, caller: undefined };

function peerMessage(body: MessageBody, term = 1): ReplicaInput {
  return { kind: "message", message: { from: 2, to: 1, term, ...body } as never };
}
const DEPOSE = peerMessage({ kind: "heartbeat", commit: 0, round: 0 }, 7);
const BECOME_LEADER: readonly ReplicaInput[] = [
  { kind: "start" },
  peerMessage({ kind: "preVoteReply", granted: true }),
  { kind: "written", ticket: 1 },
  peerMessage({ kind: "voteReply", granted: true }),
  { kind: "written", ticket: 2 },
  peerMessage({ kind: "appendReply", index: 1 }),
  { kind: "apply" },
];

/** Makes a replica the leader and feeds it `steps`. Returns its reply to the request in `steps`. */
function replyAfter(...steps: readonly ReplicaInput[]): Reply {
  const base = new Base();
  const config = { voters: [1, 2, 3], learners: [] };
  base.members.configure(config);
  const replica = new Replica({
    base,
    raft: startRaft(
      { id: 1, random: () => 0 },
      {
        hardState: { term: 0, vote: 0 },
        snapshot: { index: 0, term: 0, source: 1, config },
        entries: [],
      },
    ),
    head: {
      procedures: procedureSet([]),
      quotaBytes: 1 << 20,
      minLeaseTtlMs: 1_000,
      leaseId: () => 1n,
    },
    time: KeyspaceTime.resume(0, NOW.monotonicMs, NOW.wallMs),
    retention: {
      historyMs: Infinity,
      historyBytes: Infinity,
      historyRevisions: Infinity,
      callerIdleMs: Infinity,
    },
    logged: true,
    tailBytes: 0,
  });
  let reply: Reply | undefined;
  for (const step of BECOME_LEADER) replica.step(step, NOW);
  assert.ok(replica.leading);
  for (const step of steps)
    for (const output of replica.step(step, NOW)) if (output.kind === "reply") reply = output.reply;
  return reply ?? assert.fail("the replica did not reply");
}

export const leadershipErrors = {
  NOT_LEADER: [
    {
      title: "a former leader receives a request",
      outcome: "definite",
      object: /./,
      remedy: /./,
      exit: 3,
      trigger: () => Promise.resolve(captureReplyError(replyAfter(DEPOSE, REQUEST))),
    },
  ],
  LEADER_CHANGED: [
    {
      title: "the leader is deposed before it commits a write",
      outcome: "indefinite",
      object: /./,
      remedy: /./,
      exit: 4,
      trigger: () =>
        Promise.resolve(captureReplyError(replyAfter(REQUEST, { kind: "seal" }, DEPOSE))),
    },
  ],
} satisfies Partial<Record<ErrorCode, readonly ErrorCase[]>>;
