/**
 * The exit codes of the CLI. They let scripts distinguish outcomes without parsing output.
 *
 * Invariants:
 * - I1 A negative result, such as "not found", exits with 1 and is not an error.
 * - I2 Only code 4 reports an error after which the operation may have happened.
 * - I3 The meaning of a code never changes.
 *
 * `lock NAME -- COMMAND` is an exception: it returns the exit code of COMMAND.
 */
import type { Failure } from "../base/errors.ts";

/** The exit codes by name. `docs/reference/cli.md` and the help list them. */
export const EXIT = {
  ok: 0,
  no: 1,
  usage: 2,
  definite: 3,
  indefinite: 4,
  lost: 5,
  undecided: 6,
  interrupted: 130,
} as const;

export type ExitCode = number;

/** One line per code, for the help. */
export const EXIT_MEANING: Readonly<Record<keyof typeof EXIT, string>> = {
  ok: "done",
  no: "negative result: not found, held by another client, no leader, not valid",
  usage: "wrong arguments or configuration; nothing was done",
  definite: "failed without any effect",
  indefinite: "failed, but may have taken effect: check before you repeat it",
  lost: "the lock or the leadership was lost before the work was done",
  undecided: "the check ran out of steps before it could decide",
  interrupted: "stopped by a signal",
};

const LOSSES: ReadonlySet<string> = new Set(["LOST", "EXPIRED"]);

/** Returns the exit code for an error. */
export function exitCodeOf(failure: Failure): ExitCode {
  if (LOSSES.has(failure.code)) return EXIT.lost;
  if (failure.outcome === "indefinite") return EXIT.indefinite;
  return failure.code === "CONFIG" || failure.code === "INVALID" ? EXIT.usage : EXIT.definite;
}
