/**
 * The cause, effect and remedy of each error code. `quorate help CODE` and
 * `docs/reference/errors.md` are generated from this table.
 *
 * Invariants:
 * - I1 Every code in `base/errors.ts` has exactly one row. The type enforces this.
 * - I2 The outcome and retry policy come from `ERROR_CODES` and are not repeated here.
 */
import { ERROR_CODES, type ErrorCode } from "../base/errors.ts";

/** The help text for an error code. */
export interface ErrorHelp {
  /** Why the error occurs. */
  readonly cause: string;
  /** Whether the operation took effect. */
  readonly effect: string;
  /** How to fix the problem. */
  readonly remedy: string;
}

const NO_EFFECT = "Nothing was changed.";
const UNKNOWN_EFFECT = "The operation may have happened.";

export const ERROR_HELP: Readonly<Record<ErrorCode, ErrorHelp>> = {
  ABORTED: {
    cause: "The caller's signal was aborted while the call waited.",
    effect:
      "If the outcome is definite, nothing happened. If it is indefinite, the operation may have happened.",
    remedy: "If it is indefinite, check the current state before you repeat the operation.",
  },
  TIMEOUT: {
    cause: "The backend did not respond within timeoutMs.",
    effect: `${UNKNOWN_EFFECT} If the request was never sent, the outcome is definite.`,
    remedy:
      "Check that the server runs and is not overloaded (quorate status, quorate doctor), or raise --timeout-ms.",
  },
  UNAVAILABLE: {
    cause:
      "The backend cannot be reached, or the connection broke during the call. Or the circuit breaker of a policy is open.",
    effect: `${UNKNOWN_EFFECT} If the request was never sent, the outcome is definite.`,
    remedy:
      "Check the URL, and check that the server runs (quorate status). Then try again with backoff.",
  },
  CLOSED: {
    cause: "The connection, handle or watch was closed earlier in this program.",
    effect: NO_EFFECT,
    remedy: "Keep the connection open while you use it. The message names what was closed.",
  },
  INVALID: {
    cause: "An argument is invalid, such as an empty key, a negative limit or an unknown option.",
    effect: NO_EFFECT,
    remedy: "Correct the argument that the message names.",
  },
  CONFIG: {
    cause: "A flag, environment variable or key of the configuration file has an invalid value.",
    effect: "Nothing was started.",
    remedy: "Correct the value that the message names. quorate serve --help lists all settings.",
  },
  GUARANTEE: {
    cause: "The backend guarantees less than the primitive needs or the program asked for.",
    effect: NO_EFFECT,
    remedy:
      "Use a backend with this guarantee, or accept the weaker one explicitly. For Redis, add ?accept=best-effort to the URL. quorate redis doctor shows what makes a server weak.",
  },
  BACKEND_MISSING: {
    cause: "The URL needs a client package that is not installed or failed to load.",
    effect: NO_EFFECT,
    remedy: "Install the package, or keep it out of your bundle, as the message says.",
  },
  LOST: {
    cause:
      "The session or the claim was not renewed in time, because the network failed, the process was paused, or its event loop was blocked.",
    effect:
      "You no longer hold the lock, permit or leadership, and another client may hold it. Guarded writes with the old token are refused.",
    remedy:
      "Stop the work when held.signal aborts. Move CPU-heavy work off the event loop, or raise sessionTtlMs.",
  },
  EXPIRED: {
    cause: "The lease expired at the backend.",
    effect: "You no longer hold the lease.",
    remedy: "Acquire it again. If this happens under load, raise the TTL.",
  },
  CANCELLED: {
    cause: "This process or another one cancelled the work.",
    effect: "The work was asked to stop. Its earlier effects are not undone.",
    remedy: "None. The cancellation was intended.",
  },
  REVOKED: {
    cause: "A process called revoke() on your lock, or your partition or shard is moving.",
    effect: "You still hold it.",
    remedy: "Finish the current work. Then release the lock, or return from the callback.",
  },
  SHUTDOWN: {
    cause: "The server or this process is shutting down and accepts no new requests.",
    effect: "Nothing was changed, unless the outcome is indefinite. Then the work had begun.",
    remedy: "Try again with backoff, at another server or when this one is back.",
  },
  DEADLOCK: {
    cause:
      "Clients ahead in the queue are waiting for a lock that this client holds (see the within option). Or a callback waits for its own lock or idempotency key.",
    effect:
      "Nothing was acquired, and this client left the queue. It keeps the locks that it already held.",
    remedy:
      "Release your locks and retry after a random delay. Pass the within option wherever you nest locks.",
  },
  STALE_TOKEN: {
    cause: "A guarded write had a lower fencing token than an earlier write.",
    effect: "The write was refused, because there is a newer holder.",
    remedy: "Stop this work and acquire the lock again. Do not retry with the same token.",
  },
  TX_ELSEWHERE: {
    cause: "The transaction given as tx is not in the database where Quorate keeps its state.",
    effect: NO_EFFECT,
    remedy: "Roll the transaction back. Connect Quorate to the same PostgreSQL database.",
  },
  MOVED: {
    cause:
      "The command quorate migrate has closed this store, or is still loading it. The message names the other store.",
    effect: NO_EFFECT,
    remedy:
      "Connect to the new store once the move has ended. If the move is cancelled, the old store works again.",
  },
  CONTENTION: {
    cause: "Other clients changed the same keys each time the transaction was tried.",
    effect: NO_EFFECT,
    remedy:
      "Retry with backoff, use fewer keys, or use a Quorate server, which runs transactions at the leader.",
  },
  OVERLOADED: {
    cause:
      "There are too many requests in progress, or too many bytes in the queue. Or the bulkhead of a policy is full, or a queue or saga has reached maxWaiting.",
    effect: NO_EFFECT,
    remedy:
      "Retry with backoff, or send fewer requests at a time. quorate doctor shows whether the disk is slow.",
  },
  NOT_LEADER: {
    cause:
      "This member is not the leader, or stopped being the leader before it handled the request.",
    effect: NO_EFFECT,
    remedy: "Try again. The client finds the leader.",
  },
  LEADER_CHANGED: {
    cause: "The leader changed after the request was written and before it was committed.",
    effect: UNKNOWN_EFFECT,
    remedy:
      "Check the current state before you repeat the operation. The SDK repeats requests safely by itself.",
  },
  CALLER_UNKNOWN: {
    cause: "The client was disconnected for so long that the server forgot its earlier requests.",
    effect: UNKNOWN_EFFECT,
    remedy: "Check the current state before you repeat the operation.",
  },
  PROCEDURE_UNKNOWN: {
    cause:
      "The server does not know this operation. The client is newer than the server, or more than one release older.",
    effect: NO_EFFECT,
    remedy: "Upgrade the server first, then its clients. See docs/guide/upgrade.md.",
  },
  QUOTA: {
    cause:
      "The store is full: new data is refused at 85 % of --quota-bytes. Or etcd or the disk of PostgreSQL is full. Or a tenant has reached its own quota. Or a mesh has too many objects or presence entries.",
    effect:
      "The write was refused. Only etcd may still have applied it, and the error is then indefinite. Reads and deletes still work. On a Quorate store, so do workers, expiry, locks and elections.",
    remedy:
      "A Quorate store accepts data again as soon as it has room. Wait for workers and expiry, delete data, or raise --quota-bytes. The log names the largest objects. On PostgreSQL, free some disk space. For a tenant, raise quotaBytes in its token or permission. GET /v1/status?usage=true shows a tenant what it stores.",
  },
  COMPACTED: {
    cause: "The requested revision is older than the history that is kept.",
    effect: NO_EFFECT,
    remedy:
      "Read the current state, then watch from the next revision. To keep more history, raise --history-keep.",
  },
  FUTURE_REVISION: {
    cause: "The requested revision is higher than the current one.",
    effect: NO_EFFECT,
    remedy:
      "Read without a revision. If the revision did exist, the store was replaced by an older copy.",
  },
  TOO_LARGE: {
    cause: "A request, key or value is larger than the limit that the message names.",
    effect: NO_EFFECT,
    remedy:
      "Split it, or store the data elsewhere and keep only a reference here. If a rate limit's queue is too long for `reserve`, use `wait` or a shorter `waitMs`.",
  },
  TOO_MANY_OPERATIONS: {
    cause: "A transaction has too many operations.",
    effect: NO_EFFECT,
    remedy: "Split it into several transactions.",
  },
  DUPLICATE_KEY: {
    cause: "One transaction writes the same key twice.",
    effect: NO_EFFECT,
    remedy: "Write each key once per transaction.",
  },
  KEY_NOT_FOUND: {
    cause:
      "A write that keeps the current value or lease found no such key. Or a replicated object was destroyed.",
    effect: NO_EFFECT,
    remedy:
      "Create the key first, or give value and lease. For a destroyed object, use another name.",
  },
  LEASE_NOT_FOUND: {
    cause: "The lease does not exist. It expired, was revoked, or was never created.",
    effect: NO_EFFECT,
    remedy: "Create a new lease (quorate lease grant).",
  },
  LEASE_EXISTS: {
    cause: "There is already a lease with this id.",
    effect: NO_EFFECT,
    remedy: "Leave out the id. The server then chooses one.",
  },
  LEASE_TTL: {
    cause: "The TTL of the lease is too short or too long.",
    effect: NO_EFFECT,
    remedy: "Give a TTL above zero and below the limit in the message.",
  },
  UNAUTHENTICATED: {
    cause: "Authentication is enabled, and the client gave no user, or a wrong password or token.",
    effect: NO_EFFECT,
    remedy:
      "Give --user NAME:PASSWORD or set QUORATE_USER. In programs, pass credentials to connect().",
  },
  PERMISSION_DENIED: {
    cause: "The roles of the user do not allow it to read or write all keys of the request.",
    effect: NO_EFFECT,
    remedy:
      "Ask an administrator to add the permission to a role of the user (quorate auth role grant).",
  },
  AUTH_STALE: {
    cause: "Users or roles changed while the request was being handled.",
    effect: NO_EFFECT,
    remedy: "Try again. A client with a signed token must authenticate again first.",
  },
  AUTH_REFUSED: {
    cause:
      "The change of users or roles is not possible: a name exists already or does not exist, or there would be no root.",
    effect: NO_EFFECT,
    remedy:
      "Check quorate auth user list and quorate auth role list, and correct the name in the message.",
  },
  SLOW_CONSUMER: {
    cause: "The watch was too slow, and the server no longer has the events that come next.",
    effect:
      "No event was skipped before the watch ended. The error contains the revision to resume from.",
    remedy: "Watch again from resumeRevision, and read faster.",
  },
  LAYOUT: {
    cause: "The store has the format of another release, or a record is unreadable.",
    effect: NO_EFFECT,
    remedy:
      "Upgrade this program or the store, or find out which program writes under this prefix. See docs/guide/upgrade.md.",
  },
  PROTOCOL: {
    cause: "The other side does not speak the protocol of Quorate.",
    effect: UNKNOWN_EFFECT,
    remedy: "Check that the URL is that of a Quorate server with a compatible version.",
  },
  DATA_DIR_IN_USE: {
    cause:
      "Another process has the data directory open. A server cannot share it. A program can, but the other process belongs to another user, has an incompatible version or does not respond.",
    effect: "Nothing was opened.",
    remedy:
      "Connect to that process (the message contains its URL), stop it, or use another directory.",
  },
  DAMAGED: {
    cause:
      "A file in the data directory is damaged. A crash alone does not cause this. Or fromBytes() was given damaged bytes, or an erasure code was given too few intact fragments. Or the snapshot of a replicated object is damaged. Or Redis has lost keys of the store. Or a new store has taken its place on Redis or PostgreSQL.",
    effect: "The directory was not opened and not changed.",
    remedy:
      "Copy the directory and run quorate log inspect DIR. Check the disk, then restore a backup into a new directory. For Redis, run quorate redis doctor. To use a new store, restart the program.",
  },
  DISK: {
    cause: "A write or a flush to the data directory failed, or the disk is full.",
    effect: `The server stopped before acknowledging. ${UNKNOWN_EFFECT}`,
    remedy: "Free space or replace the disk, run quorate doctor, and start again.",
  },
  ADDRESS_IN_USE: {
    cause: "Another process listens on the address.",
    effect: "Nothing was started.",
    remedy:
      "Stop that process, or give another --listen. quorate doctor shows whether the process is a Quorate server.",
  },
  BUG: {
    cause: "Quorate found a bug in itself and stopped, to protect the data.",
    effect: UNKNOWN_EFFECT,
    remedy: "Keep the log and a copy of the data directory, report the bug, and restart.",
  },
};

