/**
 * Calls one method of a primitive through its descriptor, as in `quorate counter NAME add 5`.
 *
 * Invariants:
 * - I1 Arguments that do not match the descriptor fail with INVALID before any request is sent. The
 *   error lists the accepted values.
 * - I2 An irreversible method shows a preview and asks for confirmation, unless `--yes` is given.
 * - I3 With `--dry-run`, the method is never called.
 * - I4 A misspelt name stores nothing, unless the method creates objects.
 */
import { createInterface } from "node:readline/promises";
import { fail } from "../../base/errors.ts";
import type { AttemptInfo } from "../../mechanisms/kit/attempt-history.ts";
import type { Descriptor, Method } from "../../mechanisms/kit/descriptor.ts";
import type { Schema } from "../../mechanisms/kit/schema.ts";
import { flag, json } from "../../mechanisms/kit/schema.ts";
import type { Quorate } from "../../sdk/index.ts";
import { needsConfirmation, EXPLAIN, flagOf, flagsOf, kebabCase } from "../catalogue/primitives.ts";
import { callOptions, withConnection, type CommandHandler } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { escapeText, formatValue } from "../explain-format.ts";
import { formatAttempt } from "../result-format.ts";
import { printByName, printKind, requireObject } from "./explain.ts";
import type { Flags } from "../flags.ts";
import { table, type Terminal } from "../output.ts";
import { showProgress } from "../progress.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The fields of a result that take one line for each item. A table leaves them out. */
interface Details {
  readonly steps?: readonly Fields[];
  readonly history?: readonly AttemptInfo[];
}
const DETAILS = ["steps", "history"];

export function createHandler(descriptor: Descriptor): CommandHandler {
  return async (context, [name = "", word = "", ...values], flags) => {
    if (descriptor.lists === true && name === "list" && word === "")
      return await withConnection(context, (q) =>
        printKind(context, q, descriptor.name as never, {}),
      );
    const explainsObject = word === "explain" && values.length === 0;
    const [methodName, method] = explainsObject ? [word, EXPLAIN] : methodOf(descriptor, word);
    const object = `${descriptor.name} ${name} ${word}`;
    const { positional = [], preview } = method;
    const { first, given } = parseArguments(object, descriptor, method, values, flags);
    const subject = `${descriptor.name} ${escapeText(name)}`;
    const missing =
      values[0] === undefined
        ? `${subject}: ${word} found nothing`
        : `${subject}: nothing found for ${positional[0]} "${escapeText(values[0])}"`;
    const isDryRun = flags.on("dry-run");
    if (isDryRun && !needsConfirmation(method))
      throw invalid(object, "takes no --dry-run", "Only methods that ask first have a dry run.");
    if (explainsObject)
      return await withConnection(context, (q) =>
        printByName(context, q, { kind: descriptor.name.replace("locks", "lock") as never, name }),
      );
    if (needsObject(descriptor, methodName, method)) {
      const code = await withConnection(context, (q) =>
        requireObject(context, q, descriptor, name),
      );
      if (code !== EXIT.ok) return code;
    }
    const mustConfirm = needsConfirmation(method) && !isDryRun && !flags.on("yes");
    if (mustConfirm && !process.stdin.isTTY) {
      const what = "cannot be undone, and there is no terminal to ask for confirmation";
      throw invalid(object, what, "Give --yes, or --dry-run to see what it would change.");
    }
    const use = async (q: Quorate): Promise<ExitCode> => {
      const isHandleOption = (name: string): boolean => name in (descriptor.options?.fields ?? {});
      const part = (isWanted: (name: string) => boolean): Fields =>
        Object.fromEntries(Object.entries(given).filter(([each]) => isWanted(each)));
      const options = { ...descriptor.inspectOptions, ...part(isHandleOption) };
      const handle = descriptor.handle(q, name as never, options as never) as Record<
        string,
        (...args: readonly unknown[]) => unknown
      >;
      if (isDryRun || mustConfirm) {
        const { terminal } = context;
        const args = [...(preview === undefined ? [] : first), callOptions(context)];
        const affected = await handle[preview ?? "explain"]?.(...args);
        // Print the preview for the confirmation prompt on standard error. Standard output is
        // reserved for the result.
        const stderrTerminal = {
          ...terminal,
          format: "table",
          line: (text: string) => terminal.note(text),
        } as const;
        await print(
          mustConfirm ? stderrTerminal : terminal,
          { result: json },
          affected ?? false,
          missing,
        );
        const call = [object, ...values].join(" ");
        if (isDryRun) {
          terminal.note(`dry run: nothing was changed; ${call} would ${method.summary}`);
          return EXIT.ok;
        }
        await confirm(call, method.summary, context.interrupt);
      }
      const result = await handle[methodName]?.(...first, {
        ...part((each) => !isHandleOption(each)),
        ...(method.isBulk === true && { onProgress: showProgress(context.terminal, "changed") }),
        // The `watch` of a primitive with sessions takes no timeout.
        ...(method.streams === true && descriptor.session === true
          ? { signal: context.interrupt }
          : callOptions(context)),
      });
      return await print(context.terminal, method, result, missing, given["limit"]);
    };
    return await withConnection(context, use, { creates: method.writes ?? method.holds });
  };
}

