/**
 * The commitment layer, which gives primitives a keyspace, a session, a clock and a source of
 * randomness. A primitive can be created on any object that has such a layer, such as `Quorate`.
 */
import type { Bytes } from "../base/bytes.ts";
import type { AsyncContext } from "../base/ports/async-context.ts";
import type { Clock } from "../base/ports/clock.ts";
import type { Sha256 } from "../base/ports/digest.ts";
import type { Entropy } from "../base/ports/entropy.ts";
import type { ConnectionState } from "./connection-state.ts";
import type { Channels, Tracer } from "./diagnostics.ts";
import type { Guarantee } from "./guarantee.ts";
import type { Keyspace } from "./keyspace.ts";

/** Identifies a process. Waiters see the identity of the holder. */
export interface Identity {
  readonly service: string;
  readonly host: string;
  readonly pid: number;
}

/**
 * A connection's lease. One heartbeat keeps alive every lock that the connection holds. The session
 * tracks the remaining time locally and aborts its signal before the backend can expire the lease.
 */
export interface Session {
  readonly lease: bigint;
  readonly ttlMs: number;
  /**
   * Aborts when locks held through this session can no longer be relied on. The reason is a
   * `QuorateError` with code LOST, EXPIRED or SHUTDOWN.
   */
  readonly signal: AbortSignal;
  /**
   * Returns how much longer the lease is certain to last, in ms. Returns 0 once the session has
   * ended.
   */
  remainingMs(): number;
  /**
   * Returns a number that is unique within this session. The number goes into lock keys, so that
   * each acquisition of a lock has its own key.
   */
  nextHold(): number;
  /**
   * Ends the session with EXPIRED, unless it has already ended. Call this when the backend reports
   * that the lease does not exist.
   */
  markExpired(): void;
  /**
   * Registers work that runs under this session. Call the returned function when it has ended. A lost
   * session revokes its lease as soon as no work runs under it.
   */
  retain(): () => void;
  /**
   * Hands a lost session the removal of one entry. It repeats `attempt` until that succeeds or the
   * lease is gone. `attempt` must remove the entry only if it is still this session's.
   */
  removeLater(attempt: () => Promise<unknown>): void;
}

/** What a structured logger gets beside a line. */
export interface LogEntry {
  /** The line without the stack of `fields.err`. */
  readonly summary: string;
  readonly fields: Record<string, unknown>;
  /** True if the line reports no problem. */
  readonly isInfo?: boolean | undefined;
}

/** One call of a user's callback. */
export interface Frame {
  /** True for a job, a step, an event, a scheduled run, or the work of `once`. */
  readonly isHandler: boolean;
  /** What the callback holds while it runs: a lock's `Held`, or the claim of a `once` key. */
  readonly hold?: object | undefined;
  /** Called when code inside the callback finds a signal of Quorate aborted, whichever signal that is. */
  readonly onAbortSeen?: ((reason: unknown) => void) | undefined;
  hasEnded: boolean;
}

export interface CommitmentLayer {
  readonly keyspace: Keyspace;
  readonly state: ConnectionState;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly sha256: Sha256;
  readonly identity: Identity;
  /**
   * A weaker consistency level that the user has explicitly accepted. Primitives run at this level
   * even if they normally require a stronger one.
   */
  readonly accept?: Guarantee["consistency"] | undefined;
  /** Receives errors from background work. Never throws. */
  readonly logger?: { warn(message: string, entry?: LogEntry): void } | undefined;
  /** Receives work that has failed for good, if there is no `logger` and no `onError`. */
  readonly standardError?: CommitmentLayer["logger"];
  /** Receives events for metrics. Absent where the runtime has no diagnostics channels. */
  readonly channels?: Channels | undefined;
  readonly tracer?: Tracer | undefined;
  /** The namespace prefix of every key. Empty by default. */
  readonly prefix: Bytes;
  /**
   * Returns the connection's session. Opens a new session on first use, or if the previous session
   * was lost.
   *
   * Throws ABORTED if `signal` aborts, and TIMEOUT if `timeoutMs` elapses. Both errors are
   * definite. The session still opens in the background, because other calls may need it.
   */
  session(signal?: AbortSignal | undefined, timeoutMs?: number | undefined): Promise<Session>;
  /**
   * Calls `listener` when a session is lost, but not on a normal close. It must not throw. Returns a
   * function that removes the listener.
   */
  onLost(listener: (reason: unknown) => void): () => void;
  /** Aborts when `close` is called. Workers, leaders and holds stop, but handlers may still make any call. */
  readonly stopping: AbortSignal;
  /** Aborts after `stopping`, with the same reason, when the handlers have ended or their time is over. */
  readonly closing: AbortSignal;
  /** Aborts after `closing`, when the connection no longer waits for callbacks. */
  readonly drained?: AbortSignal | undefined;
  /** Keeps the process alive until the returned function is called. */
  keepProcessAlive(): () => void;
  /**
   * Registers a running user callback. Call the returned function when the callback ends. Closing
   * the connection waits a limited time for registered callbacks. It then logs the `description` of
   * each that still runs, such as `lock report`.
   */
  trackCallback(description?: string): () => void;
  /** Registers a running handler, which delays `closing`. Call the returned function when it ends. */
  readonly trackHandler: () => () => void;
  /** The callbacks around the calling code. Absent where the runtime cannot tell. */
  readonly frames?: AsyncContext<readonly Frame[]> | undefined;
  /** Each function stops one worker of the connection, and resolves when that worker is done. */
  readonly workers: Set<() => Promise<void>>;
  /** Returns a signal that aborts when any of `signals` aborts. `stop` removes the listeners. */
  anySignal(signals: readonly (AbortSignal | undefined)[]): {
    readonly signal: AbortSignal;
    readonly stop: () => void;
  };
}

/**
 * An object on which primitives can be created, such as a `Quorate` connection or a library's
 * wrapper around it.
 */
export interface OnCommitment {
  /** @internal */
  readonly commitment: CommitmentLayer;
}
