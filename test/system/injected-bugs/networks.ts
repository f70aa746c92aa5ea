/** Injected bugs in the messages between members, implemented as `Peers` wrappers. */
import type { PeerHandler, Peers } from "../../../src/store/driver/peers.ts";
import type { Configuration, Message } from "../../../src/store/raft/messages.ts";

/** Returns the message to send instead, or `undefined` to drop the message. */
type MessageMapper = (message: Message) => Message | undefined;

function mapMessages(peers: Peers, map: MessageMapper): Peers {
  return {
    ...peers,
    send: (messages) => peers.send(messages.flatMap((message) => map(message) ?? [])),
  };
}

/** Never tells a stale leader that there is a newer term. */
export function dropsOutdated(peers: Peers): Peers {
  return mapMessages(peers, (message) => (message.kind === "outdated" ? undefined : message));
}

/** Puts the wrong index into each append rejection, so that the leader ignores it as stale. */
export function rejectsWrongIndex(peers: Peers): Peers {
  return mapMessages(peers, (message) =>
    message.kind === "appendRefused" ? { ...message, prevIndex: message.prevIndex + 1 } : message,
  );
}

/** Marks every snapshot chunk as the last chunk. */
export function endsSnapshotsEarly(peers: Peers): Peers {
  return mapMessages(peers, (message) =>
    message.kind === "chunk" ? { ...message, last: true } : message,
  );
}

/**
 * Sends each snapshot with the cluster's initial membership instead of the membership in the
 * snapshot.
 */
export function sendsFirstConfiguration(peers: Peers): Peers {
  let first: Configuration | undefined;
  const changed = mapMessages(peers, (message) => {
    if (message.kind !== "chunk") return message;
    return {
      ...message,
      snapshot: { ...message.snapshot, config: first ?? message.snapshot.config },
    };
  });
  return {
    ...changed,
    members: (members, remembered) => {
      const ids = (learner: boolean): readonly number[] =>
        members.filter((each) => each.learner === learner).map(({ id }) => id);
      if (members.length > 0) first ??= { voters: ids(false), learners: ids(true) };
      peers.members(members, remembered);
    },
  };
}

/**
 * Prevents the network layer from detecting a replaced disk, by hiding the ids of the members' data
 * directories.
 */
export function hidesIdentities(peers: Peers): Peers {
  return {
    ...peers,
    members: (members, remembered) =>
      peers.members(
        members.map((each) => ({ ...each, identity: "" })),
        remembered,
      ),
  };
}

/**
 * Makes a follower acknowledge entries that it may not have stored. This happens when an append
 * message contains both committed and new entries.
 */
export function acknowledgesLate(peers: Peers): Peers {
  let commit = 0;
  const received = (handler: PeerHandler, message: Message): void => {
    handler.received(message);
    if (message.kind === "append") {
      const { prevIndex, entries, from, to, term } = message;
      const index = prevIndex + entries.length;
      if (prevIndex < commit && index > commit)
        peers.send([{ kind: "appendReply", from: to, to: from, term, index }]);
    }
    if (message.kind === "append" || message.kind === "heartbeat")
      commit = Math.max(commit, message.commit);
    if (message.kind === "chunk") commit = Math.max(commit, message.snapshot.index);
  };
  return {
    ...peers,
    attach: (handler) =>
      peers.attach({
        received: (message) => received(handler, message),
        lost: (member) => handler.lost(member),
        identified: (member, shown) => handler.identified(member, shown),
      }),
  };
}
