/** The public interface of a member of a mesh. Rules: MESH-1 to MESH-22. */
import type { CallOptions } from "../contract/keyspace.ts";
import type { StandardSchema } from "../mechanisms/kit/values/standard-schema.ts";
import type { Key } from "../structures/hash.ts";
import type { PhiAccrualOptions } from "../structures/membership/phi-accrual.ts";
import type { MeshKey } from "./arguments.ts";
import type { MeshJoined } from "./discovery.ts";
import type { MeshExplanation } from "./explanation.ts";
import type { MeshMember, MeshView } from "./member.ts";
import type { MeshMonitor } from "./monitor.ts";
import type { HasPeers } from "./peers.ts";
import type { MeshLeft } from "./replication.ts";

/** A topic of broadcasts, with the schema of their payload. A name alone has no schema. */
export interface MeshTopic<In = unknown, Out = In> {
  readonly name: string;
  readonly payload?: StandardSchema<In, Out> | undefined;
}

/**
 * A kind of request, with the schemas of its payload and its result. If you pass only a name
 * instead of this object, no schemas are checked.
 */
export interface MeshRequest<In = unknown, Out = In, Returned = unknown, Result = Returned> {
  readonly name: string;
  readonly payload?: StandardSchema<In, Out> | undefined;
  readonly result?: StandardSchema<Returned, Result> | undefined;
}

export interface MeshBroadcast<T = unknown> {
  readonly payload: T;
  /** The name of the member that sent it. */
  readonly from: string;
}

export interface MeshRequestContext {
  /** The name of the member that asks. */
  readonly from: string;
  /** Aborts when the caller gives up, its connection ends, or this member has left. */
  readonly signal: AbortSignal;
}

export interface MeshLoopOptions {
  /** Ends the loop without an error. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * A member of a mesh. It keeps the process alive until it leaves. Its loops end when it leaves, and
 * throw LOST if a later process takes its name.
 */
export interface Mesh extends HasPeers, AsyncDisposable {
  /** The name of the mesh. */
  readonly name: string;
  /** This member. */
  readonly me: MeshMember;
  /** Says whether this member knows any other now, and if not, why. */
  readonly joined: MeshJoined;
  /** Aborts with CLOSED when the member has left, and with LOST if a later process takes its name. */
  readonly signal: AbortSignal;

  /** Returns what this member knows now. Does no I/O. */
  view(): MeshView;
  /** Yields the current view and then later ones. A slow reader skips to the latest view. */
  views(options?: MeshLoopOptions): AsyncGenerator<MeshView, void>;
  /** Replaces all tags of this member. The others learn of it by gossip. */
  setTags(tags: MeshMember["tags"]): void;
  /**
   * Returns the member that owns `key` on the `hashRing` of the view's names. Members with equal views
   * agree. While views differ, a key can have two owners, so this is no lock.
   */
  owner(key: Key): MeshMember;
  /** Returns the owner and the next members on the ring: `count` members, or all if there are fewer. */
  owners(key: Key, count: number): MeshMember[];

  /** Gossips a topic without a payload. */
  broadcast(topic: string): void;
  /**
   * Gossips JSON data to the other members. Each gets it at most once, in any order, or never.
   * Errors: INVALID, CLOSED, and TOO_LARGE if the topic's name and the payload exceed about 1 kB.
   */
  broadcast<In>(topic: string | MeshTopic<In, unknown>, payload: NoInfer<In>): void;
  /**
   * Yields the broadcasts of other members, from this call on. It skips those that the schema refuses.
   * A reader that is 1,024 broadcasts behind loses the oldest.
   */
  broadcasts<Out = unknown>(
    topic: string | MeshTopic<unknown, Out>,
    options?: MeshLoopOptions,
  ): AsyncGenerator<MeshBroadcast<Out>, void>;

  /** Answers requests until the returned function is called. A name has one handler at a time. */
  handle<Out = unknown, Returned = unknown>(
    request: string | MeshRequest<unknown, Out, Returned, unknown>,
    handler: (
      payload: Out,
      context: MeshRequestContext,
    ) => NoInfer<Returned> | Promise<NoInfer<Returned>>,
  ): () => void;
  /** Sends a request without a payload. */
  request(member: string | MeshMember, request: string): Promise<unknown>;
  /**
   * Runs the handler of one member, which may be this one, at most once. The payload and the result
   * are JSON data of at most 4 MiB. `timeoutMs` is 10,000 by default. Cost: 1 round trip, and 2 more
   * for a new connection.
   *
   * Errors: INVALID and TOO_LARGE are definite: the handler has not run. For OVERLOADED, UNAVAILABLE,
   * TIMEOUT, ABORTED and CLOSED, `outcome` tells. PROTOCOL means that the schema refused the result.
   */
  request<In, Result = unknown>(
    member: string | MeshMember,
    request: string | MeshRequest<In, unknown, unknown, Result>,
    payload: NoInfer<In>,
    options?: CallOptions,
  ): Promise<Result>;
  /** Watches the link to one member with heartbeats. Cost: 1 request per `intervalMs`. */
  monitor(member: string | MeshMember, options?: PhiAccrualOptions): MeshMonitor;

  /**
   * Replaces the keys. The member sends with the first, and accepts all. Connections that use a
   * removed key end at once. A mesh that started without keys cannot get any.
   */
  setKeys(keys: readonly MeshKey[]): void;
  /** Describes this member. Does no I/O. */
  explain(): MeshExplanation;
  /** Yields the result of `explain` for each view. */
  watch(options?: MeshLoopOptions): AsyncGenerator<MeshExplanation, void>;
  /**
   * Leaves the mesh: notifies the other members, gives running handlers 2 s to finish, and releases
   * the port and all timers. Disposal does the same. Takes at most about 7 s. Idempotent, and never
   * throws. Returns `ok: false` if replicated objects may be lost, and lists them. An object may be
   * lost unless a snapshot or a remaining member is known to have it.
   * Cost: with replicated objects, at least 1 round trip to another member.
   */
  leave(): Promise<MeshLeft>;
}