/** Locks and barriers exist only while they are in use, so any name is valid for them. */
function needsObject(
  { session, createdBy = [] }: Descriptor,
  name: string,
  method: Method,
): boolean {
  const awaitsObject = method.waits === true || method.streams === true;
  return session !== true && !awaitsObject && !createdBy.includes(name);
}

function methodOf({ name, methods: own }: Descriptor, word: string): readonly [string, Method] {
  const methods = { ...own, explain: own["explain"] ?? EXPLAIN };
  const found = Object.entries(methods).find(([each]) => kebabCase(each) === word);
  if (found !== undefined) return found;
  const known = Object.keys(methods).map(kebabCase).join(", ");
  throw invalid(name, `has no method ${JSON.stringify(word)}`, `Use ${known}.`);
}

/** Returns the positional arguments and the options of a call. Throws INVALID (I1). */
function parseArguments(
  object: string,
  descriptor: Descriptor,
  method: Method,
  values: readonly string[],
  flags: Flags,
): { readonly first: readonly unknown[]; readonly given: Fields } {
  const { positional = [], needs = [] } = method;
  if (values.length !== positional.length) {
    const wanted = positional.map((each) => `<${kebabCase(each)}>`).join(" ");
    const what = `was given ${values.length} values`;
    throw invalid(object, what, wanted === "" ? "Give none." : `Give ${wanted}.`);
  }
  const first = positional.map((each, at) =>
    parseValue(`<${kebabCase(each)}>`, method.input.fields[each] ?? json, values[at] ?? ""),
  );
  const given = parseFlags(object, descriptor, method, flags);
  const required = Object.entries(method.input.fields)
    .filter(([each, schema]) => schema.optional !== true && !positional.includes(each))
    .map(([each]) => each);
  for (const each of [...needs, ...required])
    if (given[each] === undefined)
      throw invalid(object, `needs --${flagOf(each)}`, `See quorate help ${descriptor.name}.`);
  return { first, given };
}

function parseFlags(object: string, descriptor: Descriptor, method: Method, flags: Flags): Fields {
  const taken = flagsOf(descriptor, method);
  const given: [string, unknown][] = [];
  for (const each of Object.values(descriptor.methods))
    for (const [name, schema] of flagsOf(descriptor, each)) {
      const word = flagOf(name);
      const value =
        schema.accepts === flag.accepts ? flags.on(word) || undefined : flags.text(word);
      if (value === undefined) continue;
      const own = taken.get(name);
      if (own === undefined) throw invalid(object, `takes no --${word}`, "Leave it out.");
      given.push([name, value === true ? value : parseValue(`--${word}`, own, value)]);
    }
  return Object.fromEntries(given);
}

/**
 * Parses an argument as text, or as JSON if the schema rejects the text. If the schema accepts any
 * JSON value, tries JSON first.
 */
function parseValue(object: string, schema: Schema<unknown>, given: string): unknown {
  const asJson = tryParseJson(given);
  if (schema.accepts === json.accepts && asJson === undefined && /^\s*[{[]/.test(given)) {
    const remedy = `Put JSON in single quotes, as '{"to":"ann"}'. For text, give a JSON string, as '"[draft]"'.`;
    throw invalid(object, `${JSON.stringify(given)} begins like JSON, but is not valid`, remedy);
  }
  if (schema.accepts === json.accepts) return asJson === undefined ? given : asJson;
  const value = schema.read(given) ?? schema.read(asJson);
  if (value !== undefined) return value;
  const what = `${JSON.stringify(given)} is not ${schema.accepts}`;
  throw invalid(object, what, `Give ${schema.accepts}.`);
}

function tryParseJson(given: string): unknown {
  try {
    return JSON.parse(given);
  } catch {
    return undefined;
  }
}

async function confirm(object: string, summary: string, signal: AbortSignal): Promise<void> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    const answer = await terminal.question(`${object} will ${summary}. Continue? [y/N] `, {
      signal,
    });
    if (!/^y(es)?$/i.test(answer.trim())) throw invalid(object, "was not confirmed", "Answer y.");
  } finally {
    terminal.close();
  }
}

