/**
 * The data that Raft members store and exchange. Traces, the wire protocol and the log all use
 * these plain types.
 *
 * Raft treats the content of an entry as opaque, except in configuration entries.
 */

/** A member's id. It is a positive safe integer and is never reused. */
export type MemberId = number;
/** The id that means "no vote" or "no leader". */
export const NOBODY: MemberId = 0;

/**
 * A `noop` entry starts a term, a `config` entry holds a configuration, and a `data` entry holds a
 * proposal.
 */
export type EntryKind = "noop" | "data" | "config";

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** The term and vote. A message that depends on them is sent only after they are durable. */
export interface HardState {
  readonly term: number;
  readonly vote: MemberId;
}

/** The cluster's members. */
export interface Configuration {
  readonly voters: readonly MemberId[];
  /** Members that receive the log but do not count towards a quorum. */
  readonly learners: readonly MemberId[];
}

/** Identifies a snapshot by its last index and term, and gives the configuration at that index. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  /**
   * The member that took the snapshot. Two members' snapshots of the same index may have different
   * bytes.
   */
  readonly source: MemberId;
  readonly config: Configuration;
}

interface Envelope {
  readonly from: MemberId;
  readonly to: MemberId;
  /** The sender's term. In a pre-vote request or grant, this is the proposed term. */
  readonly term: number;
  /** The sender's wall clock, sent with votes and heartbeat replies. Only the host uses it. */
  readonly wallMs?: number | undefined;
}

/** A message without its envelope. */
export type MessageBody =
  | { readonly kind: "preVote"; readonly lastIndex: number; readonly lastTerm: number }
  | { readonly kind: "preVoteReply"; readonly granted: boolean }
  | {
      readonly kind: "vote";
      readonly lastIndex: number;
      readonly lastTerm: number;
      /** True if the election is part of a leadership transfer. */
      readonly transfer: boolean;
    }
  | { readonly kind: "voteReply"; readonly granted: boolean }
  | {
      readonly kind: "append";
      readonly prevIndex: number;
      readonly prevTerm: number;
      readonly entries: readonly Entry[];
      readonly commit: number;
    }
  /** The sender has the leader's log up to `index` on stable storage. */
  | { readonly kind: "appendReply"; readonly index: number }
  /**
   * The follower's log does not match at `prevIndex`. It might match at `hintIndex`, where the
   * follower's term is `hintTerm`. A `prevIndex` of 0 means that the follower lost acknowledged
   * entries and its log now ends at `hintIndex`.
   */
  | {
      readonly kind: "appendRefused";
      readonly prevIndex: number;
      readonly hintIndex: number;
      readonly hintTerm: number;
    }
  | { readonly kind: "heartbeat"; readonly commit: number; readonly round: number }
  /** `flushTicks` is the time that the sender's disk takes for one write. */
  | { readonly kind: "heartbeatReply"; readonly round: number; readonly flushTicks: number }
  | {
      readonly kind: "chunk";
      readonly snapshot: SnapshotMeta;
      readonly offset: number;
      readonly data: Uint8Array;
      readonly last: boolean;
    }
  /** The sender has the snapshot's first `next` bytes. */
  | { readonly kind: "chunkReply"; readonly index: number; readonly next: number }
  /** Tells the receiver to start an election immediately. */
  | { readonly kind: "timeoutNow" }
  /** Tells a stale leader that its term is over. */
  | { readonly kind: "outdated" };

export type Message = Envelope & MessageBody;
export type MessageOf<K extends MessageBody["kind"]> = Extract<Message, { readonly kind: K }>;

/** Returns the estimated size of an entry in a message or in memory, in bytes. */
export function entryBytes(entry: Entry): number {
  return entry.data.length + ENTRY_OVERHEAD_BYTES;
}
const ENTRY_OVERHEAD_BYTES = 24;
