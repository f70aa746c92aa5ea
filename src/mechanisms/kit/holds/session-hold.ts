/**
 * A session hold: keys that a process owns until it releases them or loses its session.
 *
 * Invariants:
 * - I1 `signal` aborts before the release is sent.
 * - I2 Disposal is idempotent, takes bounded time and never throws.
 * - I3 A release is retried until the backend confirms it or the lease is gone.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import type { CommitmentLayer, Session } from "../../../contract/layer.ts";
import type { Compare } from "../../../contract/requests.ts";
import { subjectOf } from "../object/diagnostics.ts";
import { closingOfHolds, reportAbortSeen } from "./enclosing.ts";
import { liveSignal } from "./live-signal.ts";
import { retryRelease } from "./retry-release.ts";
import type { FencingToken } from "./token.ts";

export interface HoldInit {
  readonly object: string;
  /** The held keys, without the namespace. All have the create revision `created`. */
  readonly keys: readonly [string, ...string[]];
  readonly created: number;
  readonly token: FencingToken;
  readonly session: Session;
  readonly layer: CommitmentLayer;
  /**
   * Sends one request that deletes the keys. It is retried until it succeeds, so it must be
   * idempotent.
   */
  readonly release: () => Promise<unknown>;
}

/** The abort reasons of holds that their holder has ended. */
const RELEASES = new WeakSet<Error>();

export class Held implements AsyncDisposable {
  readonly ok = true;
  /** The fencing token. It is higher than that of every earlier holder. */
  readonly token: FencingToken;
  /** The holder's key. Fencing checks use it to identify the holder. */
  readonly key: string;
  /**
   * All held keys. There are several if several locks were acquired together. The first is `key`.
   */
  readonly keys: readonly string[];
  /** @internal */
  readonly created: number;
  readonly #init: HoldInit;
  readonly #done: () => void;
  readonly #endWork: () => void;
  readonly #closing: AbortSignal;
  /** By the monotonic clock. Set only if the channel `release` has subscribers. */
  readonly #acquiredAt: number | undefined;
  #linked: LinkedSignal | undefined;
  /** Set once the hold has been released or handed over. */
  #endReason: string | undefined;
  #wasReleasedInTime = false;
  /** Set when the holder must stop its work: the lock was revoked, or a handover found it lost. */
  #stopReason: QuorateError | undefined;
  #ending: AbortController | undefined;
  #releasing: Promise<void> | undefined;

  constructor(init: HoldInit) {
    this.#init = init;
    this.token = init.token;
    this.key = init.keys[0];
    this.keys = init.keys;
    this.created = init.created;
    this.#done = init.layer.keepProcessAlive();
    this.#endWork = init.session.retain();
    this.#closing = closingOfHolds(init.layer);
    const { channels, clock } = init.layer;
    if (channels?.release.hasSubscribers === true) this.#acquiredAt = clock.monotonicMs();
  }

  /**
   * Aborts when the hold ends or the work should stop. The reason is a `QuorateError`:
   * - LOST or EXPIRED: the session has ended.
   * - CANCELLED: the hold was released or handed over.
   * - REVOKED: another process called `revoke()`.
   * - SHUTDOWN: the connection is closing.
   *
   * After REVOKED and SHUTDOWN, the hold stays valid until it is released or its session ends. Use
   * `assertHeld` to check.
   */
  get signal(): AbortSignal {
    this.#linked ??= this.#linkSignal(this.#init.session.signal);
    return this.#linked.signal;
  }

  /** Returns how much longer the hold is certain to last, in ms. */
  remainingMs(): number {
    return this.#endReason !== undefined ? 0 : this.#init.session.remainingMs();
  }

