/**
 * `QuorateError`, the only public error class.
 *
 * Every error has a code. It also says whether the operation may have happened, whether to retry,
 * which object is affected and what to do. An expected result, such as a lock being taken, is a
 * return value. A bug is an `AssertionFailure`. The mappings to gRPC and HTTP statuses are in
 * `server`.
 *
 * Invariants:
 * - I1 The codes form a closed union, and `docs/reference/errors.md` describes each code.
 * - I2 An error of unknown origin is indefinite.
 * - I3 The message begins with the code and the outcome.
 *
 * Source: Maelstrom's protocol document, for definite and indefinite errors.
 */

/** All error codes. */
export type ErrorCode =
  | "ABORTED"
  | "TIMEOUT"
  | "UNAVAILABLE"
  | "CLOSED"
  | "INVALID"
  | "CONFIG"
  | "GUARANTEE"
  | "BACKEND_MISSING"
  | "LOST"
  | "EXPIRED"
  | "CANCELLED"
  | "SHUTDOWN"
  | "STALE_TOKEN"
  | "CONTENTION"
  | "OVERLOADED"
  | "NOT_LEADER"
  | "LEADER_CHANGED"
  | "CALLER_UNKNOWN"
  | "PROCEDURE_UNKNOWN"
  | "QUOTA"
  | "COMPACTED"
  | "FUTURE_REVISION"
  | "TOO_LARGE"
  | "TOO_MANY_OPERATIONS"
  | "DUPLICATE_KEY"
  | "KEY_NOT_FOUND"
  | "LEASE_NOT_FOUND"
  | "LEASE_EXISTS"
  | "LEASE_TTL"
  | "UNAUTHENTICATED"
  | "PERMISSION_DENIED"
  | "AUTH_STALE"
  | "AUTH_REFUSED"
  | "SLOW_CONSUMER"
  | "LAYOUT"
  | "PROTOCOL"
  | "DATA_DIR_IN_USE"
  | "DAMAGED"
  | "DISK"
  | "BUG"
  | "ADDRESS_IN_USE"
  | "DEADLOCK"
  | "REVOKED"
  | "TX_ELSEWHERE"
  | "MOVED";
/** The default outcome and retry advice for each code. An individual error can override them. */
export const ERROR_CODES: Readonly<
  Record<ErrorCode, { readonly outcome: Outcome; readonly retry: Retry }>
> = {
  ABORTED: { outcome: "indefinite", retry: "never" },
  TIMEOUT: { outcome: "indefinite", retry: "backoff" },
  UNAVAILABLE: { outcome: "indefinite", retry: "backoff" },
  CLOSED: { outcome: "definite", retry: "never" },
  INVALID: { outcome: "definite", retry: "never" },
  CONFIG: { outcome: "definite", retry: "never" },
  GUARANTEE: { outcome: "definite", retry: "never" },
  BACKEND_MISSING: { outcome: "definite", retry: "never" },
  LOST: { outcome: "definite", retry: "never" },
  EXPIRED: { outcome: "definite", retry: "never" },
  CANCELLED: { outcome: "definite", retry: "never" },
  SHUTDOWN: { outcome: "definite", retry: "backoff" },
  STALE_TOKEN: { outcome: "definite", retry: "never" },
  CONTENTION: { outcome: "definite", retry: "backoff" },
  OVERLOADED: { outcome: "definite", retry: "backoff" },
  NOT_LEADER: { outcome: "definite", retry: "now" },
  LEADER_CHANGED: { outcome: "indefinite", retry: "now" },
  CALLER_UNKNOWN: { outcome: "indefinite", retry: "never" },
  PROCEDURE_UNKNOWN: { outcome: "definite", retry: "never" },
  QUOTA: { outcome: "definite", retry: "never" },
  COMPACTED: { outcome: "definite", retry: "never" },
  FUTURE_REVISION: { outcome: "definite", retry: "never" },
  TOO_LARGE: { outcome: "definite", retry: "never" },
  TOO_MANY_OPERATIONS: { outcome: "definite", retry: "never" },
  DUPLICATE_KEY: { outcome: "definite", retry: "never" },
  KEY_NOT_FOUND: { outcome: "definite", retry: "never" },
  LEASE_NOT_FOUND: { outcome: "definite", retry: "never" },
  LEASE_EXISTS: { outcome: "definite", retry: "never" },
  LEASE_TTL: { outcome: "definite", retry: "never" },
  UNAUTHENTICATED: { outcome: "definite", retry: "never" },
  PERMISSION_DENIED: { outcome: "definite", retry: "never" },
  AUTH_STALE: { outcome: "definite", retry: "now" },
  AUTH_REFUSED: { outcome: "definite", retry: "never" },
  SLOW_CONSUMER: { outcome: "definite", retry: "now" },
  LAYOUT: { outcome: "definite", retry: "never" },
  PROTOCOL: { outcome: "indefinite", retry: "never" },
  DATA_DIR_IN_USE: { outcome: "definite", retry: "never" },
  DAMAGED: { outcome: "definite", retry: "never" },
  DISK: { outcome: "indefinite", retry: "never" },
  BUG: { outcome: "indefinite", retry: "never" },
  ADDRESS_IN_USE: { outcome: "definite", retry: "never" },
  DEADLOCK: { outcome: "definite", retry: "never" },
  REVOKED: { outcome: "definite", retry: "never" },
  TX_ELSEWHERE: { outcome: "definite", retry: "never" },
  MOVED: { outcome: "definite", retry: "never" },
};

