/**
 * Calls one method of a primitive, as its descriptor has it: `quorate counter NAME add 5`.
 *
 * Invariants:
 * I1 what does not fit the descriptor is INVALID, with what is accepted, before anything is sent.
 * I2 a method that cannot be undone shows what it would change and asks first, unless `--yes` is given.
 * I3 with `--dry-run` the method is never called.
 */
import { createInterface } from "node:readline/promises";
import { fail } from "../../base/errors.ts";
import type { Descriptor, Method } from "../../mechanisms/kit/descriptor.ts";
import type { Schema } from "../../mechanisms/kit/schema.ts";
import { flag, json } from "../../mechanisms/kit/schema.ts";
import { asksFirst, EXPLAIN, flagOf, flagsOf, wordOf } from "../catalogue/primitives.ts";
import { callOptions, connected, type Verb } from "../context.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import { clean, shownValue } from "../explained.ts";
import type { Flags } from "../flags.ts";
import { table, type Terminal } from "../output.ts";

type Fields = Readonly<Record<string, unknown>>;

export function verbOf(descriptor: Descriptor): Verb {
  return async (context, [name = "", word = "", ...values], flags) => {
    if (descriptor.lists === true && name === "list" && word === "")
      return await (await import("./explain.ts")).list(context, descriptor.name);
    const explainsObject = word === "explain" && values.length === 0;
    const [called, method] = explainsObject ? [word, EXPLAIN] : methodOf(descriptor, word);
    const object = `${descriptor.name} ${name} ${word}`;
    const { positional = [], needs = [], preview } = method;
    if (values.length !== positional.length) {
      const wanted = positional.map((each) => `<${wordOf(each)}>`).join(" ");
      const what = `was given ${values.length} values`;
      throw invalid(object, what, wanted === "" ? "Give none." : `Give ${wanted}.`);
    }
    const first = positional.map((each, at) =>
      valueOf(`<${wordOf(each)}>`, method.input.fields[each] ?? json, values[at] ?? ""),
    );
    const given = givenFlags(object, descriptor, method, flags);
    const required = Object.entries(method.input.fields)
      .filter(([each, schema]) => schema.optional !== true && !positional.includes(each))
      .map(([each]) => each);
    for (const each of [...needs, ...required])
      if (given[each] === undefined)
        throw invalid(object, `needs --${flagOf(each)}`, `See quorate help ${descriptor.name}.`);
    const isDryRun = flags.on("dry-run");
    if (isDryRun && !asksFirst(method))
      throw invalid(object, "takes no --dry-run", "Only methods that ask first have a dry run.");
    if (explainsObject)
      return await (await import("./explain.ts")).one(context, descriptor.name, name);
    const asks = asksFirst(method) && !isDryRun && !flags.on("yes");
    if (asks && !process.stdin.isTTY) {
      const what = "cannot be undone, and there is no terminal to ask";
      throw invalid(object, what, "Give --yes, or --dry-run to see what it would change.");
    }
    return await connected(context, async (q) => {
      const ofHandle = (name: string): boolean => name in (descriptor.options?.fields ?? {});
      const part = (isWanted: (name: string) => boolean): Fields =>
        Object.fromEntries(Object.entries(given).filter(([each]) => isWanted(each)));
      const options = { ...descriptor.looking, ...part(ofHandle) };
      const handle = descriptor.handle(q, name as never, options as never) as Record<
        string,
        (...args: readonly unknown[]) => unknown
      >;
      if (isDryRun || asks) {
        const { terminal } = context;
        const args = [...(preview === undefined ? [] : first), callOptions(context)];
        const affected = await handle[preview ?? "explain"]?.(...args);
        // The question belongs on the error stream: standard output is for the result.
        const aside = {
          ...terminal,
          format: "table",
          line: (text: string) => terminal.note(text),
        } as const;
        await print(asks ? aside : terminal, { result: json }, affected ?? false);
        const call = [object, ...values].join(" ");
        if (isDryRun) {
          terminal.note(`dry run: nothing was changed; ${call} would ${method.does}`);
          return EXIT.ok;
        }
        await confirm(call, method.does, context.interrupt);
      }
      const result = await handle[called]?.(...first, {
        ...part((each) => !ofHandle(each)),
        ...callOptions(context),
      });
      return await print(context.terminal, method, result, given["limit"]);
    });
  };
}

function methodOf({ name, methods: own }: Descriptor, word: string): readonly [string, Method] {
  const methods = { ...own, explain: own["explain"] ?? EXPLAIN };
  const found = Object.entries(methods).find(([each]) => wordOf(each) === word);
  if (found !== undefined) return found;
  const known = Object.keys(methods).map(wordOf).join(", ");
  throw invalid(name, `has no method ${JSON.stringify(word)}`, `Use ${known}.`);
}