/** Returns the output of `quorate help CODE`. */
export function errorHelp(code: ErrorCode): string {
  const { outcome, retry } = ERROR_CODES[code];
  const { cause, effect, remedy } = ERROR_HELP[code];
  const again = {
    never: "not without a change",
    now: "at once",
    backoff: "with backoff",
  }[retry];
  return [
    `${code} (usually ${outcome})`,
    "",
    `Cause    ${cause}`,
    `Effect   ${effect}`,
    `Remedy   ${remedy}`,
    `Retry    ${again}`,
  ].join("\n");
}

/** Returns the content of `docs/reference/errors.md`. */
export function errorReference(): string {
  const codes = Object.keys(ERROR_HELP) as ErrorCode[];
  const sections = codes.map((code) => {
    const { outcome, retry } = ERROR_CODES[code];
    const { cause, effect, remedy } = ERROR_HELP[code];
    return `## ${code}\n\nUsually ${outcome}; retry: ${retry}.\n\n- **Cause.** ${cause}\n- **Effect.** ${effect}\n- **Remedy.** ${remedy}\n`;
  });
  return `# Error codes\n\n${INTRODUCTION}\n\n${sections.join("\n")}`;
}

const INTRODUCTION = `Each error has one of these codes and an outcome. *Definite* means that the operation certainly did not happen.
*Indefinite* means that it may have happened. The outcome here is the usual one; the error itself contains the actual outcome.
\`quorate help CODE\` prints the same text.`;
