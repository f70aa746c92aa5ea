/**
 * The commands of primitives, made from their descriptors: `quorate counter NAME add 5`. Those that hold something with a
 * session have commands of their own.
 */
import { descriptors } from "../../mechanisms/descriptors.ts";
import { type Descriptor, type Method, reads } from "../../mechanisms/kit/descriptor.ts";
import type { Schema } from "../../mechanisms/kit/schema.ts";
import { flag, integer, json } from "../../mechanisms/kit/schema.ts";
import type { CommandSpec, FlagSpec } from "./catalogue.ts";

/** The method that the command of every primitive has. */
export const EXPLAIN: Method = reads("show its present state", json);

/** These primitives have a hand-written command of the same name. */
const HAND_WRITTEN: ReadonlySet<string> = new Set(["lock", "semaphore"]);

/** `countDown` as a word of a command line: `count-down`. */
export function wordOf(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** The flag of an option. `--key` is taken: it names the private key for TLS. */
export function flagOf(name: string): string {
  return name === "key" ? "idempotency-key" : wordOf(name);
}

/** What a method takes as flags: its options, those of the handle, and `--wait-ms`. */
export function flagsOf(
  { options }: Descriptor,
  { input, positional = [], waits }: Method,
): ReadonlyMap<string, Schema<unknown>> {
  const own = Object.entries(input.fields).filter(([name]) => !positional.includes(name));
  const shared = Object.entries(options?.fields ?? {}).filter(
    ([, { means }]) => means !== undefined,
  );
  const waiting = { ...integer, means: "wait at most this long (default: no limit)" };
  return new Map([...shared, ...own, ...(waits === true ? [["waitMs", waiting] as const] : [])]);
}

function usageOf(descriptor: Descriptor): readonly FlagSpec[] {
  const methods = Object.values(descriptor.methods);
  const all = new Map<string, Schema<unknown>>();
  // If several methods share a flag, the help describes it for the first one.
  for (const [name, schema] of methods.flatMap((method) => [...flagsOf(descriptor, method)]))
    if (!all.has(name)) all.set(name, schema);
  const flags = [...all].map(([name, { accepts, means }]) => {
    const isSwitch = accepts === flag.accepts;
    const about = isSwitch || accepts === "text" ? [means] : [means, accepts];
    const usage = `--${flagOf(name)}${isSwitch ? "" : " <value>"}`;
    return { usage, meaning: about.filter((each) => each !== undefined).join(": ") };
  });
  return methods.some(asksFirst) ? [...flags, ...ASKING_FLAGS] : flags;
}

const ASKING_FLAGS: readonly FlagSpec[] = [
  { usage: "--yes", meaning: "do not ask" },
  { usage: "--dry-run", meaning: "show what a method that asks would change, and change nothing" },
];

/** Whether the command asks before it calls the method. */
export function asksFirst({ deletes, preview }: Method): boolean {
  return deletes === true || preview !== undefined;
}

/** One line for each method: how it is called and what it does. */
function methodLines({ methods }: Descriptor): string {
  const own = Object.entries(methods);
  const hasExplain = own.some(
    ([name, { positional }]) => name === "explain" && positional === undefined,
  );
  const all = (hasExplain ? own : [...own, ["explain", EXPLAIN] as const]).map(([name, method]) => {
    const { positional = [], needs = [] } = method;
    const does = asksFirst(method) ? `${method.does} (asks first)` : method.does;
    const values = positional.map((each) => ` <${wordOf(each)}>`);
    const flags = needs.map((each) => ` --${flagOf(each)} <value>`);
    return [`${wordOf(name)}${[...values, ...flags].join("")}`, does] as const;
  });
  const width = Math.max(...all.map(([usage]) => usage.length));
  return all.map(([usage, does]) => `  ${usage.padEnd(width)}  ${does}`).join("\n");
}

/** A primitive without examples has no method that works from a shell, apart from `explain`. */
function onlyExplain(descriptor: Descriptor): Descriptor {
  const examples = ["jobs explain", "jobs explain --output json"];
  return { ...descriptor, methods: {}, examples };
}

export const PRIMITIVE_COMMANDS: readonly CommandSpec[] = descriptors
  .filter(({ name }) => !HAND_WRITTEN.has(name))
  .map((descriptor) => (descriptor.examples === undefined ? onlyExplain(descriptor) : descriptor))
  .map((descriptor) => ({
    path: descriptor.name,
    operands: `<name> ${descriptor.lists === true ? "[method]" : "<method>"} [values...]`,
    summary: descriptor.summary,
    details: `${descriptor.lists === true ? `quorate ${descriptor.name} list shows all of them. ` : ""}Exit code 1 if the answer is no, or there is nothing of that name.\n\nMethods:\n${methodLines(descriptor)}`,
    flags: usageOf(descriptor),
    examples: (descriptor.examples ?? []).map((each) => `quorate ${descriptor.name} ${each}`),
    load: async () => (await import("../commands/primitive.ts")).verbOf(descriptor),
  }));
