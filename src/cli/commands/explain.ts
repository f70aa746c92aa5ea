/**
 * `quorate explain [[KIND/]NAME]` shows an object's state, holders and waiters. Without a name, it
 * lists all objects. `quorate KIND list` lists one page of one kind. These commands write nothing.
 */
import {
  EXPLAINABLE,
  exists,
  explain,
  type Primitive,
  selectKinds,
} from "../../mechanisms/explain.ts";
import type { Descriptor } from "../../mechanisms/kit/methods/descriptor.ts";
import { type Explanation, joinFacts } from "../../mechanisms/kit/methods/explanation.ts";
import type { Listed } from "../../mechanisms/kit/object/list.ts";
import { type ListNamesOptions, listNamespaces, scanNames } from "../../mechanisms/list-objects.ts";
import { waitGraph } from "../../mechanisms/selection/contention/wait-graph.ts";
import type { Primitives } from "../../sdk/quorate.ts";
import { callOptions, type Context, withPrimitives } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import {
  byUrgency,
  escapeText,
  type Located,
  formatFacts,
  objectTable,
  ownTables,
  partyTable,
  summarize,
} from "../explain-format.ts";
import { table } from "../output.ts";
import { suggest } from "../suggest.ts";

/** A misspelt name is compared with at most this many names. */
const CANDIDATES = 2_000;

interface Subject {
  readonly kind: Primitive | undefined;
  readonly name: string;
}

export async function run(context: Context, [subject]: readonly string[]): Promise<ExitCode> {
  return await withPrimitives(context, (q) =>
    subject === undefined ? printAll(context, q) : printByName(context, q, parseSubject(subject)),
  );
}

/**
 * Parses `[KIND/]NAME`. `orders/42` matches every kind, and `lock/orders/42` matches only the lock.
 */
export function parseSubject(subject: string): Subject {
  const kind = EXPLAINABLE.find(({ name }) => subject.startsWith(`${name}/`))?.name;
  return { kind: kind as Primitive, name: subject.slice(kind === undefined ? 0 : kind.length + 1) };
}

/** Prints the objects called `name`. */
export async function printByName(
  context: Context,
  q: Primitives,
  { kind, name }: Subject,
): Promise<ExitCode> {
  const { terminal } = context;
  const items = await explain(q, name, { kind, ...callOptions(context) });
  if (items.length === 0) return await printMissing(context, q, { kind, name });
  if (terminal.format === "json") {
    terminal.json(kind === undefined ? { ok: true, items } : { ok: true, object: items[0] });
    return EXIT.ok;
  }
  const now = await backendTime(context, q);
  for (const explained of items) {
    terminal.line(summarize(explained));
    for (const fact of Object.entries(explained))
      if (/^(policy|override|oldest|pausedTenants)$/.test(fact[0]) && fact[1])
        terminal.line(formatFacts([fact]));
    const descriptor = EXPLAINABLE.find((each) => each.name === explained.kind);
    const tables = [partyTable(explained, now), ...ownTables(descriptor, explained)];
    for (const [at, { heading, rows }] of tables.filter((each) => each.rows.length > 0).entries())
      terminal.line((at > 0 ? "\n" : "") + (await table(heading, rows)));
  }
  return EXIT.ok;
}

/** Returns `EXIT.ok` if the object exists. Otherwise says so, and suggests the nearest name. */
export async function requireObject(
  context: Context,
  q: Primitives,
  descriptor: Descriptor,
  name: string,
): Promise<ExitCode> {
  if (await exists(q, descriptor, name, callOptions(context))) return EXIT.ok;
  return await printMissing(context, q, { kind: descriptor.name as Primitive, name });
}

