/** Errors of PostgreSQL and its driver as failures. Source: the appendix "PostgreSQL Error Codes" of its manual. */
import type { ErrorCode, Failure, Outcome } from "../../base/errors.ts";
import { failure } from "../../base/errors.ts";

/** The SQLSTATE, if the server sent the error. */
export function sqlState(error: unknown): string | undefined {
  const { code, severity } = (error ?? {}) as { code?: unknown; severity?: unknown };
  return typeof code === "string" && severity !== undefined ? code : undefined;
}

/** Whether another attempt on a new connection may succeed. After such an error a commit may have happened. */
export function isTransient(error: unknown): boolean {
  const state = sqlState(error);
  if (state === undefined || /^(08|40|57|53300|55P03|25006|25P0[34])/.test(state)) return true;
  return (error as { severity: unknown }).severity === "PANIC";
}

const INIT = "quorate postgres init";
const KNOWN: readonly (readonly [state: RegExp, code: ErrorCode, remedy: string])[] = [
  [/^28/, "UNAUTHENTICATED", "Check the user and the password."],
  [/^3D/, "CONFIG", "Create the database, or name another one."],
  [/^25006/, "CONFIG", "Connect to the primary, with a role that may write."],
  [
    /^42501/,
    "PERMISSION_DENIED",
    `Run ${INIT} as a role that may create the schema, and grant this role usage of it and all on its tables.`,
  ],
  [/^(3F|42P01|42883)/, "CONFIG", `Run ${INIT}. It needs PostgreSQL 13 or later.`],
  [/^53100/, "QUOTA", "Free some space on the disk of PostgreSQL."],
  [/^XX001/, "DAMAGED", "Restore the schema from another backup."],
];

export function failureOf(error: unknown, object: string, outcome: Outcome): Failure {
  const state = sqlState(error);
  const { message, code: errno } = (error ?? {}) as { message?: string; code?: string };
  const said = message || (errno ?? "no reason was given");
  const what = state === undefined ? `cannot be reached: ${said}` : `answered: ${said} (${state})`;
  const known = KNOWN.find(([pattern]) => pattern.test(state ?? ""));
  if (known !== undefined && outcome === "definite")
    return failure(known[1], { object, what, remedy: known[2] });
  const remedy =
    outcome === "definite"
      ? "Check that PostgreSQL runs at this address, and look into its log."
      : "Read the state before repeating it.";
  return failure("UNAVAILABLE", { object, what, remedy, outcome });
}
