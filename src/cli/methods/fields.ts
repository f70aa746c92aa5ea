/** Maps the methods of a primitive to the words of a command line: operands and flags. */
import * as z from "zod";
import type { Descriptor } from "../../mechanisms/kit/methods/descriptor.ts";
import { paging } from "../../mechanisms/kit/methods/method-pages.ts";
import type { Api, Method, Stream } from "../../mechanisms/kit/methods/method.ts";
import { GLOBAL_FLAGS } from "../global-flags.ts";

/** What a command line needs to know about a method or a stream. */
export type Syntax = Pick<Method, "summary" | "input" | "positional">;

/** An input field of a method. */
export interface Field {
  readonly name: string;
  /** The flag without its dashes. Undefined for an operand. */
  readonly flag: string | undefined;
  /** The field as the user writes it: `--wait-ms` or `<id>`. */
  readonly label: string;
  readonly schema: z.ZodType;
  readonly isOptional: boolean;
  /** The alternatives that `schema` accepts. */
  readonly types: readonly z.ZodType[];
}

/** `KIND NAME explain` and `KIND list`, which every kind has. */
export const EXPLAIN: Syntax = { summary: "show its state", input: z.object({}) };
export const LIST: Syntax = {
  summary: "list the objects of this kind",
  input: z.object({
    prefix: z.string().optional().describe("only names that start with this text"),
    ...paging,
  }),
};

/** Converts a name such as `countDown` to `count-down`. */
function kebabCase(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

/** Returns the methods and streams of a primitive, keyed by their command-line names. */
export function callsOf({ methods, streams }: Api): ReadonlyMap<string, Method | Stream> {
  const all = Object.entries<Method | Stream>({ ...methods, ...streams });
  return new Map(all.map(([name, call]) => [kebabCase(name), call]));
}

export function isMethod(call: Syntax): call is Method {
  return "access" in call;
}

/** Returns the read method to show before the user confirms, or undefined if the call never asks. */
export function previewOf(call: Syntax): string | undefined {
  if (!isMethod(call)) return undefined;
  return call.preview ?? (call.destructive === true ? "explain" : undefined);
}

/** Returns the operands of a method in their order, and then its flags. */
export function fieldsOf(
  descriptor: Descriptor,
  { input, positional = [] }: Syntax,
): readonly Field[] {
  return [...new Set([...positional, ...Object.keys(input.shape)])].map((name) => {
    const schema = input.shape[name] as z.ZodType;
    const flag = positional.includes(name) ? undefined : flagOf(descriptor, name);
    const label = flag === undefined ? `<${kebabCase(name)}>` : `--${flag}`;
    const isOptional = schema instanceof z.ZodOptional || schema instanceof z.ZodDefault;
    return { name, flag, label, schema, isOptional, types: alternatives(schema) };
  });
}

/**
 * Adds a prefix if the name clashes with a global flag. For example, `--key` is the TLS key, so the
 * key of a job is `--job-key`.
 */
function flagOf({ name: kind, itemName = kind }: Descriptor, name: string): string {
  // `--prefix` is a boolean flag of `get`, so it cannot take a value in another command.
  const flag = name === "prefix" ? "starts-with" : kebabCase(name);
  const isTaken = GLOBAL_FLAGS.some(({ usage }) => usage.includes(`--${flag} `));
  return isTaken ? `${itemName}-${flag}` : flag;
}

function alternatives(schema: z.core.$ZodType): readonly z.ZodType[] {
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodDefault)
    return alternatives(schema.unwrap());
  return schema instanceof z.ZodUnion
    ? schema.options.flatMap(alternatives)
    : [schema as z.ZodType];
}

/** Reports whether one of the field's alternatives has one of these zod types. */
export function accepts({ types }: Field, ...wanted: readonly z.ZodType["type"][]): boolean {
  return types.some(({ type }) => wanted.includes(type));
}

/** Reports whether the field is a flag without a value. */
export function isSwitch({ flag, types }: Field): boolean {
  return flag !== undefined && types.every(({ type }) => type === "boolean");
}

/** Describes the values of a field, such as `a whole number or a list`. */
export function describeValues({ types }: Field): string {
  return types.map(describeType).join(" or ");
}

function describeType(schema: z.ZodType): string {
  if (schema instanceof z.ZodString) return "text";
  if (schema instanceof z.ZodNumber) return schema.isInt ? "a whole number" : "a number";
  if (schema instanceof z.ZodEnum) return schema.options.join(" or ");
  if (schema instanceof z.ZodLiteral) return [...schema.values].join(" or ");
  if (schema instanceof z.ZodCodec) return "an instant, such as 2026-03-01T02:00+01:00";
  if (schema instanceof z.ZodObject) return `JSON with ${Object.keys(schema.shape).join(", ")}`;
  if (schema instanceof z.ZodArray)
    return schema.element instanceof z.ZodString ? "a list such as a,b" : "a JSON list";
  return "JSON";
}
