/**
 * `quorate explain [[KIND/]NAME]`: who holds it, who waits, and why, or what is stored; without a name everything. Reads only;
 * changes and holds nothing.
 */
import { explainAll } from "../../mechanisms/explain-all.ts";
import type { Explained, Primitive } from "../../mechanisms/explain.ts";
import { PRIMITIVES } from "../../mechanisms/explain.ts";
import type { Quorate } from "../../sdk/index.ts";
import { callOptions, connected, type Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import {
  filled,
  HELD_HEADING,
  heldRows,
  PARTY_HEADING,
  partyRows,
  sentenceOf,
} from "../explained.ts";
import { table } from "../output.ts";

export async function run(context: Context, operands: readonly string[]): Promise<ExitCode> {
  const [subject] = operands;
  return await connected(context, (q) =>
    subject === undefined ? everything(context, q) : named(context, q, wanted(subject)),
  );
}

/** `quorate KIND NAME explain`. What `q.locks` holds shows as the lock of each name. */
export function one(context: Context, kind: string, name: string): Promise<ExitCode> {
  const primitive = (kind === "locks" ? "lock" : kind) as Primitive;
  return connected(context, (q) => named(context, q, { primitive, name }));
}

/** Every object of one primitive. */
export function list(context: Context, primitive: string): Promise<ExitCode> {
  return connected(context, (q) => everything(context, q, primitive));
}

async function everything(context: Context, q: Quorate, primitive?: string): Promise<ExitCode> {
  const { terminal } = context;
  const all = await explainAll(q, callOptions(context), primitive);
  if (terminal.format === "json") {
    terminal.json({ found: all.map(document) });
    return EXIT.ok;
  }
  const { heading, rows } = filled(HELD_HEADING, heldRows(all, await timeOf(context, q)));
  if (rows.length === 0)
    terminal.note(primitive === undefined ? "nothing is held or stored" : "there are none");
  else terminal.line(await table(heading, rows));
  return EXIT.ok;
}

async function named(
  context: Context,
  q: Quorate,
  subject: ReturnType<typeof wanted>,
): Promise<ExitCode> {
  const { terminal } = context;
  const { primitive, name } = subject;
  const found = await q.explain(name, { primitive, ...callOptions(context) });
  if (terminal.format === "json") terminal.json({ name, found: found.map(document) });
  else if (found.length === 0) terminal.note(`${name}: there is nothing of that name`);
  else {
    const now = await timeOf(context, q);
    for (const explained of found) {
      terminal.line(sentenceOf(explained));
      const { heading, rows } = filled(PARTY_HEADING, partyRows(explained, now));
      if (rows.length > 0) terminal.line(await table(heading, rows));
    }
  }
  return found.length === 0 ? EXIT.no : EXIT.ok;
}

/** `orders/42` is every kind of that name; `lock/orders/42` the lock alone. */
export function wanted(subject: string): {
  readonly primitive: Primitive | undefined;
  readonly name: string;
} {
  const cut = subject.indexOf("/");
  const primitive = PRIMITIVES.find((each) => each === subject.slice(0, Math.max(0, cut)));
  return { primitive, name: primitive === undefined ? subject : subject.slice(cut + 1) };
}

function document({ primitive: kind, ...rest }: Explained): Readonly<Record<string, unknown>> {
  return { kind, ...rest };
}

/** The backend's, by which deadlines are measured. */
async function timeOf(context: Context, q: Quorate): Promise<number> {
  return (await q.commitment.keyspace.call({ kind: "status" }, callOptions(context))).time;
}