/** Whether the operation certainly did not happen (`definite`) or may have (`indefinite`). */
export type Outcome = "definite" | "indefinite";
/**
 * When a retry can succeed: immediately (`now`), after a delay (`backoff`), or only after the cause
 * is fixed (`never`).
 */
export type Retry = "never" | "now" | "backoff";

/**
 * An error as plain data. This form is sent over the wire and returned by the synchronous modules.
 */
export interface Failure {
  readonly code: ErrorCode;
  readonly outcome: Outcome;
  readonly retry: Retry;
  /** The affected object, such as `lock orders/42`, `key a/b` or `data directory ./.quorate`. */
  readonly object: string;
  /** Describes the problem in one sentence, without the object or a full stop. */
  readonly what: string;
  /** The current holder of the object, if a holder blocked the operation. */
  readonly holder?: string | undefined;
  /** One sentence on how to fix the problem. */
  readonly remedy: string;
  /** Machine-readable details, such as `compactRevision`. */
  readonly details?: Readonly<Record<string, string | number | boolean>> | undefined;
}

/**
 * The fields for creating a `Failure`. The defaults for `outcome` and `retry` come from
 * `ERROR_CODES`.
 */
export interface FailureInit {
  readonly object: string;
  readonly what: string;
  readonly remedy: string;
  readonly outcome?: Outcome | undefined;
  readonly retry?: Retry | undefined;
  readonly holder?: string | undefined;
  readonly details?: Readonly<Record<string, string | number | boolean>> | undefined;
}

/** Creates a `Failure` with the given code. */
export function failure(code: ErrorCode, init: FailureInit): Failure {
  const usual = ERROR_CODES[code];
  return {
    code,
    outcome: init.outcome ?? usual.outcome,
    retry: init.retry ?? usual.retry,
    object: init.object,
    what: init.what,
    remedy: init.remedy,
    ...(init.holder === undefined ? {} : { holder: init.holder }),
    ...(init.details === undefined ? {} : { details: init.details }),
  };
}

const BRAND: unique symbol = Symbol.for("quorate.error") as never;

/** The error that every public function throws. Narrow with `QuorateError.is(error, "LOST")`. */
export class QuorateError extends Error {
  /** A bundler renames the class, and Node prints the name of an uncaught error's class. */
  static override readonly name: string = "QuorateError";
  override readonly name: string;
  readonly code: ErrorCode;
  readonly outcome: Outcome;
  readonly retry: Retry;
  readonly object: string;
  readonly holder: string | undefined;
  readonly help: string;
  readonly details: Readonly<Record<string, string | number | boolean>>;
  readonly failure: Failure;
  /** Set if your work has returned this value, although it had lost its lock. */
  declare readonly value?: unknown;

  constructor(from: Failure, cause?: unknown) {
    super(describe(from), cause === undefined ? undefined : { cause });
    this.name = from.code === "ABORTED" ? "AbortError" : "QuorateError";
    this.code = from.code;
    this.outcome = from.outcome;
    this.retry = from.retry;
    this.object = from.object;
    this.holder = from.holder;
    this.help = from.remedy;
    this.details = from.details ?? {};
    this.failure = from;
    Object.defineProperty(this, BRAND, { value: true });
  }

  /**
   * Reports whether `error` is a `QuorateError`. If `code` is given, the error must also have that
   * code. Errors from another copy of the package are recognised too.
   */
  static is(error: unknown, code?: ErrorCode): error is QuorateError {
    if (typeof error !== "object" || error === null || !(BRAND in error)) return false;
    return code === undefined || (error as unknown as QuorateError).code === code;
  }

  /** Makes `instanceof` work across copies of the package, such as the ESM and CommonJS builds. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    // A subclass inherits this method, and must match only its own instances.
    if (this !== QuorateError) return Function.prototype[Symbol.hasInstance].call(this, value);
    return QuorateError.is(value);
  }
}

function describe(from: Failure): string {
  const holder = from.holder === undefined ? "" : ` Held by ${from.holder}.`;
  return `${from.code} (${from.outcome}) ${from.object}: ${from.what}.${holder} ${from.remedy} quorate help ${from.code}`;
}

/** Creates a `QuorateError`. Usage: `throw fail("INVALID", {…})`. */
export function fail(code: ErrorCode, init: FailureInit, cause?: unknown): QuorateError {
  return new QuorateError(failure(code, init), cause);
}

/**
 * Converts a thrown value to a `Failure`. Anything other than a `QuorateError` becomes an
 * indefinite UNAVAILABLE.
 */
export function asFailure(error: unknown, object: string): Failure {
  if (QuorateError.is(error)) return error.failure;
  return failure("UNAVAILABLE", {
    object,
    what: `failed with an unexpected error: ${error instanceof Error ? error.message : String(error)}`,
    remedy: "Read the state before trying again.",
  });
}