  /** Throws LOST, EXPIRED, SHUTDOWN or CANCELLED (all definite) if the hold has ended. */
  assertHeld(): void {
    const { signal } = this;
    if (!signal.aborted) return;
    if (signal.reason !== this.#stopReason) throw signal.reason;
    // The signal aborted only to ask the holder to stop, which does not release the lock. Check
    // whether the lock has since been released or the session lost.
    const session = this.#init.session.signal;
    if (this.#endReason !== undefined) throw this.#endedError(this.#endReason);
    if (session.aborted) throw this.#lostError(session.reason);
  }

  /**
   * Returns a condition for a write to the keyspace. The backend refuses the write if the hold has
   * ended by the time the write arrives.
   */
  condition(): Compare {
    const key = (this.#init.layer.prefix + this.key) as Bytes;
    return { key, result: "equal", target: { kind: "create", value: this.created } };
  }

  /**
   * Returns `held.signal.aborted` without creating the signal. A signal is costly: it needs
   * listeners, and the release must create an error with a stack trace for it.
   */
  static isAborted(held: Held): boolean {
    const isStopped = held.#endReason !== undefined || held.#stopReason !== undefined;
    return isStopped || held.#init.session.signal.aborted || held.#closing.aborted;
  }

  /**
   * Returns the reason that stopped the work of `held`, or undefined if `error` is the work's own.
   * Nested calls and `assertHeld` report a lost session or `close()` with errors of their own.
   * @internal
   */
  static whyStopped(held: Held, error: unknown): unknown {
    const { signal } = held;
    if (isCausedByAbort(error, signal)) return signal.reason;
    if (!signal.aborted || RELEASES.has(signal.reason as Error)) return undefined;
    const { session, layer } = held.#init;
    const lost: unknown = session.signal.reason;
    if (QuorateError.is(lost) && hasCause(error, (each) => QuorateError.is(each, lost.code)))
      return held.#lostError(lost);
    return hasCause(error, (each) => each === layer.stopping.reason) ? signal.reason : undefined;
  }

  /**
   * Returns the error that ended the session of `held`, unless the holder had released it by then.
   * @internal
   */
  static lossOf(held: Held): QuorateError | undefined {
    const { signal } = held.#init.session;
    if (held.#wasReleasedInTime || !signal.aborted) return undefined;
    return held.#lostError(signal.reason) as QuorateError;
  }

  /** Aborts `held.signal` with `reason`, without ending the hold. */
  static requestStop(held: Held, reason: QuorateError): void {
    held.#stopReason ??= reason;
    held.#linked?.abort(held.#stopReason);
  }

  /**
   * Reports whether the hold was acquired through the given connection and namespace.
   * @internal
   */
  belongsTo({ keyspace, prefix }: CommitmentLayer): boolean {
    const { layer } = this.#init;
    return layer.keyspace === keyspace && layer.prefix === prefix;
  }

  /**
   * Releases the hold. Idempotent. Waits at most a second for the backend, then keeps retrying in
   * the background. Cost: one round trip and one flush.
   */
  release(): Promise<void> {
    return this.end("was released");
  }

  /**
   * Releases the hold, with `what` in the reason of `signal`. Only the first call has an effect.
   * @internal
   */
  protected end(what: string): Promise<void> {
    this.#releasing ??= this.#end(what);
    return this.#releasing;
  }

  /** @internal */
  protected get session(): Session {
    return this.#init.session;
  }

  /**
   * Aborts when `end` is called. A lost session or a stop request does not abort it.
   * @internal
   */
  protected get ending(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.#endReason !== undefined) this.#ending.abort();
    return this.#ending.signal;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /**
   * Creates `signal`. This happens on first use, because callers that hold a lock briefly often
   * never read it.
   */
  #linkSignal(session: AbortSignal): LinkedSignal {
    const own = new AbortController();
    const abort = (reason: unknown): void => own.abort(reason);
    // Reading `session.aborted` checks the clock, so a process that was paused sees the loss at
    // once.
    const { layer } = this.#init;
    const onSeen = (reason: unknown): void => {
      if (!RELEASES.has(reason as Error)) reportAbortSeen(layer, reason);
    };
    const signal = liveSignal(own.signal, () => void session.aborted, onSeen);
    if (this.#endReason !== undefined) {
      abort(this.#endedError(this.#endReason));
      return { signal, stop: () => {}, abort };
    }
    const { signal: end, stop } = layer.anySignal([session, this.#closing]);
    const onEnd = (): void => {
      if (session.aborted) return abort(this.#lostError(session.reason));
      this.#stopReason ??= this.#shutdownError(end.reason);
      abort(this.#stopReason);
    };
    if (end.aborted) onEnd();
    else end.addEventListener("abort", onEnd, { once: true });
    if (this.#stopReason !== undefined) abort(this.#stopReason);
    return { signal, stop, abort };
  }

  #shutdownError(cause: unknown): QuorateError {
    const what = "its connection is being closed";
    const remedy =
      "Finish the work and release. The hold lasts until then, or until the connection has closed.";
    return fail("SHUTDOWN", { object: this.#init.object, what, remedy }, cause);
  }

  /** Adds the object's name and the token to the error that ended the session. */
  #lostError(reason: unknown): unknown {
    if (!QuorateError.is(reason)) return reason;
    const { failure, cause }: QuorateError = reason;
    const what = `${failure.what}; its token was ${this.token}`;
    return new QuorateError({ ...failure, object: this.#init.object, what }, cause);
  }

  #endedError(what: string): QuorateError {
    const remedy = "Acquire it again to continue.";
    const error = fail("CANCELLED", { object: this.#init.object, what, remedy });
    RELEASES.add(error);
    return error;
  }

  #publishRelease(acquiredAt: number): void {
    const { layer, session } = this.#init;
    const isLost = session.signal.aborted && !QuorateError.is(session.signal.reason, "SHUTDOWN");
    const heldMs = layer.clock.monotonicMs() - acquiredAt;
    const outcome = isLost ? "lost" : "released";
    layer.channels?.release.publish({ ...subjectOf(this.#init), outcome, heldMs });
  }

  async #end(what: string): Promise<void> {
    this.#endReason = what;
    this.#wasReleasedInTime = !this.#init.session.signal.aborted;
    if (this.#acquiredAt !== undefined) this.#publishRelease(this.#acquiredAt);
    if (this.#linked !== undefined) this.#linked.abort(this.#endedError(what));
    this.#ending?.abort();
    this.#endWork();
    try {
      await retryRelease(this.#init.layer, this.session, this.#init.release);
    } finally {
      this.#linked?.stop();
      this.#done();
    }
  }
}

/**
 * Reports whether aborting `signal` caused `error`. Searches the error and its causes for the abort
 * reason or an AbortError. After a release, an AbortError does not count. It may come from another
 * signal, if the work released the lock in a `finally` block.
 */
export function isCausedByAbort(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted) return false;
  const isReleased = RELEASES.has(signal.reason as Error);
  const isAbortError = ({ name }: Error): boolean => name === "AbortError" && !isReleased;
  return hasCause(error, (each) => each === signal.reason || isAbortError(each));
}

/** Reports whether `error` or one of its causes matches. */
function hasCause(error: unknown, matches: (each: Error) => boolean): boolean {
  for (let each = error, left = 8; each instanceof Error && left > 0; each = each.cause, left--)
    if (matches(each)) return true;
  return false;
}

interface LinkedSignal {
  readonly signal: AbortSignal;
  readonly stop: () => void;
  readonly abort: (reason: unknown) => void;
}
