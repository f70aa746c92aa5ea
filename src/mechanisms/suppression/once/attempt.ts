/** The argument of the work that `once` runs. */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { HandlerSignal } from "../../kit/holds/claim.ts";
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
   * Aborts when this process has lost the claim (LOST), or the connection closes (SHUTDOWN). To give
   * up, throw. Work that returns is done. The reason is indefinite, because the work has begun.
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
    super(check);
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

/** The reason of the work's signal when the connection closes. */
export function shutdownError({ object, layer }: PrimitiveObject): QuorateError {
  const what = "its connection is being closed";
  const remedy = "Finish the work, or throw to give up.";
  return fail("SHUTDOWN", { object, what, remedy, outcome: "indefinite" }, layer.closing.reason);
}
