/** Prints the result of a method. With `json`, it is the result of the HTTP protocol. */
import type { AttemptInfo } from "../mechanisms/kit/attempt-history.ts";
import { formatDuration } from "../mechanisms/kit/explanation.ts";
import type { Refused } from "../mechanisms/kit/object.ts";
import { EXIT, type ExitCode } from "./exit-codes.ts";
import { escapeText } from "./explain-format.ts";
import type { Terminal } from "./output.ts";

/** Prints a result with `ok: false`. For people, it goes to standard error. */
export function printRefusal(terminal: Terminal, result: Refused<string>): ExitCode {
  if (terminal.format === "json") terminal.json(result);
  else terminal.note(escapeText(result.why));
  return EXIT.no;
}

/** Formats an attempt as one line, followed by the frames of its stack. */
export function formatAttempt({
  attempt,
  by,
  startedAt,
  endedAt,
  error,
  stack,
  step,
  action = "run",
}: AttemptInfo & { readonly step?: string; readonly action?: string }): string {
  const took = formatDuration(endedAt.getTime() - startedAt.getTime());
  const what = step === undefined ? "" : `${action} ${step}, `;
  const line = `  ${what}attempt ${attempt}, ${startedAt.toISOString()}, ${took} on ${by}: ${error ?? "done"}`;
  const frames = stack?.split("\n").map((frame) => `      ${frame}`) ?? [];
  return [line, ...frames].map(escapeText).join("\n");
}
