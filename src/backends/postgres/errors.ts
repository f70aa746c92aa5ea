/**
 * Maps errors of PostgreSQL and its driver to Quorate errors.
 *
 * Source: PostgreSQL manual, appendix "PostgreSQL Error Codes".
 */
import {
  failure,
  QuorateError,
  type ErrorCode,
  type Failure,
  type Outcome,
} from "../../base/errors.ts";
import { replacedFailure } from "../../contract/gone.ts";
import { movedFailure, type MovePhase } from "../../contract/move.ts";
import { hasNotRun, type Faults } from "../commands/dialect.ts";
import { reasonOf } from "../commands/dialer.ts";
import { REPLACED } from "./commit-sql.ts";
import { OTHER_LAYOUT } from "./layout.ts";
import { NOT_SERVING, NOT_SERVING_MESSAGE } from "./move-sql.ts";

export const FAULTS: Faults = { isTransient, isCancelled, isTooSlow, failureOf };

/** Returns the SQLSTATE, or undefined if the error did not come from the server. */
export function sqlState(error: unknown): string | undefined {
  const { code, severity } = (error ?? {}) as { code?: unknown; severity?: unknown };
  return typeof code === "string" && severity !== undefined ? code : undefined;
}

/**
 * The states with which PostgreSQL rejects a statement and rolls its transaction back. `QR` is the
 * class of Quorate's own functions.
 */
const REJECTIONS = /^(0[9A-Z]|[23].|4[24]|53[124]00|5[45]|P0|QR|XX00[12])/;
/** These rejections pass by themselves: a standby, a time limit, or a lock that is held. */
const PASSING = /^(25006|25P0[34]|55P03)/;

/**
 * Returns true if a retry on a new connection may succeed. After such an error, the outcome of a
 * commit is unknown.
 *
 * A pooler can pass a commit on, lose its link to the server, and report that as FATAL or as XX000.
 * So every error is transient unless it is a known rejection.
 */
export function isTransient(error: unknown): boolean {
  if (!isRejection(error)) return true;
  const { severity } = error as { severity: unknown };
  return severity === "FATAL" || severity === "PANIC";
}

/** Returns true if PostgreSQL would reject the same statement or login again. */
export function isRejection(error: unknown): boolean {
  const state = sqlState(error);
  return state !== undefined && REJECTIONS.test(state) && !PASSING.test(state);
}

/**
 * Returns true if PostgreSQL cancelled the statement at a time limit. The connection still
 * works.
 */
export function isCancelled(error: unknown): boolean {
  return isTooSlow(error) || sqlState(error) === "55P03";
}

/** Returns true if the statement reached its time limit for another reason than a lock. */
function isTooSlow(error: unknown): boolean {
  return sqlState(error) === "57014";
}

const INIT = "quorate postgres init";
const KNOWN: readonly (readonly [state: RegExp, code: ErrorCode, remedy: string])[] = [
  [/^28/, "UNAUTHENTICATED", "Check the user and the password."],
  [/^3D/, "CONFIG", "Create the database, or name another one."],
  [/^25006/, "CONFIG", "Connect to the primary, with a role that may write."],
  [
    /^42501/,
    "PERMISSION_DENIED",
    `Run ${INIT} as a role that may create the schema. Then grant the application's role USAGE on the schema, ALL on its tables and EXECUTE on its functions.`,
  ],
  [/^(3F|42P01|42883)/, "CONFIG", `Run ${INIT}. It needs PostgreSQL 13 or later.`],
  [
    /^55P03/,
    "UNAVAILABLE",
    "Another session holds a lock. Run quorate postgres doctor to find it.",
  ],
  [/^53100/, "QUOTA", "Free some space on the disk of PostgreSQL."],
  [
    /^XX001/,
    "DAMAGED",
    `Restore the schema from a complete backup. For a new store instead, truncate all its tables and run ${INIT}.`,
  ],
];

/** Remedies for the driver's own errors, by their text. */
const UNREACHABLE: readonly (readonly [reason: RegExp, remedy: string])[] = [
  [
    /certificate|ENOENT.*open/,
    "Set sslrootcert to the file of the server's authority, or leave it out for a public one. sslmode=no-verify skips the check.",
  ],
  [/password must be/, "Add the password to the URL."],
  [/channel binding/, "It needs TLS, a SCRAM password and pg 8.14. Or remove channel_binding."],
];

/** Returns MOVED for the error of a store that is not serving. */
export function notServing(error: unknown, object: string): Failure {
  // A user's SQL library may have wrapped the error.
  const reasons = [error, (error as Error).cause].map(reasonOf).join("\n");
  const [, phase = "closed", id = "", other = "another store"] =
    NOT_SERVING_MESSAGE.exec(reasons) ?? [];
  return movedFailure({ phase: phase as MovePhase, id, other }, object);
}

export function failureOf(error: unknown, object: string, outcome: Outcome): Failure {
  const state = sqlState(error);
  if (state === NOT_SERVING && outcome === "definite") return notServing(error, object);
  if (state === OTHER_LAYOUT) {
    const remedy = "Upgrade Quorate in this program.";
    return failure("LAYOUT", { object, what: reasonOf(error), remedy, outcome });
  }
  if (state === REPLACED)
    return { ...replacedFailure(object, "its schema was dropped and created again"), outcome };
  const reason = reasonOf(error);
  const what =
    state === undefined
      ? `cannot be reached: ${reason}`
      : `reported an error: ${reason} (${state})`;
  const known = KNOWN.find(([pattern]) => pattern.test(state ?? ""));
  if (known !== undefined && outcome === "definite")
    return failure(known[1], { object, what, remedy: known[2] });
  const remedy =
    outcome === "definite"
      ? (UNREACHABLE.find(([pattern]) => pattern.test(reason))?.[1] ??
        "Check that PostgreSQL is running at this address, and check its log.")
      : "Check whether the operation took effect before you retry it.";
  return failure("UNAVAILABLE", { object, what, remedy, outcome });
}

/** Waits for a change that is sent only once. Its error is definite only if PostgreSQL has rejected it. */
export async function awaitChange(change: Promise<unknown>, object: string): Promise<void> {
  try {
    await change;
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    const mayHaveRun = isTransient(error) && !hasNotRun(FAULTS, error);
    throw new QuorateError(failureOf(error, object, mayHaveRun ? "indefinite" : "definite"), error);
  }
}
