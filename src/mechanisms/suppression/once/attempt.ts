/** Calls the work that `once` runs, and builds its argument. */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, type QuorateError } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { enclosing, runInside } from "../../kit/holds/enclosing.ts";
import { HandlerSignal } from "../../kit/holds/handler-signal.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";

/** The argument passed to the work function. */
export interface OnceAttempt<Key = string> {
  /**
   * Identical for all attempts, even if the backend loses the record. Pass it to the downstream
   * service as the idempotency key. Only `forget` changes it. Do not use it as a permanent id.
   * After `keepMs`, a new call with this key gets the key's first `effectKey` again.
   *
   * With `tx`, write `await effectKey`. That records the attempt outside the transaction, and throws
   * UNAVAILABLE if Quorate gets no connection.
   */
  readonly effectKey: Key;
  /** The attempt number, starting at 1. It increases after an attempt with an unknown outcome. */
  readonly attempt: number;
  /**
   * Aborts when this process has lost the claim (LOST), or `close` waits no longer (SHUTDOWN). Work
   * that has seen the abort has an unknown outcome, even if it returns: the call throws the reason,
   * which is indefinite.
   */
  readonly signal: AbortSignal;
  /**
   * Declares that this attempt definitely had no effect. The result is not stored, so the next call
   * runs the work again, with a new `effectKey`. If an earlier attempt had an unknown outcome, the
   * next call reuses the same `effectKey`. The outcome of an attempt whose `tx` rolls back is unknown.
   */
  readonly forget: () => void;
}

/**
 * The HTTP middleware sets this if the response may never end. The next renewal stores it, and
 * `resolve` then accepts the running key.
 */
export interface Resolvable {
  isResolvable?: true;
}

/** What the work sees of its attempt. */
export class Attempt implements OnceAttempt, Resolvable {
  /**
   * `signal` is an own property, so that a spread copies it. All attempts share its getter. In V8, a
   * getter in an object literal keeps everything that it refers to alive until a full collection.
   */
  static readonly #SIGNAL: PropertyDescriptor = {
    enumerable: true,
    get(this: Attempt) {
      return this.#signal.get();
    },
  };
  readonly effectKey: string;
  readonly attempt: number;
  readonly forget: () => void;
  declare readonly signal: AbortSignal;
  declare isResolvable?: true;
  readonly #signal: WorkSignal;

  constructor(
    { effectKey, attempt }: Pick<OnceAttempt, "effectKey" | "attempt">,
    signal: WorkSignal,
    forget: () => void,
  ) {
    this.effectKey = effectKey;
    this.attempt = attempt;
    this.forget = forget;
    this.#signal = signal;
    Object.defineProperty(this, "signal", Attempt.#SIGNAL);
  }
}

/** The signal of the work. Until `end`, it also aborts when the connection closes. */
export class WorkSignal extends HandlerSignal {
  readonly #on: PrimitiveObject;
  #hasEnded = false;
  #stopListening: (() => void) | undefined;

  constructor(on: PrimitiveObject, check: () => void) {
    super(on.layer, check);
    this.#on = on;
  }

  /** Short work rarely reads its signal, so only the first read listens to the connection. */
  override get(): AbortSignal {
    if (this.#hasEnded) return super.get();
    const { closing } = this.#on.layer;
    const shutDown = (): void => this.abort(shutdownError(this.#on));
    if (closing.aborted) shutDown();
    else this.#stopListening ??= onAbort(closing, shutDown);
    return super.get();
  }

  end(): void {
    this.#hasEnded = true;
    this.#stopListening?.();
  }
}

/** What the work of a key holds, as its `Frame` shows it to the calls that it makes. */
export class KeyHold {
  readonly #on: PrimitiveObject;
  readonly #key: Bytes;

  constructor(on: PrimitiveObject, key: Bytes) {
    this.#on = on;
    this.#key = key;
  }

  /** Reports whether the work of `key` encloses the calling code, and still runs. */
  static encloses({ layer }: PrimitiveObject, key: Bytes): boolean {
    return enclosing(layer).some(({ hold }) => {
      if (!(hold instanceof KeyHold) || hold.#key !== key) return false;
      const { keyspace, prefix } = hold.#on.layer;
      return keyspace === layer.keyspace && prefix === layer.prefix;
    });
  }
}

/** Calls the work of `key`. If the work returns after it has seen an abort, throws its reason. */
export async function callWork(
  on: PrimitiveObject,
  key: Bytes,
  signal: WorkSignal,
  work: () => unknown,
): Promise<unknown> {
  // The work may watch the signal of an enclosing job or lock instead of its own.
  let otherReason: unknown;
  const onAbortSeen = (reason: unknown): void => void (otherReason ??= reason);
  const frame = { isHandler: true, hold: new KeyHold(on, key), onAbortSeen, hasEnded: false };
  const untrack = on.layer.trackHandler();
  try {
    const value = await runInside(on.layer, frame, work);
    const seen = signal.seenReason ?? otherReason;
    if (seen !== undefined) throw seen;
    return value;
  } finally {
    frame.hasEnded = true;
    untrack();
  }
}

/** The reason of the work's signal when the connection closes. */
function shutdownError({ object, layer }: PrimitiveObject): QuorateError {
  const what = "its connection is being closed";
  const remedy = "Stop the work. Its outcome is unknown.";
  return fail("SHUTDOWN", { object, what, remedy, outcome: "indefinite" }, layer.closing.reason);
}
