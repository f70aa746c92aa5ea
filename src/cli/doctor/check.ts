/** The result of a `doctor` check, and the report that lists all results. */
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { table, type Terminal } from "../output.ts";

export type Verdict = "ok" | "warn" | "fail";

/** One line of the report. `remedy` is empty only for `ok`. */
export interface Check {
  readonly name: string;
  readonly verdict: Verdict;
  readonly found: string;
  readonly remedy: string;
  /** The raw measurements behind the text in `found`. */
  readonly figures?: Readonly<Record<string, number | string>> | undefined;
}

/** Returns the result of a check that passed. */
export function pass(name: string, found: string, figures?: Check["figures"]): Check {
  return { name, verdict: "ok", found, remedy: "", figures };
}

/** Returns a quantile of the samples. `at` is between 0 and 1. */
export function quantile(samples: readonly number[], at: number): number {
  const sorted = [...samples].sort((left, right) => left - right);
  return sorted[Math.min(sorted.length - 1, Math.floor(at * sorted.length))] ?? 0;
}

/** Prints the report and returns the exit code. */
export async function printChecks(terminal: Terminal, checks: readonly Check[]): Promise<ExitCode> {
  if (terminal.format === "json") {
    terminal.json({ checks });
  } else {
    const rows = checks.map((check) => [check.verdict, check.name, check.found]);
    terminal.line(await table(["", "CHECK", "FOUND"], rows));
    for (const { name, remedy } of checks) if (remedy !== "") terminal.line(`\n${name}: ${remedy}`);
  }
  return checks.some((check) => check.verdict === "fail") ? EXIT.no : EXIT.ok;
}
