/**
 * The API of a running replica, mainly `submit` and `watch`. The embedded backend calls it in
 * process, and the service calls it on behalf of connections. A cluster member has the same API.
 */
import type { Failure } from "../../base/errors.ts";
import type { Identity } from "../../contract/auth.ts";
import type { CallerStamp, Reply, Request, StatusResponse } from "../../contract/requests.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import type { Operation } from "../keyspace/auth/authority.ts";
import type { TokenView } from "../keyspace/auth/users.ts";
import type { HubHandle } from "../keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { ByteStream, StreamHandler } from "../../base/ports/network.ts";
import type { Role } from "../raft/inputs.ts";
import type { MemberId } from "../raft/messages.ts";
import type { MemberCommand } from "../replica/members.ts";
import type { PeerAddress } from "./peers.ts";

/** A member's identity and Raft state. */
export interface MemberState {
  readonly id: MemberId;
  /** The identity of the data directory, in decimal. Empty for an in-memory store. */
  readonly identity: string;
  readonly role: Role;
  readonly term: number;
  /** The current leader, or 0 if none is known. */
  readonly leader: MemberId;
  /** Set while the member replaces corrupt data with copies from other members. */
  readonly isRepairing: boolean;
  /** Set while the member receives or loads a snapshot. It acknowledges no writes meanwhile. */
  readonly awaitsSnapshot: boolean;
}

/** A running replica. */
export interface Driver {
  readonly label: string;
  /**
   * Evaluates `request` and calls `done` once with the reply. The reply is held back until no later
   * leader can contradict it (REP-1). If `caller` is given, a retry with the same sequence number
   * gets the original reply. A write costs one flush, which concurrent writes share.
   */
  submit(
    request: Request,
    caller: CallerStamp | undefined,
    done: (reply: Reply) => void,
    /**
     * The client's identity. Defaults to anonymous. While authentication is enabled, all anonymous
     * requests are denied.
     */
    identity?: Identity,
  ): void;
  /**
   * Opens a watch. The watch ends with PERMISSION_DENIED if `identity` loses permission to read the
   * range.
   */
  watch(request: WatchRequest, sink: WatchSink, identity?: Identity): HubHandle;
  /**
   * Returns an error if `identity` may not perform `operation`. `submit` checks permissions itself,
   * so only other operations need this method.
   */
  authorize(operation: Operation, identity?: Identity): Failure | undefined;
  /** The committed users, roles and issued tokens. */
  readonly users: TokenView;
  /** Returns the local status without going through the log. Used for health checks and metrics. */
  status(): StatusResponse;
  /** Returns the committed members and their addresses. */
  members(): readonly PeerAddress[];
  /**
   * Changes the membership or transfers leadership, and replies through `done`.
   *
   * Errors: NOT_LEADER, INVALID, PERMISSION_DENIED, LEADER_CHANGED (indefinite) and CONTENTION.
   * CONTENTION means that another change is in progress or a learner has not caught up.
   */
  submitMemberCommand(
    command: MemberCommand,
    done: (reply: Reply) => void,
    identity?: Identity,
  ): void;
  /** Returns this member's identity, role and last known leader. */
  memberState(): MemberState;
  /** Calls `listener` when the leader changes and when a repair finishes. */
  onMemberState(listener: (state: MemberState) => void): void;
  /**
   * Calls `listener` if a failed flush or a bug stops the replica. A stopped replica serves no more
   * requests.
   */
  onStopped(listener: (failure: Failure) => void): void;
  /** Streams the current state as framed snapshot records. Awaits `each` for every frame. */
  snapshot(each: (frame: Uint8Array) => Promise<void>): Promise<void>;
  /** Publishes this process's address to other processes that open the data directory. */
  announce(url: string): Promise<void>;
  /**
   * Calls `attach` with a stream for each other local process that opens the same data directory.
   */
  accept(attach: (stream: ByteStream) => StreamHandler): void;
  /**
   * Refuses new requests, finishes those in flight, writes a snapshot and releases the directory.
   * Idempotent.
   */
  close(): Promise<void>;
}