async function printMissing(
  context: Context,
  q: Primitives,
  { kind, name }: Subject,
): Promise<ExitCode> {
  const names: string[] = [];
  try {
    for await (const each of scanNames(q, selectKinds(name, kind), callOptions(context)))
      if (names.push(each.name) === CANDIDATES) break;
  } catch {
    // A user who may read only some keys cannot list all names.
  }
  const nearest = suggest(name, names);
  const hint = nearest === undefined ? "" : `; did you mean ${nearest}?`;
  const why = `${kind === undefined ? "" : `${kind} `}${name}: there is nothing of that name${hint}`;
  const { terminal } = context;
  if (terminal.format === "json") terminal.json({ ok: false, reason: "not-found", why });
  else terminal.note(escapeText(why));
  return EXIT.no;
}

/** Prints a page of the objects of one kind in one namespace. */
export async function printKind(
  context: Context,
  q: Primitives,
  kind: Primitive,
  { limit, ...from }: ListNamesOptions & { readonly limit: number },
): Promise<ExitCode> {
  const { terminal } = context;
  const call = callOptions(context);
  // One more object than asked for shows whether the listing goes on.
  const found = await collect(q.list({ kind, ...from, limit: limit + 1, ...call }));
  const next = found.length > limit ? found.at(-2)?.cursor : undefined;
  const items = found.slice(0, limit).map(withoutCursor);
  if (terminal.format === "json") {
    terminal.json({ ok: true, items, next });
    return EXIT.ok;
  }
  await printTable(context, q, items, "there are none");
  if (next !== undefined) terminal.note(`to continue, give --after ${next}`);
  const inner = await collect(listNamespaces(q, { limit: 1, ...call })).catch(() => []);
  for (const { name } of inner)
    terminal.note(
      `namespaces are not included; try --namespace ${escapeText(name)}, or quorate explain`,
    );
  return EXIT.ok;
}

/** Prints the objects of a namespace and of all namespaces in it. */
async function printAll(context: Context, q: Primitives): Promise<ExitCode> {
  const call = callOptions(context);
  const found: Located[] = [];
  const visit = async (scope: Primitives, namespace: readonly string[]): Promise<void> => {
    for await (const item of scope.list(call)) found.push({ namespace, ...withoutCursor(item) });
    for await (const { name } of listNamespaces(scope, call))
      await visit(scope.namespace(name), [...namespace, name]);
  };
  await visit(q, context.namespace);
  const hasWaiters = found.some(({ waiters }) => waiters.length > 0);
  const { edges = [], deadlocks = [] } = hasWaiters ? await waitGraph(q, call) : {};
  // The graph covers only the current namespace.
  const isDeadlocked = ({ namespace, kind, name }: Located): boolean =>
    namespace === context.namespace &&
    edges.some((edge) => edge.deadlocked && edge.kind === kind && edge.name === name);
  const items = found
    .map((item) =>
      isDeadlocked(item)
        ? { ...item, trouble: joinFacts(item.trouble, "probably a deadlock") }
        : item,
    )
    .toSorted(byUrgency);
  if (context.terminal.format === "json") {
    context.terminal.json({ ok: true, items });
    return EXIT.ok;
  }
  await printTable(context, q, items, "nothing is held or stored");
  for (const { summary } of deadlocks) context.terminal.line(escapeText(summary));
  return EXIT.ok;
}

async function printTable(
  context: Context,
  q: Primitives,
  items: readonly Located[],
  ifEmpty: string,
): Promise<void> {
  if (items.length === 0) return context.terminal.note(ifEmpty);
  const { heading, rows } = objectTable(items, await backendTime(context, q));
  context.terminal.line(await table(heading, rows));
}

function withoutCursor(listed: Listed<Explanation>): Explanation {
  const { cursor: _, ...explanation } = listed;
  return explanation;
}

async function collect<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Returns the backend's current time, against which deadlines are measured. */
async function backendTime(context: Context, q: Primitives): Promise<number> {
  return (await q.commitment.keyspace.call({ kind: "status", isBrief: true }, callOptions(context)))
    .time;
}