function givenFlags(object: string, descriptor: Descriptor, method: Method, flags: Flags): Fields {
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
      given.push([name, value === true ? value : valueOf(`--${word}`, own, value)]);
    }
  return Object.fromEntries(given);
}

/** Text as it stands where text is accepted; else what it says as JSON. */
function valueOf(object: string, schema: Schema<unknown>, given: string): unknown {
  const said = parsed(given);
  if (schema.accepts === json.accepts && said === undefined && /^\s*[{[]/.test(given)) {
    const remedy = `Put JSON in single quotes, as '{"to":"ann"}'. For text, give a JSON string, as '"[draft]"'.`;
    throw invalid(object, `${JSON.stringify(given)} begins like JSON, but is not valid`, remedy);
  }
  const value =
    schema.accepts === json.accepts ? (said ?? given) : (schema.read(given) ?? schema.read(said));
  if (value !== undefined) return value;
  const what = `${JSON.stringify(given)} is not ${schema.accepts}`;
  throw invalid(object, what, `Give ${schema.accepts}.`);
}

function parsed(given: string): unknown {
  try {
    return JSON.parse(given);
  } catch {
    return undefined;
  }
}

async function confirm(object: string, does: string, signal: AbortSignal): Promise<void> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  try {
    const answer = await terminal.question(`${object} will ${does}. Continue? [y/N] `, { signal });
    if (!/^y(es)?$/i.test(answer.trim())) throw invalid(object, "was not confirmed", "Answer y.");
  } finally {
    terminal.close();
  }
}

type Printed = Pick<Method, "result" | "streams">;

async function print(
  terminal: Terminal,
  method: Printed,
  result: unknown,
  limit?: unknown,
): Promise<ExitCode> {
  if (isIterable(result) && method.streams === true) {
    let isEmpty = true;
    for await (const each of result) {
      isEmpty = false;
      if (terminal.format === "json") terminal.json(each);
      else terminal.line(textOf(method, each));
    }
    return isEmpty ? await print(terminal, method, false) : EXIT.ok;
  }
  if (isIterable(result)) {
    const found: Fields[] = [];
    for await (const each of result) found.push(each);
    if (terminal.format === "json") terminal.json({ found });
    else if (found.length === 0) terminal.note("there are none");
    else {
      const heading = [...new Set(found.flatMap((each) => Object.keys(each)))].filter(
        (name) => name !== "cursor",
      );
      terminal.line(
        await table(
          heading,
          found.map((each) => heading.map((of) => shownValue(each[of]))),
        ),
      );
      if (found.length === limit)
        terminal.note(`to continue, give --after ${shownValue(found.at(-1)?.["cursor"])}`);
    }
    return EXIT.ok;
  }
  const isDone =
    result === undefined &&
    Object.keys(fieldsOf(method.result)).length === 0 &&
    method.result.optional !== true;
  const isNo = (result === undefined && !isDone) || result === false || isRefused(result);
  if (terminal.format === "json")
    terminal.json(typeof result === "object" ? result : { result: result ?? isDone });
  else if (isRefused(result)) terminal.note(clean(result.why));
  else if (isNo) terminal.note("there is nothing of that name");
  else terminal.line(isDone ? "done" : textOf(method, result));
  return isNo ? EXIT.no : EXIT.ok;
}

function isIterable(result: unknown): result is AsyncIterable<Fields> {
  return typeof result === "object" && result !== null && Symbol.asyncIterator in result;
}

function isRefused(result: unknown): result is { readonly ok: false; readonly why: string } {
  return typeof result === "object" && result !== null && "ok" in result && result.ok === false;
}

/** The fields of a result that the descriptor names, or all: `remaining 4`. */
function textOf(method: Printed, result: unknown): string {
  if (typeof result !== "object" || result === null) return shownValue(result);
  const named = Object.keys(fieldsOf(method.result));
  const facts = Object.entries(result).filter(
    ([name, value]) =>
      name !== "ok" &&
      (name !== "duplicate" || value === true) &&
      value !== undefined &&
      (named.length === 0 || named.includes(name)),
  );
  const [only, ...more] = facts;
  if (only === undefined) return "done";
  if (more.length === 0 && only[0] === "duplicate") return "already done";
  if (more.length === 0 && ["value", "summary"].includes(only[0])) return shownValue(only[1]);
  return facts.map(([name, value]) => `${name} ${shownValue(value)}`).join(", ");
}

function fieldsOf(result: Schema<unknown>): Fields {
  return "fields" in result ? (result.fields as Fields) : {};
}

function invalid(object: string, what: string, remedy: string): Error {
  return fail("INVALID", { object, what, remedy });
}
