/** Formats explanations for people. */
import { utf8 } from "../base/bytes.ts";
import type { Descriptor } from "../mechanisms/kit/methods/descriptor.ts";
import {
  type Explanation,
  formatDuration,
  type Party,
} from "../mechanisms/kit/methods/explanation.ts";
import { escapeBytes } from "./output.ts";

/** An explanation with the path of its namespace. */
export type Located = Explanation & { readonly namespace?: readonly string[] };

interface Table {
  readonly heading: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** The fields of a party that have a column, or that `who` already contains. */
const SHOWN = /^(who|sinceMs|since|expiresAt|token|position|why|service|host|pid|label|key)$/;

/** Returns `lock orders/42: held by billing@pod-7 for 41 s`, and a line for any trouble. */
export function summarize({ kind, name, summary, trouble }: Explanation): string {
  const line = escapeText(`${kind} ${name}: ${summary}`);
  return trouble === undefined ? line : `${line}\nneeds attention: ${escapeText(trouble)}`;
}

/** Returns a row for each holder and waiter. `now` is the backend's time in ms since 1970. */
export function partyTable({ holders, waiters }: Explanation, now: number): Table {
  const row = (role: string, party: Party): readonly string[] => {
    const own = Object.entries(party).filter(
      ([name, value]) => value !== undefined && !SHOWN.test(name),
    );
    return [
      role,
      escapeText(party.who),
      party.sinceMs === undefined ? "" : formatDuration(party.sinceMs),
      formatTimeLeft(party, now),
      String(party.token ?? ""),
      [formatFacts(own), escapeText(party.why ?? "")].filter((each) => each !== "").join("; "),
    ];
  };
  return withoutEmptyColumns(
    ["", "who", "for", "time left", "token", "details"],
    [
      ...holders.map((party) => row("holder", party)),
      ...waiters.map((party, at) => row(`waiter ${party.position ?? at + 1}`, party)),
    ],
  );
}

/** Returns the tables that only this kind of object has, such as the groups of a topic. */
export function ownTables(
  descriptor: Descriptor | undefined,
  explanation: Explanation,
): readonly Table[] {
  return (descriptor?.tables?.(explanation as never) ?? []).map((rows) =>
    withoutEmptyColumns(
      Object.keys(rows[0] ?? {}),
      rows.map((row) => Object.values(row).map(formatValue)),
    ),
  );
}

/** Returns a row for each object. `time left` is that of its first holder. */
export function objectTable(all: readonly Located[], now: number): Table {
  const rows = all.map(({ namespace = [], kind, name, summary, trouble = "", holders }) => {
    const left = holders[0] === undefined ? "" : formatTimeLeft(holders[0], now);
    return [namespace.join(" > "), kind, name, trouble, left, summary].map(escapeText);
  });
  const heading = ["namespace", "kind", "name", "needs attention", "time left", "state"];
  return withoutEmptyColumns(heading, rows);
}

/** Orders objects with trouble first, and then the longest held. */
export function byUrgency(a: Explanation, b: Explanation): number {
  const heldMs = ({ holders }: Explanation): number =>
    holders.reduce((longest, { sinceMs = 0 }) => Math.max(longest, sinceMs), -1);
  return Number(b.trouble !== undefined) - Number(a.trouble !== undefined) || heldMs(b) - heldMs(a);
}

export function withoutEmptyColumns(heading: Table["heading"], rows: Table["rows"]): Table {
  const kept = heading.flatMap((_, at) => (rows.some((row) => row[at] !== "") ? [at] : []));
  const pick = (cells: readonly string[]): readonly string[] => kept.map((at) => cells[at] ?? "");
  return { heading: pick(heading), rows: rows.map(pick) };
}

function formatTimeLeft({ expiresAt }: Party, now: number): string {
  return expiresAt === undefined ? "" : formatDuration(expiresAt.getTime() - now);
}

/** Formats fields as `ready 3, failed 1`. */
export function formatFacts(facts: readonly (readonly [string, unknown])[]): string {
  return facts.map(([name, value]) => `${name} ${formatValue(value)}`).join(", ");
}

/** Formats a string as plain text, a date as ISO 8601, and any other value as JSON. */
export function formatValue(value: unknown): string {
  if (value instanceof Date) return value.toISOString();
  if (typeof value === "string") return escapeText(value);
  // In JSON, a backslash already starts an escape.
  return escapeText(JSON.stringify(value) ?? "").replaceAll("\\x5c", "\\");
}

/** Escapes control characters, because names from other programs are untrusted input. */
export function escapeText(text: string): string {
  return escapeBytes(utf8(text));
}
