/** Prints the result of a method. The JSON output is the same as in the HTTP protocol. */
import type { StepInfo } from "../../mechanisms/agreement/saga/run-info.ts";
import type { AttemptInfo } from "../../mechanisms/kit/worker/attempt-history.ts";
import { type Explanation, formatDuration } from "../../mechanisms/kit/methods/explanation.ts";
import type { Page } from "../../mechanisms/kit/methods/method-pages.ts";
import type { Refused } from "../../mechanisms/kit/object/object.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { escapeText, formatFacts, formatValue, summarize } from "../explain-format.ts";
import { table, type Terminal } from "../output.ts";
import { itemTable } from "./item-table.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The fields of a result that take one line for each item. */
interface Details {
  readonly steps?: readonly StepInfo[];
  readonly history?: readonly AttemptInfo[];
}

/** Omitted from the summary line: the fields of `Details`, and those that only programs need. */
const UNLISTED: ReadonlySet<string> = new Set(["steps", "history", "ok", "cut", "headers"]);

/** Prints a result, and returns the exit code. `subject` names the object of a missing item. */
export async function printResult(
  terminal: Terminal,
  subject: string,
  result: { readonly ok: boolean },
): Promise<ExitCode> {
  if (terminal.format === "json") terminal.json(result);
  else if (!result.ok) {
    const { reason, why } = result as Refused<string>;
    terminal.note(escapeText(reason === "not-found" ? `${subject}: ${why}` : why));
  } else if ("items" in result) await printPage(terminal, result as Page<Fields>);
  else if ("periods" in result)
    await printPage(terminal, { ok: true, items: result.periods as Fields[] });
  else terminal.line(formatResult(result));
  return result.ok ? EXIT.ok : EXIT.no;
}

/** Prints the items of a stream as they arrive. Returns false if there was none. */
export async function printStream(
  terminal: Terminal,
  items: AsyncIterable<unknown>,
): Promise<boolean> {
  let hasItems = false;
  for await (const item of items) {
    hasItems = true;
    if (terminal.format === "json") terminal.json(item ?? null);
    else for (const each of [item].flat()) terminal.line(formatResult(each));
  }
  return hasItems;
}

async function printPage(terminal: Terminal, { items, next }: Page<Fields>): Promise<void> {
  const fields = [...new Set(items.flatMap((item) => factsOf(item).map(([name]) => name)))];
  const { heading, rows } = itemTable(fields, items.map(withChildId));
  if (rows.length === 0) terminal.note("there are none");
  else terminal.line(await table(heading, rows));
  if (next !== undefined) terminal.note(`to continue, give --after ${next}`);
}

/** Shortens the link to a child run to its id, to fit a table. `get` also shows the saga. */
function withChildId(item: Fields): Fields {
  return { ...item, child: (item as Partial<StepInfo>).child?.id };
}

/** Formats a result or an item of a stream, such as `remaining 4`. */
function formatResult(result: unknown): string {
  if (typeof result !== "object" || result === null) return formatValue(result);
  if ("summary" in result)
    return "kind" in result ? summarize(result as Explanation) : formatValue(result.summary);
  const facts = factsOf(result);
  const [only, ...more] = facts;
  if (only === undefined) return "done";
  if (more.length === 0 && only[0] === "duplicate") return "already done";
  if (more.length === 0 && only[0] === "value") return formatValue(only[1]);
  const { steps = [], history = [] } = result as Details;
  return [formatFacts(facts), ...steps.flatMap(formatStep), ...history.map(formatAttempt)].join(
    "\n",
  );
}

function formatStep({ name, kind, items, ...own }: StepInfo): readonly string[] {
  const line = `  ${formatValue(kind)} ${formatValue(name)}: ${formatFacts(factsOf(own))}`;
  if (items === undefined) return [line];
  const notable = items.notable.map(
    ({ index, item, stack: _stack, ...rest }) =>
      `    item ${index} (${formatValue(item)}): ${formatFacts(factsOf(rest))}`,
  );
  return [line, `    ${formatFacts(factsOf({ items: items.count, ...items.states }))}`, ...notable];
}

function factsOf(result: object): readonly (readonly [string, unknown])[] {
  return Object.entries(result).filter(
    ([name, value]) =>
      value !== undefined && !UNLISTED.has(name) && (name !== "duplicate" || value === true),
  );
}

/** Formats an attempt as one line, followed by the frames of its stack. */
function formatAttempt({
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
