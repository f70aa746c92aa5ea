/**
 * Applies the schemas of a definition to the values that are stored and read.
 *
 * Invariants:
 * - I1 The backend stores the JSON form of a schema's input. Each client computes the output.
 *   The later steps of a saga get a result as it is stored.
 * - I2 A typed field never holds a value that its schema refuses.
 */
import { invalidValue } from "../../../contract/call-options.ts";
import { type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import { errorText } from "./error-text.ts";
import type { PrimitiveObject } from "../object/object.ts";
import { type Checked, type StandardSchema, validateWithSchema } from "./standard-schema.ts";

/**
 * The type of a schema option for the type argument `T`. TypeScript infers all type arguments or
 * none, so it would ignore a schema whose type argument is omitted. In that case this type is a
 * message, which appears in the compiler's error.
 */
export type SchemaFor<T, Schema = StandardSchema<unknown, JsonOf<T>>> = unknown extends T
  ? "give a type argument for each schema, or give no type arguments"
  : Schema;

/** Requires at least one of the options `Name`, from which the compiler then infers the types. */
export type HasSchema<Name extends string> = Name extends unknown
  ? Readonly<Record<Name, {}>>
  : never;

/** A stored value that the reader's schema refuses. */
export interface Mismatch {
  readonly stored: unknown;
  readonly why: string;
}

type FieldSchemas = Readonly<Record<string, StandardSchema | undefined>>;

/** Throws INVALID unless each option is a schema or undefined. */
export function requireSchemas(object: string, options: FieldSchemas): void {
  const remedy = "Give a Standard Schema, such as one from zod or valibot.";
  for (const [name, schema] of Object.entries(options))
    if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
      throw invalidValue(object, name, schema, remedy);
}

/** Like `validateWithSchema`, but a schema that throws has refused the value. */
export function tryValidate<Out>(
  schema: StandardSchema<unknown, Out> | undefined,
  value: unknown,
): Promise<Checked<Out>> {
  return validateWithSchema(schema, value).catch((error: unknown) => ({
    problem: `it threw ${errorText(error)}`,
  }));
}

/** Returns the JSON form of a result, or a problem that starts with `name`. Never throws. */
export async function storedResult(
  name: string,
  schema: StandardSchema | undefined,
  result: unknown,
): Promise<Checked<unknown>> {
  const copy = toJsonData(result, name);
  if ("problem" in copy || schema === undefined) return copy;
  const parsed = await tryValidate(schema, copy.value);
  if ("value" in parsed) return copy;
  return { problem: `${name} does not match the schema: ${parsed.problem}` };
}

/** Returns the schema's output for a stored result of `item`. Throws INVALID if it is refused. */
export async function readResult<Out>(
  on: Pick<PrimitiveObject, "invalid">,
  { item, name }: { readonly item: string; readonly name: string },
  schema: StandardSchema<unknown, Out> | undefined,
  stored: unknown,
): Promise<Out> {
  const parsed = await tryValidate(schema, stored);
  if ("value" in parsed) return parsed.value;
  throw on.invalid(
    `${item} is done, but ${name} does not match the schema: ${parsed.problem}`,
    "Widen the schema, or read the stored value without the definition.",
  );
}

/**
 * Replaces fields of a stored item by the output of their schemas. A field that its schema refuses
 * moves to `mismatch`, so that an operator still sees the item. `Typed` is the type of the outcome.
 */
export async function withSchemas<Typed>(item: object, schemas: FieldSchemas): Promise<Typed> {
  const fields: Record<string, unknown> = { ...item };
  let mismatch: Readonly<Record<string, Mismatch>> | undefined;
  for (const [name, schema] of Object.entries(schemas)) {
    if (schema === undefined) continue;
    const stored = fields[name];
    const parsed = await tryValidate(schema, stored);
    if ("problem" in parsed) mismatch = { ...mismatch, [name]: { stored, why: parsed.problem } };
    fields[name] = "value" in parsed ? parsed.value : undefined;
  }
  return (mismatch === undefined ? fields : { ...fields, mismatch }) as Typed;
}
