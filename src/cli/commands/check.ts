/**
 * `quorate check FILE` checks a recorded history and reports violations. For registers and
 * transactions, it says which consistency models hold.
 *
 * Invariants:
 * - I1 The command contacts no server.
 * - I2 The exit code is 0 for a valid history, 1 for an invalid history, 6 if undecided or if a
 *   named model does not apply, and 2 if the file cannot be parsed.
 * - I3 The file is read line by line, so only the parsed operations must fit in memory.
 */
import { createReadStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { basename } from "node:path";
import { createInterface } from "node:readline";
import { fail, type QuorateError } from "../../base/errors.ts";
import { check, type Report } from "../../testing/checker/check.ts";
import {
  CHECKS,
  type CheckName,
  formatCount,
  type Result,
  type Verdict,
} from "../../testing/checker/verdict.ts";
import {
  formatOf,
  FORMATS,
  type HistoryFormat,
  type HistoryReader,
  historyReader,
} from "../../testing/checker/history/formats.ts";
import type { History } from "../../testing/checker/history/history.ts";
import { formatViolations, sanitize } from "../../testing/checker/timeline/text.ts";
import { timeline } from "../../testing/checker/timeline/timeline.ts";
import type { Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { decodeText } from "../../host/text.ts";
import { cannotRead, cannotWrite } from "../file-errors.ts";
import type { Flags } from "../flags.ts";
import { table } from "../output.ts";

const CODES: Readonly<Record<Result, ExitCode>> = {
  valid: EXIT.ok,
  invalid: EXIT.no,
  unknown: EXIT.undecided,
};
const RESULTS: Readonly<Record<Verdict["result"], string>> = {
  valid: "valid",
  invalid: "INVALID",
  unknown: "UNDECIDED",
  "not-applicable": "does not apply",
};

export async function run(
  context: Context,
  [file = ""]: readonly string[],
  flags: Flags,
): Promise<ExitCode> {
  const { only, keyed } = parseModel(flags.text("model"));
  const stepsMax = flags.integer("steps", 1);
  const { history, format } = await read(file, parseFormat(flags.text("format")), keyed);
  const report = check(history, { only, stepsMax, everyModel: true });
  const html = flags.text("html");
  if (html !== undefined) await writeTimeline(html, timeline(history, report, nameOf(file)));
  await print(context, { file, format, html, history, report });
  return CODES[report.result];
}

function nameOf(file: string): string {
  return file === "-" ? "standard input" : basename(file);
}

function parseFormat(given: string | undefined): HistoryFormat | undefined {
  if (given === undefined) return undefined;
  const found = FORMATS.find((format) => format === given);
  if (found !== undefined) return found;
  throw invalidChoice("--format", given, FORMATS.join(", "));
}

function parseModel(given: string | undefined): {
  readonly only: readonly CheckName[] | undefined;
  readonly keyed: boolean;
} {
  if (given === undefined) return { only: undefined, keyed: false };
  const names = given.split(",");
  const only = names
    .filter((name) => name !== "kv")
    .map((name): CheckName => {
      const found = CHECKS.find((each) => each === name);
      if (found !== undefined) return found;
      throw invalidChoice("--model", name, [...CHECKS, "kv"].join(", "));
    });
  return { only: only.length > 0 ? only : undefined, keyed: names.includes("kv") };
}

function invalidChoice(flag: string, given: string, known: string): QuorateError {
  const what = `${JSON.stringify(given)} is not one of ${known}`;
  return fail("INVALID", { object: flag, what, remedy: "Give one of these." });
}

async function read(
  file: string,
  given: HistoryFormat | undefined,
  keyed: boolean,
): Promise<{ readonly history: History; readonly format: HistoryFormat }> {
  // latin1 preserves every byte, so invalid UTF-8 can be reported with its line number.
  const input = (file === "-" ? process.stdin : createReadStream(file)).setEncoding("latin1");
  let format = given;
  let reader: HistoryReader | undefined;
  let number = 0;
  try {
    for await (const bytes of createInterface({ input, crlfDelay: Infinity })) {
      const line = decodeText(Buffer.from(bytes, "latin1"), `line ${++number}`);
      if (reader === undefined && line.trim() !== "") {
        format ??= formatOf(line);
        reader = historyReader(format, keyed);
        // The reader counts lines for its errors, so it needs the blank ones too.
        for (let blank = 1; blank < number; blank++) reader.push("");
      }
      reader?.push(line);
    }
  } catch (error) {
    if (!(error instanceof Error && "syscall" in error)) throw error;
    throw cannotRead(`file ${file}`, error, "Give a file that exists, or - for standard input.");
  }
  const last = format ?? "quorate";
  return { history: (reader ?? historyReader(last, keyed)).end(), format: last };
}

async function writeTimeline(path: string, page: string): Promise<void> {
  try {
    await writeFile(path, page);
  } catch (error) {
    throw cannotWrite(`file ${path}`, error);
  }
}

interface CheckOutput {
  readonly file: string;
  readonly format: HistoryFormat;
  readonly html: string | undefined;
  readonly history: History;
  readonly report: Report;
}

async function print(context: Context, checked: CheckOutput): Promise<void> {
  const { terminal } = context;
  const { file, format, html, history, report } = checked;
  const { result, verdicts } = report;
  const { events, operations } = history;
  if (terminal.format === "json") {
    const counted = { events, operations: operations.length };
    // A violation already lists the ids of its counter-example.
    const checks = verdicts.map((each) => ({ ...each, counterExample: undefined }));
    terminal.json({ file, format, ...counted, result, checks });
    return;
  }
  const rows = verdicts.map((each) => [
    each.check,
    RESULTS[each.result],
    sanitize(each.why ?? "") +
      Object.entries(each.counts)
        .map(([what, count]) => formatCount(count, what))
        .join(", "),
  ]);
  terminal.line(await table(["CHECK", "RESULT", "CHECKED"], rows));
  for (const paragraph of formatViolations(verdicts)) terminal.line(`\n${paragraph}`);
  terminal.line(`\n${nameOf(file)}: ${RESULTS[result]}`);
  if (html !== undefined) terminal.note(`timeline: ${html}`);
}
