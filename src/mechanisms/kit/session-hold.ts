/**
 * What is held through a session: a token, a signal, and how to let go.
 *
 * Invariants: I1 after `release` begins, `signal` is aborted and nothing renews it. I2 disposal is idempotent, bounded in
 * time and never throws. I3 `token` grows with every owner of the object: a guard refuses a lower one.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import type { CommitmentLayer, Session } from "../../contract/layer.ts";
import type { Compare } from "../../contract/requests.ts";
import { liveSignal } from "./live-signal.ts";
import { retryRelease } from "./retry-release.ts";
import type { FencingToken } from "./token.ts";

export interface HoldInit {
  readonly object: string;
  /** The contender's key; of one that is held by several names, all of them. */
  readonly keys: readonly [string, ...string[]];
  readonly created: number;
  readonly token: FencingToken;
  readonly session: Session;
  readonly layer: CommitmentLayer;
  /** Sends one request that deletes the keys. It is retried until it succeeds, so it must be idempotent. */
  readonly release: () => Promise<unknown>;
}

export class Held implements AsyncDisposable {
  readonly ok = true;
  readonly token: FencingToken;
  /** The contender's key, for guards that check who holds. */
  readonly key: string;
  /** All of them, of what is held by several names. */
  readonly keys: readonly string[];
  readonly created: number;
  readonly #init: HoldInit;
  readonly #done: () => void;
  #linked: LinkedSignal | undefined;
  /** How it ended. */
  #endReason: string | undefined;
  /** It may be another's by now. */
  #inDoubt = false;
  /** Why its work was asked to stop: it is still held. */
  #stopReason: QuorateError | undefined;
  #ending: AbortController | undefined;
  #releasing: Promise<void> | undefined;

  constructor(init: HoldInit) {
    this.#init = init;
    this.token = init.token;
    this.key = init.keys[0];
    this.keys = init.keys;
    this.created = init.created;
    this.#done = init.layer.busy();
  }

  /**
   * Aborts when this is no longer held, or when its work is asked to stop. The reason is a `QuorateError`: LOST or EXPIRED (its
   * session has ended), CANCELLED (it was released or handed over), REVOKED (another process asked for it) or SHUTDOWN (the
   * connection is being closed). After REVOKED and SHUTDOWN it is still held until it is released; `assertHeld` tells.
   */
  get signal(): AbortSignal {
    this.#linked ??= this.#linkSignal(this.#init.session.signal);
    return this.#linked.signal;
  }

  /** Milliseconds in which it is certainly still owned; 0 while it is being handed over. */
  remainingMs(): number {
    return this.#endReason !== undefined || this.#inDoubt ? 0 : this.#init.session.remainingMs();
  }

  /** Throws the reason of the loss (LOST, EXPIRED, SHUTDOWN, CANCELLED; definite) if it is no longer owned. */
  assertHeld(): void {
    const { signal } = this;
    if (!signal.aborted) return;
    if (signal.reason !== this.#stopReason) throw signal.reason;
    // Being asked to stop has taken nothing: only what came after it has.
    const session = this.#init.session.signal;
    if (this.#endReason !== undefined) throw this.#endedError(this.#endReason);
    if (session.aborted) throw this.#lostError(session.reason);
  }

  /**
   * What must be true for this to be held: a comparison for a transaction of the keyspace, which is then refused once it has
   * been released, handed over or lost, however late it comes.
   */
  condition(): Compare {
    const key = (this.#init.layer.prefix + this.key) as Bytes;
    return { key, result: "equal", target: { kind: "create", value: this.created } };
  }

  /** Aborts the signal of `held` with `reason`; it is held until it is released. */
  static requestStop(held: Held, reason: QuorateError): void {
    held.#stopReason ??= reason;
    held.#linked?.abort(held.#stopReason);
  }

  /** Whether it is held through this connection, under this namespace. */
  belongsTo({ keyspace, prefix }: CommitmentLayer): boolean {
    const { layer } = this.#init;
    return layer.keyspace === keyspace && layer.prefix === prefix;
  }

  /**
   * Releases it. Idempotent. Cost: one round trip and flush. If the backend does not confirm it within a second, this resolves and goes
   * on trying in the background for as long as the session lives.
   */
  release(): Promise<void> {
    return this.end("was released", this.#init.release);
  }

  /** Ends the hold; `letGo` tells the backend, unless it knows. Only the first end counts. */
  protected end(what: string, release?: HoldInit["release"]): Promise<void> {
    this.#releasing ??= this.#end(what, release);
    return this.#releasing;
  }

  /** While `inDoubt`, it is not certainly owned. */
  protected setInDoubt(inDoubt: boolean): void {
    this.#inDoubt = inDoubt;
  }

  protected get session(): Session {
    return this.#init.session;
  }

  /** Aborts when the hold ends, not when it is lost or revoked. */
  protected get ending(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.#endReason !== undefined) this.#ending.abort();
    return this.#ending.signal;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** Made when it is asked for: most of what is held for a moment is released without anybody having looked. */
  #linkSignal(session: AbortSignal): LinkedSignal {
    const own = new AbortController();
    const abort = (reason: unknown): void => own.abort(reason);
    // Looking at the session makes it look at the clock; its loss arrives here at once.
    const signal = liveSignal(own.signal, () => void session.aborted);
    if (this.#endReason !== undefined) {
      abort(this.#endedError(this.#endReason));
      return { signal, stop: () => {}, abort };
    }
    const { layer } = this.#init;
    const { signal: end, stop } = layer.follow([session, layer.closing]);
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
    const remedy = "Finish and release it; it is held until then, or until closing has ended.";
    return fail("SHUTDOWN", { object: this.#init.object, what, remedy }, cause);
  }

  /** Why the session is gone, told of what was held through it. */
  #lostError(reason: unknown): unknown {
    if (!QuorateError.is(reason)) return reason;
    const { failure, cause }: QuorateError = reason;
    const what = `${failure.what}; its token was ${this.token}`;
    return new QuorateError({ ...failure, object: this.#init.object, what }, cause);
  }

  #endedError(what: string): QuorateError {
    const remedy = "Acquire it again to go on.";
    return fail("CANCELLED", { object: this.#init.object, what, remedy });
  }

  async #end(what: string, release: HoldInit["release"] | undefined): Promise<void> {
    this.#endReason = what;
    if (this.#linked !== undefined) this.#linked.abort(this.#endedError(what));
    this.#ending?.abort();
    try {
      if (release !== undefined) await retryRelease(this.#init.layer, this.session, release);
    } finally {
      this.#linked?.stop();
      this.#done();
    }
  }
}

/** Reports whether aborting `signal` caused `error`: the error or one of its causes is the abort reason or an AbortError. */
export function isCausedByAbort(error: unknown, signal: AbortSignal): boolean {
  if (!signal.aborted) return false;
  for (let each = error, left = 8; each instanceof Error && left > 0; each = each.cause, left--)
    if (each === signal.reason || each.name === "AbortError") return true;
  return false;
}

interface LinkedSignal {
  readonly signal: AbortSignal;
  readonly stop: () => void;
  readonly abort: (reason: unknown) => void;
}
