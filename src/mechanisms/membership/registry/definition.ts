/** Defines the name of a registry and the schema of its metadata, without a connection. */
import { invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";

/** `In` is the type of the metadata that a member gives. `Out` is the type in a view. */
export interface RegistryOptions<In = unknown, Out = In> {
  /** The schema of a member's metadata, from any library that implements Standard Schema. */
  readonly meta?: StandardSchema<In, Out> | undefined;
}

export interface RegistryDefinition<In = unknown, Out = In> extends RegistryOptions<In, Out> {
  readonly kind: "registry";
  readonly name: string;
}

/** Defines a registry. Throws INVALID for an invalid name or option. */
export function defineRegistry<In, Out = In>(
  name: Name,
  options: { readonly meta: StandardSchema<In, Out> },
): RegistryDefinition<In, Out>;
export function defineRegistry<T = unknown>(name: Name): RegistryDefinition<T, JsonOf<T>>;
export function defineRegistry(name: Name, options?: RegistryOptions): RegistryDefinition {
  return readDefinition(name, options);
}

/** Like `defineRegistry`, without its types. */
export function readDefinition(given: Name, options: RegistryOptions = {}): RegistryDefinition {
  const name = nameText(given, "registry");
  const object = `registry ${name}`;
  requireKnownOptions(object, options, { meta: true });
  const { meta } = options;
  if (meta === undefined || typeof meta?.["~standard"]?.validate === "function")
    return { kind: "registry", name, meta };
  const remedy = "Give a Standard Schema, such as one of zod. The metadata itself goes to join().";
  throw invalidValue(object, "meta", meta, remedy);
}
