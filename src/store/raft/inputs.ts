/**
 * The inputs and outputs of the Raft core, as plain data. The host passes inputs to `step` and
 * collects work from `ready`.
 *
 * The host may send messages immediately, and may lose them. It must:
 * - Perform one write at a time, completely and in order, and then report `written`.
 * - Apply the entries of `apply` in order, and apply an installed snapshot before the entries that
 *   follow it.
 * - Derive ticks from a monotonic clock.
 */
import type { Failure } from "../../base/errors.ts";
import type { Change } from "./configuration.ts";
import type { LogWrite } from "./log.ts";
import type { Entry, HardState, MemberId, Message, SnapshotMeta } from "./messages.ts";

export type RaftInput =
  /** Advances the clock by `count` ticks. */
  | { readonly kind: "tick"; readonly count: number }
  | { readonly kind: "message"; readonly message: Message }
  | { readonly kind: "propose"; readonly data: Uint8Array }
  /** Proposes a membership change. `context` is opaque caller data, stored in the same entry. */
  | {
      readonly kind: "change";
      readonly change: Change;
      readonly context?: Uint8Array | undefined;
    }
  /** Requests a read index that covers every write acknowledged so far. Ids must increase. */
  | { readonly kind: "read"; readonly id: number }
  /** Reports that the disk write identified by `ticket` is durable. */
  | { readonly kind: "written"; readonly ticket: number }
  /** Reports that the entries up to `index` have been applied. */
  | { readonly kind: "applied"; readonly index: number }
  | { readonly kind: "transfer"; readonly to: MemberId }
  /** Starts an election without waiting for the timeout. */
  | { readonly kind: "campaign" }
  /** Reports that the connection to `member` broke. */
  | { readonly kind: "connectionLost"; readonly member: MemberId }
  /**
   * Reports a durable snapshot of the state at `index`. Entries up to `dropTo` may be discarded.
   */
  | { readonly kind: "snapshotTaken"; readonly index: number; readonly dropTo: number }
  /** The result of a `ChunkRead`. `data` is absent if the snapshot no longer exists. */
  | {
      readonly kind: "chunkRead";
      readonly to: MemberId;
      readonly index: number;
      readonly offset: number;
      readonly data?: Uint8Array | undefined;
      readonly last: boolean;
    }
  /**
   * The result of a `ChunkWrite`. If `valid` is false, the snapshot is corrupt and the transfer
   * restarts.
   */
  | {
      readonly kind: "chunkWritten";
      readonly index: number;
      readonly next: number;
      readonly valid: boolean;
      /** Set if the host must still load the snapshot after Raft has installed it. */
      readonly needsLoad?: boolean;
    }
  /** Reports that the installed snapshot is loaded. */
  | { readonly kind: "loaded" };

/** The immediate result of a proposal, membership change, read or transfer. */
export type Admitted =
  | { readonly ok: true; readonly index: number; readonly term: number }
  | { readonly ok: false; readonly failure: Failure };

export type Role = "follower" | "preCandidate" | "candidate" | "leader";

export interface RoleState {
  readonly role: Role;
  readonly term: number;
  readonly leader: MemberId;
}

export interface Write extends LogWrite {
  readonly ticket: number;
  readonly hardState: HardState | undefined;
}

/** Asks the host to read a chunk of the local snapshot and report it with `chunkRead`. */
export interface ChunkRead {
  readonly to: MemberId;
  readonly index: number;
  readonly offset: number;
}

/**
 * Asks the host to store a chunk and report `chunkWritten`. After the last chunk, the host must
 * verify the snapshot.
 */
export interface ChunkWrite {
  readonly snapshot: SnapshotMeta;
  readonly offset: number;
  readonly data: Uint8Array;
  readonly last: boolean;
}

export interface ReadConfirmed {
  readonly id: number;
  /** The read may be served once this index is applied. */
  readonly index: number;
}

/** Work for the host. Each item is returned only once. */
export interface Ready {
  /** Messages to send now. The state that they depend on is already durable. */
  readonly messages: readonly Message[];
  /** The next disk write. Present only if no other write is in progress. */
  readonly write: Write | undefined;
  /** The next committed entries to apply, in order. */
  readonly apply: readonly Entry[];
  readonly commit: number;
  readonly reads: readonly ReadConfirmed[];
  /** The ids of reads that failed because the member lost leadership. */
  readonly readsRefused: readonly number[];
  readonly chunkReads: readonly ChunkRead[];
  readonly chunkWrites: readonly ChunkWrite[];
  /** Present if the role, term or leader has changed. */
  readonly roleState: RoleState | undefined;
}
