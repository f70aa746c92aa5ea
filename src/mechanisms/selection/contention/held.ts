/**
 * What is held through a session: a token, a signal, and how to let go.
 *
 * Invariants: I1 after `release` begins, `signal` is aborted and nothing renews it. I2 disposal is idempotent, bounded in
 * time and never throws. I3 `token` grows with every owner of the object: a guard refuses a lower one.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import type { Compare } from "../../../contract/requests.ts";
import type { CommitmentLayer, Session } from "../../../contract/layer.ts";
import { liveSignal } from "../../membership/session/live-signal.ts";

declare const tokenBrand: unique symbol;
/** A fencing token: a safe integer, larger for each later owner. */
export type FencingToken = number & { readonly [tokenBrand]: "token" };

export interface HeldParts {
  readonly object: string;
  /** The contender's key; of one that is held by several names, all of them. */
  readonly keys: readonly [string, ...string[]];
  readonly created: number;
  readonly token: number;
  readonly session: Session;
  readonly layer: CommitmentLayer;
  readonly release: () => Promise<void>;
  /** Listens for a revocation until `stop` aborts. */
  readonly revoked?: ((stop: AbortSignal) => Promise<QuorateError | undefined>) | undefined;
}

export class Held implements AsyncDisposable {
  readonly ok = true;
  readonly token: FencingToken;
  /** The contender's key, for guards that check who holds. */
  readonly key: string;
  /** All of them, of what is held by several names. */
  readonly keys: readonly string[];
  readonly created: number;
  readonly #parts: HeldParts;
  readonly #done: () => void;
  #following: Following | undefined;
  /** How it ended. */
  #over: string | undefined;
  /** It may be another's by now. */
  #inDoubt = false;
  /** Why its work was asked to stop: it is still held. */
  #asked: QuorateError | undefined;
  #ending: AbortController | undefined;
  #releasing: Promise<void> | undefined;

  constructor(parts: HeldParts) {
    this.#parts = parts;
    this.token = parts.token as FencingToken;
    this.key = parts.keys[0];
    this.keys = parts.keys;
    this.created = parts.created;
    this.#done = parts.layer.busy();
    if (parts.revoked !== undefined) void this.#listen(parts.revoked, this.ending);
  }

  /**
   * Aborts when this is no longer held, or when its work is asked to stop. The reason is a `QuorateError`: LOST or EXPIRED (its
   * session has ended), CANCELLED (it was released or handed over), REVOKED (another process asked for it) or SHUTDOWN (the
   * connection is being closed). After REVOKED and SHUTDOWN it is still held until it is released; `assertHeld` tells.
   */
  get signal(): AbortSignal {
    this.#following ??= this.#follow(this.#parts.session.signal);
    return this.#following.signal;
  }

  /** Milliseconds in which it is certainly still owned; 0 while it is being handed over. */
  remainingMs(): number {
    return this.#over !== undefined || this.#inDoubt ? 0 : this.#parts.session.remainingMs();
  }

