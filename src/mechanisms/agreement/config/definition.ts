/** Defines the name, schema and default value of a config as a plain value, without a connection. */
import { fail } from "../../../base/errors.ts";
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { JSON_REMEDY, type JsonOf, toJsonData } from "../../../contract/json-data.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";

/** `In` is the type that `set` accepts. `Out` is the type that readers receive. */
export interface ConfigOptions<In, Out = In> {
  /** The schema of the value, from any library that implements Standard Schema. */
  readonly schema?: StandardSchema<In, Out> | undefined;
  /** The value while nothing is stored. It passes through the schema, and is never stored. */
  readonly default: In;
}

export interface ConfigDefinition<In = unknown, Out = In> {
  readonly kind: "config";
  readonly name: string;
  readonly schema?: StandardSchema<In, Out> | undefined;
  /** The JSON form of the default value. */
  readonly default?: unknown;
}

/** The options of a config that has a schema. Only the schema determines the types. */
export type OptionsWithSchema<In, Out> = ConfigOptions<NoInfer<In>, NoInfer<Out>> & {
  readonly schema: StandardSchema<In, Out>;
};

/**
 * Defines a config. Without options it accepts any JSON value, and its default is undefined. Throws
 * INVALID for an invalid name or option.
 */
export function defineConfig<In, Out = In>(
  name: Name,
  options: OptionsWithSchema<In, Out>,
): ConfigDefinition<In, Out>;
export function defineConfig<T>(
  name: Name,
  options: { readonly default: T },
): ConfigDefinition<T, JsonOf<T>>;
export function defineConfig(name: Name): ConfigDefinition;
export function defineConfig(name: Name, options?: ConfigOptions<unknown>): ConfigDefinition {
  return readDefinition(name, options);
}

/** Like `defineConfig`, without its types. */
export function readDefinition(
  given: Name,
  options: Partial<ConfigOptions<unknown>> = {},
): ConfigDefinition {
  const name = nameText(given, "config");
  const object = `config ${name}`;
  const invalid = (what: string, remedy: string): Error =>
    fail("INVALID", { object, what, remedy });
  requireKnownOptions(object, options, { schema: true, default: true });
  const { schema } = options;
  const fallback = toJsonData(options.default, "default");
  if ("problem" in fallback) throw invalid(fallback.problem, JSON_REMEDY);
  if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function")
    throw invalid(
      `schema is ${formatValue(schema)}`,
      "Give a Standard Schema, such as one of zod.",
    );
  if (schema !== undefined && fallback.value === undefined)
    throw invalid("has no default", "Give the value that applies while nothing is stored.");
  return { kind: "config", name, schema, default: fallback.value };
}
