/**
 * The interface to the network between cluster members.
 *
 * Delivery is best effort. Raft tolerates messages that are lost, duplicated, delayed or reordered
 * across reconnects.
 *
 * The implementation decides which peers may connect. It must refuse a member whose directory
 * identity differs from the recorded one.
 */
import type { MemberId, Message } from "../raft/messages.ts";

/** A member's name and addresses. */
export interface PeerAddress {
  readonly id: MemberId;
  readonly name: string;
  /** Addresses for other members. */
  readonly peerUrls: readonly string[];
  /** Addresses for clients. */
  readonly clientUrls: readonly string[];
  /** A learner receives the log but does not count toward a quorum. */
  readonly learner: boolean;
  /** The identity of the member's data directory, in decimal. Empty until it has been recorded. */
  readonly identity: string;
}

/** Receives events from the peer network. */
export interface PeerHandler {
  received(message: Message): void;
  /** Called when the connection to `member` is lost. */
  lost(member: MemberId): void;
  /**
   * Called with the details from a member's handshake. The leader records them, but never
   * overwrites the recorded identity of a member's data directory.
   */
  identified(member: MemberId, info: PeerInfo): void;
}

/** The details that a member sends in its handshake. */
export interface PeerInfo {
  readonly identity: string;
  readonly name: string;
  readonly clientUrls: readonly string[];
}

/** The replicated state that the peer network needs to accept or refuse a member. */
export interface AdmissionState {
  readonly removed: readonly MemberId[];
}

/**
 * A best-effort transport to the other members. Messages may be lost, or reordered across
 * reconnects.
 */
export interface Peers {
  /** Queues each message for its recipient. Drops messages that cannot be sent. */
  send(messages: readonly Message[]): void;
  /** Called once, before anything else. */
  attach(handler: PeerHandler): void;
  /** Sets the configured members and their addresses. Called at startup and after every change. */
  members(members: readonly PeerAddress[], admission: AdmissionState): void;
  /**
   * Sets the peers to use until the first configuration arrives. If that configuration omits one of
   * these peers, the peer is not treated as removed.
   */
  setSeedPeers(members: readonly PeerAddress[]): void;
  close(): Promise<void>;
}

/**
 * Options that make a replica a cluster member. Without them, it is standalone and becomes leader
 * at once.
 */
export interface ClusterOptions {
  /** This member's id. It must be a positive safe integer that no other member has ever used. */
  readonly id: MemberId;
  readonly name: string;
  /** Where clients reach this member. */
  readonly clientUrls: readonly string[];
  /** The same on all members. Messages from another cluster are rejected. */
  readonly clusterId: bigint;
  readonly peers: Peers;
  /**
   * The initial voters of a new cluster, including this member. All of them must use the same list.
   * The list is used only while the data directory is empty. Omit it if this member joins an
   * existing cluster as a learner.
   */
  readonly initial?: readonly PeerAddress[] | undefined;
  /** The peers that a joining member contacts until it receives the configuration. */
  readonly known?: readonly PeerAddress[] | undefined;
  /** Election timeout n. Each actual timeout is chosen at random from [n, 2n). Default 500. */
  readonly electionMs?: number | undefined;
  /** Interval between the leader's heartbeats. Default 50. */
  readonly heartbeatMs?: number | undefined;
  /**
   * Bytes of applied entries kept in memory for lagging members. A smaller value causes more
   * snapshot transfers. Default 16 MiB.
   */
  readonly tailBytes?: number | undefined;
  /** Bytes of a snapshot in one message; default 256 KiB. */
  readonly chunkBytes?: number | undefined;
}
