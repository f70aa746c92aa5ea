/**
 * The inputs and outputs of a replica. They are plain data, except for a `Base` loaded from a
 * snapshot.
 *
 * The driver must:
 * - Execute the outputs in order.
 * - Run one write at a time, and send `written` when it is on stable storage.
 * - Send `apply` immediately while `hasUnapplied` is true.
 * - Send all due ticks before any other input.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Identity } from "../../contract/auth.ts";
import type { CallerStamp, KeyValue, Query, Reply, Request } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Change } from "../keyspace/effects.ts";
import type { HeadOptions } from "../keyspace/head.ts";
import type { KeyspaceTime } from "../keyspace/keyspace-time.ts";
import type { ChunkRead, ChunkWrite, RaftInput, RoleState } from "../raft/inputs.ts";
import type { MemberId, Message } from "../raft/messages.ts";
import type { Raft } from "../raft/raft.ts";
import type { LogRecord } from "./log-record.ts";
import type { MemberCommand, MemberInfo } from "./members.ts";

/** This process's clock readings for one step. */
export interface Now {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/**
 * Reads the wall clock first. A pause between the two readings then cannot put the store's time
 * ahead of the wall clock, where a new store's tokens would exceed those of its successor.
 */
export function readClocks(clock: Clock): Now {
  const wallMs = clock.wallMs();
  return { monotonicMs: clock.monotonicMs(), wallMs };
}

export type ReplicaInput =
  /** Starts an election immediately, so that a sole voter leads from the start. */
  | { readonly kind: "start" }
  | {
      readonly kind: "request";
      readonly id: number;
      readonly request: Request;
      readonly caller: CallerStamp | undefined;
      /** The client's identity. Anonymous if absent. */
      readonly identity?: Identity | undefined;
    }
  /** A membership command. It gets a reply like a request. */
  | { readonly kind: "order"; readonly id: number; readonly order: MemberCommand }
  /**
   * Proposes the transactions collected so far, if any, as one log entry. Sent when no disk write
   * is in flight.
   */
  | { readonly kind: "seal" }
  /** Applies the committed entries. */
  | { readonly kind: "apply" }
  /** Runs the leader's periodic maintenance. */
  | { readonly kind: "maintain" }
  /** Makes the leader run the next deadline that is due. */
  | { readonly kind: "fire" }
  /** The keys of an earlier release have been converted. */
  | { readonly kind: "upgraded" }
  /** Inputs that are passed to Raft unchanged. */
  | Extract<
      RaftInput,
      { readonly kind: "tick" | "written" | "message" | "connectionLost" | "chunkRead" }
    >
  | { readonly kind: "shown"; readonly member: MemberId; readonly shown: MemberInfo }
  | {
      readonly kind: "chunkWritten";
      readonly index: number;
      readonly next: number;
      readonly valid: boolean;
      /** The received state, which need not be loaded yet. Present only after the last chunk. */
      readonly base?: Base | undefined;
    }
  /** Supplies the data of the installed snapshot. No entry is accepted until then. */
  | { readonly kind: "loaded"; readonly base: Base }
  /** A snapshot of the state at `index` can be read in chunks. */
  | { readonly kind: "snapshotTaken"; readonly index: number };

export type ReplicaOutput =
  /** The driver must write the record to the log, and send `written` when it is durable. */
  | { readonly kind: "write"; readonly ticket: number; readonly record: LogRecord }
  | { readonly kind: "send"; readonly messages: readonly Message[] }
  | { readonly kind: "reply"; readonly id: number; readonly reply: Reply }
  /** The driver must run this query against the committed state, in time slices. */
  | {
      readonly kind: "query";
      readonly id: number;
      readonly request: Query;
      readonly identity: Identity;
    }
  /** A procedure has made these changes, which are not committed yet. */
  | { readonly kind: "hint"; readonly changes: readonly Change[] }
  /** Entries were applied, so watches may have new events. */
  | { readonly kind: "applied"; readonly index: number }
  /** A snapshot replaced the committed state. The driver must use `base` from now on. */
  | { readonly kind: "replaced"; readonly base: Base }
  /** This replica is the leader and is ready to serve. */
  | { readonly kind: "ready" }
  | { readonly kind: "standing"; readonly standing: RoleState }
  /** The leader is revoking an expired lease. `held` lists its first keys. */
  | { readonly kind: "expired"; readonly ttlMs: number; readonly held: readonly KeyValue[] }
  /** A deadline failed, or was expensive. `warning` is absent if one was given very recently. */
  | { readonly kind: "deadlineFailed" | "deadlineSlow"; readonly warning: string | undefined }
  /** The membership or a member's address has changed. */
  | { readonly kind: "members" }
  | ({ readonly kind: "chunkRead" } & ChunkRead)
  | ({ readonly kind: "chunkWrite" } & ChunkWrite);

/**
 * How long the replica keeps history, and how long it keeps the deduplication state of idle
 * clients.
 */
export interface Retention {
  readonly historyMs: number;
  readonly historyBytes: number;
  /**
   * Number of revisions to keep. The history is allowed to grow 10% beyond this, so that not every
   * write triggers a compaction.
   */
  readonly historyRevisions: number;
  readonly callerIdleMs: number;
}

export interface ReplicaParts {
  readonly raft: Raft;
  readonly base: Base;
  readonly head: HeadOptions;
  readonly time: KeyspaceTime;
  readonly retention: Retention;
  /** Whether entries are written to disk or sent to peers. If not, they are never encoded. */
  readonly logged: boolean;
  /** Bytes of applied entries kept in memory for lagging members. */
  readonly tailBytes: number;
  /**
   * Limit on the uncommitted bytes written by deadlines. At the limit, the leader
   * pauses these calls. If this is unset, only the overall limit on uncommitted bytes applies.
   */
  readonly deadlineBytesMax?: number | undefined;
}
