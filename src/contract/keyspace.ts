/**
 * The `Keyspace` interface, which every backend implements and every primitive uses. Each backend
 * declares its levels in `guarantee`, and the conformance suite tests them.
 *
 * Invariants:
 * - I1 When `call` resolves, the request has taken effect with the declared durability.
 * - I2 When `call` rejects, the error is marked definite (no effect) or indefinite (unknown
 *   effect).
 * - I3 `watch` delivers every change in its range from the start revision, in order and without
 *   gaps. If it cannot, it ends with COMPACTED or SLOW_CONSUMER and the revision to resume from. It
 *   splits a revision across batches only if `fragment` is set.
 */
import type { Bytes } from "../base/bytes.ts";
import type { Failure, QuorateError } from "../base/errors.ts";
import type { Lineage } from "./epoch.ts";
import type { FailoverRisk, Guarantee, Shortfall } from "./guarantee.ts";
import type { Procedure } from "./procedure.ts";
import type { KeyValue, Request, ResponseOf } from "./requests.ts";
import type { SqlSupport } from "./sql.ts";

/** The default timeout of a request to the backend. */
export const TIMEOUT_MS = 10_000;

/** Options that every asynchronous call accepts. */
export interface CallOptions {
  /**
   * Aborts the call. If a write has already been sent, the error is indefinite: the write may have
   * happened.
   */
  readonly signal?: AbortSignal | undefined;
  /** How long to wait for the backend before throwing TIMEOUT, in ms. Default: 10,000. */
  readonly timeoutMs?: number | undefined;
}

/**
 * The place of a call in the connection's send queue.
 *
 * - `renew` keeps a lease or claim alive, and waits only for other renewals. Only the library uses it,
 *   one call for each hold, so the number of such calls is bounded.
 * - `finish` ends or continues work that has begun. It is never refused because of an overload.
 * - `new` begins work.
 */
export type Priority = "renew" | "finish" | "new";

export interface SendOptions extends CallOptions {
  /** Default: `renew` for the heartbeat of a lease, and otherwise `new`. */
  readonly priority?: Priority | undefined;
}

export interface WatchRequest {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
  /**
   * The first revision to deliver, which may be in the future. If omitted or 0, the watch starts
   * with the next change.
   */
  readonly startRevision?: number | undefined;
  /** Omits events of this kind. */
  readonly without?: "put" | "delete" | undefined;
  readonly prevKv?: boolean | undefined;
  /** Allows put events in which only `key` and `modRevision` are set. A backend may ignore it. */
  readonly keysOnly?: boolean | undefined;
  /**
   * Also sends empty batches, so that `revision` advances even if no watched key changes. After a
   * change to any other key, an empty batch arrives within a minute. On etcd, the server sets this
   * interval (ten minutes by default).
   */
  readonly progress?: boolean | undefined;
  /** Allows the events of one revision to be split across batches. */
  readonly fragment?: boolean | undefined;
  /** Asks a server for hints. The backend sets it for `onHint`. */
  readonly hints?: boolean | undefined;
}

export interface WatchOptions extends CallOptions {
  /**
   * A server calls this when a procedure has deleted a key in the range, before that is committed.
   * The hint may be missing, and the deletion may never commit.
   */
  readonly onHint?: (() => void) | undefined;
}

export interface WatchEvent {
  readonly kind: "put" | "delete";
  /** In a delete event, only `key` and `modRevision` are set. */
  readonly kv: KeyValue;
  readonly prevKv?: KeyValue | undefined;
}
export interface WatchBatch {
  /** All events up to this revision have been delivered, unless `partial` is true. */
  readonly revision: number;
  readonly events: readonly WatchEvent[];
  /** True if more events of `revision` follow. This happens only with `fragment`. */
  readonly partial: boolean;
}

/**
 * Reports whether a watch failed because it fell too far behind. The caller can recover by reading
 * the current state.
 */
export function hasMissedEvents({ code }: Failure): boolean {
  return code === "COMPACTED" || code === "SLOW_CONSUMER";
}

