/** Maps the errors of Redis and of the script to Quorate errors. */
import {
  failure,
  QuorateError,
  type ErrorCode,
  type Failure,
  type Outcome,
} from "../../base/errors.ts";
import { RedisError } from "../../base/ports/redis.ts";
import { replacedFailure } from "../../contract/gone.ts";
import { movedFailure, type MovePhase } from "../../contract/move.ts";
import type { Faults } from "../commands/dialect.ts";
import { reasonOf } from "../commands/dialer.ts";
import { LAYOUT } from "./lua/state.ts";

/** Redis sends these before a script starts, if this node cannot serve the store now. */
const ELSEWHERE =
  /^(READONLY|MOVED|ASK|TRYAGAIN|CLUSTERDOWN|LOADING|MASTERDOWN|NOREPLICAS|MISCONF|BUSY|NOAUTH|ERR max number of clients)\b/;
/** Redis or the script sends these before anything is written. */
const KNOWN: Readonly<Record<string, readonly [code: ErrorCode, remedy: string]>> = {
  WRONGPASS: ["UNAUTHENTICATED", "Check the user and the password."],
  NOAUTH: ["UNAUTHENTICATED", "Add the password to the URL."],
  NOPERM: [
    "PERMISSION_DENIED",
    "Give the user the keys and channels of the prefix, and +@all -@dangerous +info.",
  ],
  READONLY: ["CONFIG", "Connect to the primary."],
  CROSSSLOT: ["CONFIG", "Put a hash tag into the prefix, such as {quorate}."],
  WRONGTYPE: ["CONFIG", "Another program uses keys with this prefix. Choose another one."],
};

/** The other errors that Redis or the script is known to send. A retry would get them again. */
const FINAL =
  /^(GONE|NOTSERVING|NOSTORE|LAYOUT|CHANGED|TOOLATE|OOM|NOSCRIPT|DENIED|NOPROTO|ERR (unknown|wrong number|DB index|SELECT|AUTH|invalid password|Protocol|Error compiling))\b| script: /;

export const FAULTS: Faults = { isTransient, isCancelled, isTooSlow: () => false, failureOf };

/** A request has not run, and can be sent again on the same connection. */
export class Postponed extends Error {}

export function codeOf(error: unknown): string {
  return error instanceof RedisError ? error.code : "";
}

/**
 * Returns true if a retry may succeed. A proxy can pass a script on, lose its link to the server, and
 * reply with an error of its own. So an unknown error is treated like a lost reply.
 */
export function isTransient(error: unknown): boolean {
  if (!(error instanceof RedisError)) return !QuorateError.is(error);
  if (error.fate !== "refused" || ELSEWHERE.test(error.message)) return true;
  return !Object.hasOwn(KNOWN, error.code) && !FINAL.test(error.message);
}

/** Returns true if a retry may succeed, and the request has certainly not run. */
export function isCancelled(error: unknown): boolean {
  if (!(error instanceof RedisError)) return error instanceof Postponed;
  return error.fate === "unsent" || (error.fate === "refused" && ELSEWHERE.test(error.message));
}

export function failureOf(error: unknown, object: string, outcome: Outcome): Failure {
  const known = knownFailure(error, object);
  if (known !== undefined && outcome === "definite") return known;
  const isReply = error instanceof RedisError && error.fate === "refused";
  // The dialer makes a refused login transient, because it may work again.
  const login = knownFailure((error as Error | undefined)?.cause, object);
  const what =
    (known ?? login)?.what ??
    `${isReply ? "reported an error" : "cannot be reached"}: ${reasonOf(error)}`;
  // A script that fails keeps what it has written.
  if (outcome === "indefinite" || (isReply && !isTransient(error) && / script: /.test(what))) {
    const remedy = "Check whether the operation took effect before you retry it.";
    return failure("UNAVAILABLE", { object, what, remedy, outcome: "indefinite" });
  }
  const remedy =
    login?.remedy ??
    (what.includes("certificate")
      ? "Set tls.ca or --cacert to the certificate's authority, and connect to a name that the certificate lists."
      : "Check that Redis 7 or later is running at this address, and check its log. For TLS, use rediss://.");
  return failure("UNAVAILABLE", { object, what, remedy, outcome });
}

export function noRoom(object: string): Failure {
  return failure("QUOTA", {
    object,
    what: "has reached the maxmemory of Redis",
    remedy:
      "Try again when work has finished or records have expired. Or delete data, or raise maxmemory.",
  });
}

function knownFailure(error: unknown, object: string): Failure | undefined {
  if (QuorateError.is(error)) return error.failure;
  const code = codeOf(error);
  const detail = reasonOf(error).slice(code.length + 1);
  if (code === "GONE" && detail === "replaced")
    return replacedFailure(
      object,
      "Redis has lost all of its keys, and a client has created a new one",
    );
  if (code === "GONE")
    return failure("DAMAGED", {
      object,
      what: `has lost ${detail}: Redis was flushed, has evicted them, or has restarted without its data`,
      remedy:
        "Restore Redis from a backup. Or, to start with an empty store, delete its other keys and restart all clients. quorate redis doctor names the keys.",
    });
  if (code === "NOTSERVING") {
    const [phase, id = "", ...other] = detail.split(" ");
    return movedFailure({ phase: phase as MovePhase, id, other: other.join(" ") }, object);
  }
  if (code === "NOSTORE") {
    const remedy = "Check the URL. The first client that may write creates the store.";
    return failure("CONFIG", { object, what: "has no store with this name", remedy });
  }
  if (code === "LAYOUT")
    return failure("LAYOUT", {
      object,
      what: `has layout ${detail}, and this release uses layout ${LAYOUT}`,
      remedy:
        Number(detail) > LAYOUT
          ? "Upgrade Quorate in this program."
          : "Stop the earlier release, and finish any move with it. A program of this release then upgrades the store.",
    });
  const [name, remedy] = KNOWN[code] ?? [];
  if (name === undefined || remedy === undefined || / script: /.test(detail)) return undefined;
  return failure(name, { object, what: `reported an error: ${reasonOf(error)}`, remedy });
}
