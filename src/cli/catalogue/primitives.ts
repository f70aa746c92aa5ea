/**
 * Generates CLI commands such as `quorate counter NAME add 5` from each primitive's descriptor (the
 * table of its methods). Methods that need a session, such as acquiring a lock, have hand-written
 * commands.
 */
import { descriptors } from "../../mechanisms/descriptors.ts";
import { type Descriptor, type Method, readMethod } from "../../mechanisms/kit/descriptor.ts";
import type { Schema } from "../../mechanisms/kit/schema.ts";
import { flag, integer, json } from "../../mechanisms/kit/schema.ts";
import type { CommandSpec, FlagSpec } from "./catalogue.ts";

/** The `explain` method, which every generated command has. */
export const EXPLAIN: Method = readMethod("show its current state", json);

/** These primitives have a hand-written command of the same name. */
const HAND_WRITTEN: ReadonlySet<string> = new Set(["lock", "semaphore"]);

/** Converts a name such as `countDown` to `count-down`. */
export function kebabCase(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Returns the flag name for an option. `--key` is reserved for the TLS private key. */
export function flagOf(name: string): string {
  return name === "key" ? "idempotency-key" : kebabCase(name);
}

/**
 * Returns a method's flags: its own options, the options of the primitive itself, and `--wait-ms`
 * if the method can wait.
 */
export function flagsOf(
  { options }: Descriptor,
  { input, positional = [], waits }: Method,
): ReadonlyMap<string, Schema<unknown>> {
  const own = Object.entries(input.fields).filter(([name]) => !positional.includes(name));
  const shared = Object.entries(options?.fields ?? {}).filter(([, { help }]) => help !== undefined);
  const waiting = { ...integer, help: "wait at most this long (default: no limit)" };
  return new Map([...shared, ...own, ...(waits === true ? [["waitMs", waiting] as const] : [])]);
}

function usageOf(descriptor: Descriptor): readonly FlagSpec[] {
  const methods = Object.values(descriptor.methods);
  const all = new Map<string, Schema<unknown>>();
  // If several methods share a flag, the help uses the first method's description of it.
  for (const [name, schema] of methods.flatMap((method) => [...flagsOf(descriptor, method)]))
    if (!all.has(name)) all.set(name, schema);
  const flags = [...all].map(([name, { accepts, help }]) => {
    const isSwitch = accepts === flag.accepts;
    const about = isSwitch || accepts === "text" ? [help] : [help, accepts];
    const usage = `--${flagOf(name)}${isSwitch ? "" : " <value>"}`;
    return { usage, meaning: about.filter((each) => each !== undefined).join(": ") };
  });
  return methods.some(needsConfirmation) ? [...flags, ...CONFIRMATION_FLAGS] : flags;
}

const CONFIRMATION_FLAGS: readonly FlagSpec[] = [
  { usage: "--yes", meaning: "do not ask for confirmation" },
  { usage: "--dry-run", meaning: "only show what would change (for methods that ask first)" },
];

/** Reports whether the command asks for confirmation before it calls the method. */
export function needsConfirmation({ deletes, preview }: Method): boolean {
  return deletes === true || preview !== undefined;
}

/** Returns one help line per method, with its usage and description. */
function methodLines({ methods }: Descriptor): string {
  const own = Object.entries(methods);
  const hasExplain = own.some(
    ([name, { positional }]) => name === "explain" && positional === undefined,
  );
  const all = (hasExplain ? own : [...own, ["explain", EXPLAIN] as const]).map(([name, method]) => {
    const { positional = [], needs = [] } = method;
    const summary = needsConfirmation(method) ? `${method.summary} (asks first)` : method.summary;
    const values = positional.map((each) => ` <${kebabCase(each)}>`);
    const flags = needs.map((each) => ` --${flagOf(each)} <value>`);
    return [`${kebabCase(name)}${[...values, ...flags].join("")}`, summary] as const;
  });
  const width = Math.max(...all.map(([usage]) => usage.length));
  return all.map(([usage, summary]) => `  ${usage.padEnd(width)}  ${summary}`).join("\n");
}

/**
 * Removes the methods that acquire something, because it would be released when the command exits.
 * Used for primitives that have no CLI examples of their own.
 */
export function withoutHolding(descriptor: Descriptor): Descriptor {
  const examples = ["jobs explain", "jobs explain --output json"];
  const kept = Object.entries(descriptor.methods).filter(([, { holds }]) => holds !== true);
  return { ...descriptor, methods: Object.fromEntries(kept), examples };
}

export const PRIMITIVE_COMMANDS: readonly CommandSpec[] = descriptors
  .filter(({ name }) => !HAND_WRITTEN.has(name))
  .map((descriptor) =>
    descriptor.examples === undefined ? withoutHolding(descriptor) : descriptor,
  )
  .map((descriptor) => ({
    path: descriptor.name,
    operands: `<name> ${descriptor.lists === true ? "[method]" : "<method>"} [values...]`,
    summary: descriptor.summary,
    details: `${descriptor.lists === true ? `quorate ${descriptor.name} list shows all of them. ` : ""}Exit code 1 if the call is refused or no object has that name.\n\nMethods:\n${methodLines(descriptor)}`,
    flags: usageOf(descriptor),
    examples: (descriptor.examples ?? []).map((each) => `quorate ${descriptor.name} ${each}`),
    load: async () => (await import("../commands/primitive.ts")).createHandler(descriptor),
  }));