type ResultSpec = Pick<Method, "result" | "streams" | "positional">;

async function print(
  terminal: Terminal,
  method: ResultSpec,
  result: unknown,
  missing: string,
  limit?: unknown,
): Promise<ExitCode> {
  if (isIterable(result) && method.streams === true) {
    let isEmpty = true;
    for await (const each of result) {
      isEmpty = false;
      if (terminal.format === "json") terminal.json(each);
      else for (const item of [each].flat()) terminal.line(formatResult(method, item));
    }
    // An object without holders has no events, so only an item can be missing.
    const isMissing = isEmpty && method.positional !== undefined;
    return isMissing ? await print(terminal, method, false, missing) : EXIT.ok;
  }
  if (isIterable(result)) {
    const found: Fields[] = [];
    for await (const each of result) found.push(each);
    if (terminal.format === "json") terminal.json({ found });
    else if (found.length === 0) terminal.note("there are none");
    else {
      const heading = [...new Set(found.flatMap((each) => Object.keys(each)))].filter(
        (name) => name !== "cursor" && !DETAILS.includes(name),
      );
      terminal.line(
        await table(
          heading,
          found.map((each) => heading.map((of) => formatValue(each[of]))),
        ),
      );
      if (found.length === limit)
        terminal.note(`to continue, give --after ${formatValue(found.at(-1)?.["cursor"])}`);
    }
    return EXIT.ok;
  }
  const isDone =
    result === undefined &&
    "fields" in method.result &&
    Object.keys(fieldsOf(method.result)).length === 0 &&
    method.result.optional !== true;
  const isNegative = (result === undefined && !isDone) || result === false || isRefused(result);
  if (terminal.format === "json")
    terminal.json(typeof result === "object" ? result : { result: result ?? isDone });
  else if (isRefused(result)) terminal.note(escapeText(result.why));
  else if (isNegative) terminal.note(missing);
  else terminal.line(isDone ? "done" : formatResult(method, result));
  return isNegative ? EXIT.no : EXIT.ok;
}

function isIterable(result: unknown): result is AsyncIterable<Fields> {
  return typeof result === "object" && result !== null && Symbol.asyncIterator in result;
}

function isRefused(result: unknown): result is { readonly ok: false; readonly why: string } {
  return typeof result === "object" && result !== null && "ok" in result && result.ok === false;
}

/**
 * Formats a result, such as `remaining 4`. Includes the fields that `method` lists, or all fields
 * if it lists none.
 */
function formatResult(method: ResultSpec, result: unknown): string {
  if (typeof result !== "object" || result === null) return formatValue(result);
  const named = Object.keys(fieldsOf(method.result));
  const facts = Object.entries(result).filter(
    ([name, value]) =>
      name !== "ok" &&
      !DETAILS.includes(name) &&
      typeof value !== "function" &&
      (name !== "duplicate" || value === true) &&
      value !== undefined &&
      (named.length === 0 || named.includes(name)),
  );
  const [only, ...more] = facts;
  if (only === undefined) return "done";
  if (more.length === 0 && only[0] === "duplicate") return "already done";
  if (more.length === 0 && ["value", "summary"].includes(only[0])) return formatValue(only[1]);
  const { steps = [], history = [] } = result as Details;
  const stepLines = steps.map(
    ({ name, kind, ...more }) =>
      `  ${formatValue(kind)} ${formatValue(name)}: ${formatFacts(Object.entries(more))}`,
  );
  return [formatFacts(facts), ...stepLines, ...history.map(formatAttempt)].join("\n");
}

function formatFacts(facts: readonly (readonly [string, unknown])[]): string {
  return facts.map(([name, value]) => `${name} ${formatValue(value)}`).join(", ");
}

function fieldsOf(result: Schema<unknown>): Fields {
  return "fields" in result ? (result.fields as Fields) : {};
}

function invalid(object: string, what: string, remedy: string): Error {
  return fail("INVALID", { object, what, remedy });
}
