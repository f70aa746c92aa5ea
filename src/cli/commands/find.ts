/** `quorate find ID` shows everything that has one id. It writes nothing. */
import { callOptions, type Context, withPrimitives } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { escapeText, formatValue, withoutEmptyColumns } from "../explain-format.ts";
import { table } from "../output.ts";

const COLUMNS = ["at", "kind", "name", "id", "state", "detail"] as const;

export function run(context: Context, [id = ""]: readonly string[]): Promise<ExitCode> {
  const { terminal } = context;
  return withPrimitives(context, async (q) => {
    const { items, skipped } = await q.find(id, callOptions(context));
    const cells = items.map((item) => COLUMNS.map((field) => formatValue(item[field])));
    const { heading, rows } = withoutEmptyColumns(COLUMNS, cells);
    if (terminal.format === "json") terminal.json({ ok: true, items, skipped });
    else {
      if (rows.length > 0) terminal.line(await table(heading, rows));
      else {
        terminal.note(escapeText(`found nothing with the id ${id} in this namespace`));
        terminal.note(
          "finished jobs are found only among the last 50 of a queue, unless keepResultMs keeps them",
        );
      }
      for (const line of skipped) terminal.note(escapeText(`not searched: ${line}`));
    }
    if (items.length > 0) return EXIT.ok;
    return skipped.length === 0 ? EXIT.no : EXIT.definite;
  });
}
