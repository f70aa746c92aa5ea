/**
 * Generates commands such as `quorate counter NAME add 5` from the methods of each primitive. A
 * command that needs a session, such as `quorate lock`, must be written by hand.
 */
import { apis } from "../../mechanisms/apis.ts";
import type { Api } from "../../mechanisms/kit/methods/method.ts";
import {
  accepts,
  callsOf,
  describeValues,
  EXPLAIN,
  type Field,
  fieldsOf,
  isMethod,
  isSwitch,
  LIST,
  previewOf,
  type Syntax,
} from "../methods/fields.ts";
import {
  type CommandSpec,
  FIXED_COMMANDS,
  type FlagSpec,
  HELP_WIDTH,
  NAMESPACE,
} from "./catalogue.ts";

const CONFIRMATION_FLAGS: readonly FlagSpec[] = [
  { usage: "--yes", meaning: "do not ask for confirmation" },
  { usage: "--dry-run", meaning: "only show what would change (for methods that ask first)" },
];

/** Returns each flag once. Its help names the methods that take it. */
function flagsOf(api: Api): readonly FlagSpec[] {
  const calls = [...callsOf(api), [`${api.descriptor.name} list`, LIST] as const];
  const uses = calls.flatMap(([word, call]) =>
    fieldsOf(api.descriptor, call).flatMap((field) => (field.flag ? [{ word, field }] : [])),
  );
  const flags = [...new Map(uses.map(({ field }) => [field.flag, field])).values()].map((field) => {
    const wordsByHelp = new Map<string, Set<string>>();
    for (const { word, field: use } of uses.filter((each) => each.field.flag === field.flag))
      wordsByHelp.set(helpOf(use), (wordsByHelp.get(helpOf(use)) ?? new Set<string>()).add(word));
    const meanings = [...wordsByHelp].map(([help, words]) => `${[...words].join(", ")}: ${help}`);
    return { usage: usageOf(field), meaning: meanings.join(". ") };
  });
  const asks = calls.some(([, call]) => previewOf(call) !== undefined);
  return [...flags, ...(asks ? CONFIRMATION_FLAGS : []), NAMESPACE];
}

function helpOf(field: Field): string {
  const help = field.schema.description ?? field.types[0]?.description;
  const isPlain = field.types.every(({ type }) => ["string", "number", "boolean"].includes(type));
  if (help === undefined) return describeValues(field);
  return isPlain ? help : `${help} (${describeValues(field)})`;
}

function usageOf(field: Field): string {
  if (field.flag === undefined)
    return field.isOptional ? `[${field.label.slice(1, -1)}]` : field.label;
  if (isSwitch(field)) return field.label;
  return `${field.label} <${accepts(field, "number") && field.types.length === 1 ? "n" : "value"}>`;
}

/** Returns one help line per method, with its operands and its required flags. */
function methodLines(api: Api): string {
  const calls: (readonly [string, Syntax])[] = [["explain", EXPLAIN], ...callsOf(api)];
  const lines = calls.map(([word, call]) => {
    const shown = fieldsOf(api.descriptor, call).filter((each) => !each.flag || !each.isOptional);
    const asks = previewOf(call) === undefined ? "" : " (asks first)";
    const reads = isMethod(call) && call.perLine ? ", or one for each line of standard input" : "";
    const summary = call.summary + reads + asks;
    return [[word, ...shown.map(usageOf)].join(" "), summary] as const;
  });
  const room = HELP_WIDTH - 4 - Math.max(...lines.map(([, summary]) => summary.length));
  const width = Math.max(0, ...lines.map(([{ length }]) => (length > room ? 0 : length)));
  // A usage that is too long for the column has its summary on the next line.
  const pad = (usage: string): string =>
    usage.length > width ? `${usage}\n  ${" ".repeat(width)}` : usage.padEnd(width);
  return lines.map(([usage, summary]) => `  ${pad(usage)}  ${summary}`).join("\n");
}

function commandOf(api: Api): CommandSpec {
  const { name, summary, mechanism, examples = ["list", "jobs explain"] } = api.descriptor;
  return {
    path: name,
    operands: "<name> [method] [values...]",
    summary,
    mechanism,
    details: `quorate ${name} list shows all of them. Exit code 1 if the call is refused or no object has that name.

Methods:\n${methodLines(api)}`,
    flags: flagsOf(api),
    examples: examples.map((each) => `quorate ${name} ${each}`),
    load: async () => (await import("../commands/primitive.ts")).createHandler(api),
  };
}

export const PRIMITIVE_COMMANDS: readonly CommandSpec[] = apis
  .filter(({ explanation }) => explanation !== undefined)
  .filter(({ descriptor }) => !FIXED_COMMANDS.some(({ path }) => path === descriptor.name))
  .map(commandOf);
