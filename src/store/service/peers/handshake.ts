/**
 * Pure checks that decide whether to accept a peer's hello, or its reply to a hello. Peers are
 * assumed to be honest. TLS controls who can connect.
 *
 * Invariants:
 * - I1 A known member with a different data directory is rejected. It might have forgotten its vote
 *   or lost entries that it acknowledged. Accepting it could allow conflicting majorities.
 * - I2 A peer is rejected if it belongs to another cluster, was removed, dialled the wrong member,
 *   or cannot read the cluster's data format.
 * - I3 An unknown peer is accepted, because a member that was offline may have to catch up from
 *   members that joined in the meantime.
 */
import type { PeerAddress } from "../../driver/peers.ts";
import type { MemberId } from "../../raft/messages.ts";
import { PEER_VERSION, type Lane, type PeerHello, type Refusal } from "./peer-handshake.ts";

/** The details that a member presents to its peers. */
export interface Self {
  /** The cluster id, in decimal. */
  readonly cluster: string;
  readonly id: MemberId;
  /** The identity of the member's data directory, in decimal. */
  readonly identity: string;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
}

/** A member's records about its peers. */
export interface KnownPeers {
  /** Returns the member's recorded directory identity, or an empty string if it is unknown. */
  identityOf(member: MemberId): string;
  wasRemoved(member: MemberId): boolean;
}

/** Builds the hello to send to the member `to`. */
export function helloOf(
  self: Self,
  to: Pick<PeerAddress, "id" | "identity">,
  lane: Lane,
): PeerHello {
  const { id: from, ...shown } = self;
  const toIdentity = to.identity;
  const versions = { oldest: PEER_VERSION, newest: PEER_VERSION };
  return { kind: "hello", ...versions, ...shown, from, to: to.id, toIdentity, lane };
}

/** Returns the negotiated protocol version, or the reason to reject `hello`. */
export function checkHello(
  hello: PeerHello,
  self: Self,
  known: KnownPeers,
): { readonly version: number } | Refusal {
  if (PEER_VERSION < hello.oldest || PEER_VERSION > hello.newest) {
    const theirs = `${hello.oldest} to ${hello.newest}`;
    return refused(
      "version",
      `the connecting member supports versions ${theirs}, but member ${self.id} needs ${PEER_VERSION}: run the same release on all members`,
    );
  }
  if (hello.cluster !== self.cluster)
    return refused(
      "cluster",
      `the connecting member belongs to cluster ${hello.cluster}, not ${self.cluster}`,
    );
  if (hello.to !== self.id)
    return refused(
      "member",
      `the connection was meant for member ${hello.to}, but reached member ${self.id}`,
    );
  if (hello.from === self.id) return refused("member", `both sides claim to be member ${self.id}`);
  // The fault is on this side. The reason "identity" would make the healthy dialler exit.
  if (hello.toIdentity !== "" && hello.toIdentity !== self.identity)
    return refused("member", directoryReplaced(self.id));
  if (known.wasRemoved(hello.from))
    return refused("removed", `member ${hello.from} was removed from the cluster`);
  const identity = known.identityOf(hello.from);
  if (hello.identity === "" || (identity !== "" && identity !== hello.identity))
    return refused("identity", directoryReplaced(hello.from));
  return { version: PEER_VERSION };
}

/**
 * Returns a refusal if the identity in the reply is missing or differs from the recorded
 * `identity`.
 */
export function checkIdentity(
  member: MemberId,
  identity: string,
  reply: { readonly identity: string },
): Refusal | undefined {
  const same = reply.identity !== "" && (identity === "" || identity === reply.identity);
  return same ? undefined : refused("identity", directoryReplaced(member));
}

function directoryReplaced(member: MemberId): string {
  return `member ${member} was registered with another data directory and may have lost votes or log entries, so remove it and add it again`;
}

function refused(reason: Refusal["reason"], what: string): Refusal {
  return { reason, what };
}