/**
 * A stream of changes. Leaving the loop or aborting the signal ends the stream without an error.
 */
export interface Watch extends AsyncIterable<WatchBatch> {
  /** Resolves with the current revision once the backend has registered the watch. */
  readonly ready: Promise<number>;
}

/** The revisioned key-value store that a backend provides. */
export interface Keyspace {
  /** The backend's URL for use in messages, such as `memory:` or `quorate://127.0.0.1:2379`. */
  readonly label: string;
  /** On Redis, it changes with the server's settings. */
  readonly guarantee: Guarantee;
  /**
   * True if the requests of an edge runtime share this connection. Timers and I/O end with the
   * request that started them, so a call must never wait for those of another call.
   */
  readonly spansRequests?: true | undefined;
  status(): Status;
  /**
   * Calls `listener` with the connection state: immediately, after each change, and when the epoch
   * grows. Returns a function that removes the listener.
   */
  observe(listener: (state: WireState) => void): () => void;
  call<R extends Request>(request: R, options?: SendOptions): Promise<ResponseOf[R["kind"]]>;
  /**
   * Runs `procedure` atomically. The backend runs the procedure if it is registered there.
   * Otherwise this process runs it and commits optimistically. Rethrows the procedure's errors.
   * Throws CONTENTION (definite) after too many conflicts.
   */
  run<A, R>(procedure: Procedure<A, R>, args: A, options?: RunOptions): Promise<ProcedureResult<R>>;
  watch(request: WatchRequest, options?: WatchOptions): Watch;
  /**
   * Returns the API for taking part in the user's SQL transactions. This method exists on SQL
   * backends and on lazily opened connections. On a lazy connection, the result is undefined if the
   * backend turns out not to use SQL.
   */
  sql?(options?: CallOptions): Promise<SqlSupport | undefined>;
  /**
   * Returns true if the backend works, so that a slow call is only waiting for other clients. A
   * backend has this method if one client can delay the calls of another. It makes at most one
   * request. Never rejects, but may stay pending until the backend next replies.
   */
  checkHealth?(): Promise<boolean>;
  /** Ends all watches with CLOSED and waits a limited time for calls in flight. Idempotent. */
  close(): Promise<void>;
}

/** What a client knows of its backend at one moment. Asking for it costs no request. */
export interface Status {
  /** Why the backend is not replying, if that is known. A timeout names it as its cause. */
  readonly error?: QuorateError | undefined;
  /**
   * Counts how often this client has found that the store lacks writes which it had seen. The number
   * grows before a read returns the new state. All watches then end with COMPACTED.
   */
  readonly epoch: number;
  /** The lineage as of the latest reply, if it is known. */
  readonly lineage?: Lineage | undefined;
  /** Why the guarantee is weak, if that depends on the server's settings. */
  readonly shortfall?: Shortfall | undefined;
  /** As seen when this client connected. */
  readonly failoverRisk?: FailoverRisk | undefined;
  /** True while the backend refuses every write of this client, which then runs no deadlines. */
  readonly isReadOnly?: boolean | undefined;
  /** True if a session that holds nothing should end, so that an idle client sends nothing. */
  readonly endsUnusedSessions?: boolean | undefined;
  /** How long a closing connection waits to end its session, in ms. Default: 1,000. */
  readonly closeTimeoutMs?: number | undefined;
}

export interface RunOptions extends SendOptions {
  /** A prefix for every key that the procedure uses. */
  readonly prefix?: Bytes | undefined;
  /**
   * Set if the arguments are a list with one small, valid step. The send queue then combines the
   * steps of concurrent calls with this function. The result must have an entry for each of them.
   */
  readonly fold?: ((steps: never) => unknown) | undefined;
}

export interface ProcedureResult<R> {
  readonly result: R;
  readonly revision: number;
}

/**
 * The state of the connection to the backend. `suspended` means that the client is trying to
 * connect. That state alone does not end the client's session or release its locks.
 */
export type WireState = "connected" | "suspended" | "closed";
