/**
 * Fits a page of items into a terminal. `get` and `--output json` show what it leaves out.
 *
 * Invariants:
 * - I1 A cell that a person may copy into a command is never shortened.
 */
import { formatValue } from "../explain-format.ts";

const WIDTH_MAX = 120;
const CELL_MAX = 32;
/** Error cells are wider, because the class and code of an error often precede its cause. */
const ERROR_CELL_MAX = 48;
const ERROR = /error$|^why$/i;
const GAP = 2;
/** The fields that identify an item. */
const IDENTITY = /^(id|key|name|queue|unit|cursor|child|.*Id)$/;
/** The user's own data, which is shown even if it is a list or an object. */
const CONTENT = /^(payload|value|result|input|item)$/;
/** The fields that get room before the others, after the first column. */
const PREFERRED = [/^(id|state|child)$/, ERROR, CONTENT];

type Item = Readonly<Record<string, unknown>>;

/** Returns a row for each item, with those of `fields` that fit. */
export function itemTable(
  fields: readonly string[],
  items: readonly Item[],
): { readonly heading: readonly string[]; readonly rows: readonly (readonly string[])[] } {
  const columns = fields
    // It is wide, and `get` and `--json` show it.
    .filter((name) => name !== "etag")
    .filter(
      (name) => name === "key" || CONTENT.test(name) || !items.some((item) => isNested(item[name])),
    )
    .map((name) => ({ name, cells: items.map((item) => formatCell(name, item[name])) }));
  const rank = (column: (typeof columns)[number]): number =>
    column === columns[0] ? -1 : [...PREFERRED, /./].findIndex((each) => each.test(column.name));
  const kept: typeof columns = [];
  let room = WIDTH_MAX + GAP;
  for (const column of columns.toSorted((a, b) => rank(a) - rank(b))) {
    const { name, cells } = column;
    const width = GAP + Math.max(name.length, ...cells.map(({ length }) => length));
    // Hide a text column that repeats another. Keep number columns, which may be equal by chance.
    const isRepeated =
      typeof items[0]?.[name] === "string" &&
      kept.some((other) => other.cells.every((cell, at) => cell === cells[at]));
    if (rank(column) > 0 && (width > room || isRepeated)) continue;
    kept.push(column);
    room -= width;
  }
  const shown = columns.filter((column) => kept.includes(column));
  return {
    heading: shown.map(({ name }) => name),
    rows: items.map((_, at) => shown.map(({ cells }) => cells[at] ?? "")),
  };
}

function isNested(value: unknown): boolean {
  return typeof value === "object" && value !== null && !(value instanceof Date);
}

function formatCell(name: string, value: unknown): string {
  const text = formatValue(value);
  const letters = Array.from(text);
  const max = ERROR.test(name) ? ERROR_CELL_MAX : CELL_MAX;
  if (IDENTITY.test(name) || letters.length <= max) return text;
  return `${letters.slice(0, max - 1).join("")}…`;
}
