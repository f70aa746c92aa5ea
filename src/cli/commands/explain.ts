/**
 * `quorate explain [[KIND/]NAME]` shows an object's holders and waiters, or its stored state.
 * Without a name, it lists all objects. The command is read-only.
 */
import { explainAll, namesInUse } from "../../mechanisms/explain-all.ts";
import type { Explained, Primitive } from "../../mechanisms/explain.ts";
import { exists, PRIMITIVES } from "../../mechanisms/explain.ts";
import type { Quorate } from "../../sdk/index.ts";
import { callOptions, withConnection, type Context } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import {
  dropEmptyColumns,
  escapeText,
  HELD_HEADING,
  heldRows,
  PARTY_HEADING,
  partyRows,
  summarize,
} from "../explain-format.ts";
import { table } from "../output.ts";
import { suggest } from "../suggest.ts";

export async function run(context: Context, operands: readonly string[]): Promise<ExitCode> {
  const [subject] = operands;
  return await withConnection(context, (q) =>
    subject === undefined ? printAll(context, q) : printByName(context, q, parseSubject(subject)),
  );
}

/**
 * Runs `quorate KIND NAME explain`. The kind `locks` maps to `lock`, because `q.locks` holds one
 * ordinary lock per name.
 */
export function explainObject(context: Context, kind: string, name: string): Promise<ExitCode> {
  const primitive = (kind === "locks" ? "lock" : kind) as Primitive;
  return withConnection(context, (q) => printByName(context, q, { primitive, name }));
}

/** Returns `EXIT.ok` if the object exists. Otherwise says so, and suggests the nearest name. */
export function requireObject(context: Context, kind: string, name: string): Promise<ExitCode> {
  const subject = { primitive: kind as Primitive, name };
  return withConnection(context, async (q) => {
    if (await exists(q, subject.primitive, name, callOptions(context))) return EXIT.ok;
    const why = await missingText(context, q, subject);
    if (context.terminal.format === "json")
      context.terminal.json({ ok: false, reason: "not-found", why });
    else context.terminal.note(why);
    return EXIT.no;
  });
}

async function missingText(
  context: Context,
  q: Quorate,
  { primitive, name }: ReturnType<typeof parseSubject>,
): Promise<string> {
  // A user who may read only some keys cannot list the names, and gets no suggestion.
  const names = await namesInUse(q.commitment, callOptions(context), primitive).catch(() => []);
  const nearest = suggest(name, names);
  const hint = nearest === undefined ? "" : `; did you mean ${escapeText(nearest)}?`;
  const kind = primitive === undefined ? "" : `${primitive} `;
  return `${kind}${escapeText(name)}: there is nothing of that name${hint}`;
}

/** Lists all objects of one primitive. */
export function list(context: Context, primitive: string): Promise<ExitCode> {
  return withConnection(context, (q) => printAll(context, q, primitive));
}

async function printAll(context: Context, q: Quorate, primitive?: string): Promise<ExitCode> {
  const { terminal } = context;
  const all = await explainAll(q, callOptions(context), primitive);
  if (terminal.format === "json") {
    terminal.json({ found: all.map(toJson) });
    return EXIT.ok;
  }
  const { heading, rows } = dropEmptyColumns(
    HELD_HEADING,
    heldRows(all, await backendTime(context, q)),
  );
  if (rows.length === 0)
    terminal.note(primitive === undefined ? "nothing is held or stored" : "there are none");
  else terminal.line(await table(heading, rows));
  return EXIT.ok;
}

async function printByName(
  context: Context,
  q: Quorate,
  subject: ReturnType<typeof parseSubject>,
): Promise<ExitCode> {
  const { terminal } = context;
  const { primitive, name } = subject;
  const found = await q.explain(name, { primitive, ...callOptions(context) });
  if (terminal.format === "json") terminal.json({ name, found: found.map(toJson) });
  else if (found.length === 0) terminal.note(await missingText(context, q, subject));
  else {
    const now = await backendTime(context, q);
    for (const explained of found) {
      terminal.line(summarize(explained));
      const { heading, rows } = dropEmptyColumns(PARTY_HEADING, partyRows(explained, now));
      if (rows.length > 0) terminal.line(await table(heading, rows));
    }
  }
  return found.length === 0 ? EXIT.no : EXIT.ok;
}

/**
 * Parses `[KIND/]NAME`. `orders/42` matches every kind, and `lock/orders/42` matches only the lock.
 */
export function parseSubject(subject: string): {
  readonly primitive: Primitive | undefined;
  readonly name: string;
} {
  const cut = subject.indexOf("/");
  const primitive = PRIMITIVES.find((each) => each === subject.slice(0, Math.max(0, cut)));
  return { primitive, name: primitive === undefined ? subject : subject.slice(cut + 1) };
}

function toJson({ primitive: kind, ...rest }: Explained): Readonly<Record<string, unknown>> {
  return { kind, ...rest };
}

/** Returns the backend's current time, against which deadlines are measured. */
async function backendTime(context: Context, q: Quorate): Promise<number> {
  return (await q.commitment.keyspace.call({ kind: "status" }, callOptions(context))).time;
}
