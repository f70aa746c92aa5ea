/**
 * `quorate help [TOPIC]` prints help for a command, an error code, or the whole program. It opens
 * no connection.
 */
import { ERROR_CODES, type ErrorCode, fail } from "../../base/errors.ts";
import { COMMANDS } from "../catalogue/commands.ts";
import type { Context } from "../context.ts";
import { ERROR_HELP, errorHelp } from "../error-help.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { suggest } from "../suggest.ts";
import { helpOf } from "../program.ts";

export async function run(context: Context, operands: readonly string[]): Promise<ExitCode> {
  const subject = operands.join(" ");
  const code = subject.toUpperCase().replace(/[- ]/g, "_");
  // `config` is a command, and `CONFIG` an error code.
  if (isCode(code) && !COMMANDS.some(({ path }) => path === subject)) {
    const document = { code, ...ERROR_CODES[code], ...ERROR_HELP[code] };
    if (context.terminal.format === "json") context.terminal.json(document);
    else context.terminal.line(errorHelp(code));
    return EXIT.ok;
  }
  const text = helpOf(COMMANDS, operands, context.environment);
  if (text === undefined) throw unknownSubject(subject);
  if (context.terminal.format === "json") context.terminal.json({ help: text });
  else context.terminal.line(text);
  return EXIT.ok;
}

function isCode(word: string): word is ErrorCode {
  return Object.hasOwn(ERROR_CODES, word);
}

function unknownSubject(subject: string): unknown {
  const known = [...COMMANDS.map((spec) => spec.path), ...Object.keys(ERROR_CODES)];
  const suggestion = suggest(subject, known);
  const remedy =
    suggestion === undefined ? "quorate --help lists all commands." : `Did you mean ${suggestion}?`;
  return fail("INVALID", {
    object: `subject ${subject}`,
    what: "is neither a command nor an error code",
    remedy,
  });
}