  /** Throws the reason of the loss (LOST, EXPIRED, SHUTDOWN, CANCELLED; definite) if it is no longer owned. */
  assertHeld(): void {
    const { signal } = this;
    if (!signal.aborted) return;
    if (signal.reason !== this.#asked) throw signal.reason;
    // Being asked to stop has taken nothing: only what came after it has.
    const session = this.#parts.session.signal;
    if (this.#over !== undefined) throw this.#ended(this.#over);
    if (session.aborted) throw this.#lost(session.reason);
  }

  /**
   * What must be true for this to be held: a comparison for a transaction of the keyspace, which is then refused once it has
   * been released, handed over or lost, however late it comes.
   */
  condition(): Compare {
    const key = (this.#parts.layer.prefix + this.key) as Bytes;
    return { key, result: "equal", target: { kind: "create", value: this.created } };
  }

  /** The connection through which `held` is held. */
  static layerOf(held: Held): CommitmentLayer {
    return held.#parts.layer;
  }

  /** Aborts the signal of `held` with `reason`; it is held until it is released. */
  static askToStop(held: Held, reason: QuorateError): void {
    held.#asked ??= reason;
    held.#following?.abort(held.#asked);
  }

  /** Whether it is held through this connection, under this namespace. */
  isOf({ keyspace, prefix }: CommitmentLayer): boolean {
    const { layer } = this.#parts;
    return layer.keyspace === keyspace && layer.prefix === prefix;
  }

  /**
   * Releases it. Idempotent. Cost: one round trip and flush. If the backend does not confirm it within a second, this resolves and goes
   * on trying in the background for as long as the session lives.
   */
  release(): Promise<void> {
    return this.end("was released", this.#parts.release);
  }

  /** Ends the hold; `letGo` tells the backend, unless it knows. Only the first end counts. */
  protected end(what: string, release?: () => Promise<void>): Promise<void> {
    this.#releasing ??= this.#end(what, release);
    return this.#releasing;
  }

  /** While `inDoubt`, it is not certainly owned. */
  protected doubt(inDoubt: boolean): void {
    this.#inDoubt = inDoubt;
  }

  protected get session(): Session {
    return this.#parts.session;
  }

  /** Aborts when the hold ends, not when it is lost or revoked. */
  protected get ending(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.#over !== undefined) this.#ending.abort();
    return this.#ending.signal;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** Made when it is asked for: most of what is held for a moment is released without anybody having looked. */
  #follow(session: AbortSignal): Following {
    const own = new AbortController();
    const abort = (reason: unknown): void => own.abort(reason);
    // Looking at the session makes it look at the clock; its loss arrives here at once.
    const signal = liveSignal(own.signal, () => void session.aborted);
    if (this.#over !== undefined) {
      abort(this.#ended(this.#over));
      return { signal, stop: () => {}, abort };
    }
    const { layer } = this.#parts;
    const { signal: end, stop } = layer.follow([session, layer.closing]);
    const onEnd = (): void => {
      if (session.aborted) return abort(this.#lost(session.reason));
      this.#asked ??= this.#closing(end.reason);
      abort(this.#asked);
    };
    if (end.aborted) onEnd();
    else end.addEventListener("abort", onEnd, { once: true });
    if (this.#asked !== undefined) abort(this.#asked);
    return { signal, stop, abort };
  }

  #closing(cause: unknown): QuorateError {
    const what = "its connection is being closed";
    const remedy = "Finish and release it; it is held until then, or until closing has ended.";
    return fail("SHUTDOWN", { object: this.#parts.object, what, remedy }, cause);
  }

  /** Why the session is gone, told of what was held through it. */
  #lost(reason: unknown): unknown {
    if (!QuorateError.is(reason)) return reason;
    const { failure, cause }: QuorateError = reason;
    const what = `${failure.what}; its token was ${this.token}`;
    return new QuorateError({ ...failure, object: this.#parts.object, what }, cause);
  }

  #ended(what: string): QuorateError {
    const remedy = "Acquire it again to go on.";
    return fail("CANCELLED", { object: this.#parts.object, what, remedy });
  }

  async #listen(
    revoked: (stop: AbortSignal) => Promise<QuorateError | undefined>,
    stop: AbortSignal,
  ): Promise<void> {
    const { layer, session } = this.#parts;
    const following = layer.follow([stop, session.signal]);
    const asked = await revoked(following.signal).catch(() => undefined);
    following.stop();
    if (asked !== undefined) Held.askToStop(this, asked);
  }

  async #end(what: string, release: (() => Promise<void>) | undefined): Promise<void> {
    this.#over = what;
    if (this.#following !== undefined) this.#following.abort(this.#ended(what));
    this.#ending?.abort();
    try {
      await release?.();
    } finally {
      this.#following?.stop();
      this.#done();
    }
  }
}

interface Following {
  readonly signal: AbortSignal;
  readonly stop: () => void;
  readonly abort: (reason: unknown) => void;
}
