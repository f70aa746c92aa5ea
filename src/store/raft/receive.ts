/** Handles an incoming message by checking its term and then dispatching on its kind. */
import { unreachable } from "../../base/assert.ts";
import type { Core } from "./core.ts";
import {
  onLeaderContact,
  shouldIgnoreVote,
  onPreVote,
  onPreVoteReply,
  onVote,
  onVoteReply,
} from "./election.ts";
import { NOBODY, type Message } from "./messages.ts";
import { onRoundReply } from "./reads.ts";
import {
  onAppend,
  onAppendRefused,
  onAppendReply,
  onHeartbeat,
  onHeartbeatReply,
} from "./replication.ts";
import { onChunk, onChunkReply } from "./snapshot.ts";
import { onTimeoutNow, yieldToFasterDisk } from "./transfer.ts";

export function receive(core: Core, message: Message): void {
  if (message.to !== core.id || message.from === core.id) return;
  if (message.term < core.term) {
    rejectStale(core, message);
    return;
  }
  if (message.term > core.term) {
    if ((message.kind === "vote" || message.kind === "preVote") && shouldIgnoreVote(core, message))
      return;
    const isPreVote =
      message.kind === "preVote" || (message.kind === "preVoteReply" && message.granted);
    if (!isPreVote) core.becomeFollower(message.term, NOBODY);
  }
  dispatch(core, message);
}

/**
 * Rejects a request from an earlier term. The reply carries the current term, which makes a stale
 * leader step down.
 */
function rejectStale(core: Core, message: Message): void {
  switch (message.kind) {
    case "append":
    case "heartbeat":
    case "chunk":
      core.send(message.from, { kind: "outdated" });
      return;
    case "preVote":
      core.send(message.from, { kind: "preVoteReply", granted: false });
      return;
    case "vote":
      core.send(message.from, { kind: "voteReply", granted: false });
      return;
    default:
      return;
  }
}

function dispatch(core: Core, message: Message): void {
  switch (message.kind) {
    case "preVote":
      onPreVote(core, message);
      return;
    case "preVoteReply":
      onPreVoteReply(core, message);
      return;
    case "vote":
      onVote(core, message);
      return;
    case "voteReply":
      onVoteReply(core, message);
      return;
    case "append":
      onLeaderContact(core, message.from);
      onAppend(core, message);
      return;
    case "heartbeat":
      onLeaderContact(core, message.from);
      onHeartbeat(core, message);
      return;
    case "chunk":
      onLeaderContact(core, message.from);
      onChunk(core, message);
      return;
    case "timeoutNow":
      if (core.role === "follower" && message.from === core.leader) onTimeoutNow(core);
      return;
    case "appendReply":
    case "appendRefused":
    case "heartbeatReply":
    case "chunkReply":
      if (core.role === "leader") onReply(core, message);
      return;
    case "outdated":
      return;
    default:
      unreachable(message);
  }
}

type Reply = Extract<
  Message,
  { readonly kind: "appendReply" | "appendRefused" | "heartbeatReply" | "chunkReply" }
>;

function onReply(core: Core, reply: Reply): void {
  switch (reply.kind) {
    case "appendReply":
      onAppendReply(core, reply);
      return;
    case "appendRefused":
      onAppendRefused(core, reply);
      return;
    case "heartbeatReply":
      onHeartbeatReply(core, reply);
      onRoundReply(core, reply);
      yieldToFasterDisk(core, reply);
      return;
    case "chunkReply":
      onChunkReply(core, reply);
      return;
    default:
      unreachable(reply);
  }
}
