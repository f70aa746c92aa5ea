/** Checks what users pass to a mesh, and converts payloads. Each check throws INVALID (definite). */
import { fromBase64 } from "../base/base64.ts";
import { EMPTY, toArray, utf8 } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import { JSON_REMEDY, toJsonData } from "../contract/json-data.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { isPart } from "../mechanisms/kit/values/name.ts";
import {
  issuesText,
  type StandardSchema,
  validateWithSchema,
} from "../mechanisms/kit/values/standard-schema.ts";
import { invalid, isByteArray } from "../structures/arguments.ts";
import type { MeshMember } from "./member.ts";
import { NAME_BYTES_MAX, TAGS_BYTES_MAX, TAGS_MAX, tagsFit } from "./swim/messages.ts";

const KEY_BYTES = 32;
const KEYS_MAX = 8;

/** 32 random bytes, or the same in base64, as from `openssl rand -base64 32`. */
export type MeshKey = string | Uint8Array;

export function requireName(
  object: string,
  what: string,
  name: unknown,
  bytesMax: number = NAME_BYTES_MAX,
): string {
  if (typeof name === "string" && isPart(name) && utf8(name).length <= bytesMax) return name;
  throw invalid(object, what, name, `text of 1 to ${bytesMax} bytes`);
}

export function requireTags(object: string, given: unknown): MeshMember["tags"] {
  const isRecord = Object.prototype.toString.call(given) === "[object Object]";
  if (!isRecord) throw invalid(object, "tags", given, 'an object such as { zone: "a" }');
  const tags = { ...(given as MeshMember["tags"]) };
  for (const [name, value] of Object.entries(tags))
    if (!isPart(name) || typeof value !== "string" || !isPart(`=${value}`))
      throw invalid(object, `the tag ${JSON.stringify(name)}`, value, "each tag a name and text");
  if (tagsFit(tags)) return Object.freeze(tags);
  const remedy = `Give at most ${TAGS_MAX} tags, with ${TAGS_BYTES_MAX} bytes of names and values.`;
  throw fail("INVALID", { object, what: "the tags are too large", remedy });
}

/** Returns copies of the keys. An error never shows a key. */
export function requireKeys(object: string, given: unknown): Uint8Array[] {
  const remedy = `Give a list of 1 to ${KEYS_MAX} keys. Make each with: openssl rand -base64 32.`;
  if (!Array.isArray(given) || given.length === 0 || given.length > KEYS_MAX)
    throw fail("INVALID", { object, what: "keys is not a list of keys", remedy });
  return Array.from(given, (key: unknown, at) => {
    const isBase64 = typeof key === "string" && /^[A-Za-z\d+/]{43}=$/.test(key.trim());
    const bytes = isBase64 ? toArray(fromBase64(key.trim()) ?? EMPTY) : key;
    if (isByteArray(bytes) && bytes.length === KEY_BYTES) return Uint8Array.from(bytes);
    throw fail("INVALID", {
      object,
      what: `keys[${at}] is not ${KEY_BYTES} bytes in base64`,
      remedy,
    });
  });
}

export function requireSchema(object: string, name: string, given: unknown): void {
  if (typeof (given as StandardSchema | null)?.["~standard"]?.validate !== "function")
    throw invalid(object, name, given, "a Standard Schema, such as one of zod");
}

/** Checks a name, or a definition with a name and the schemas `fields`. */
export function requireDefinition<D extends { readonly name: string }>(
  object: string,
  given: string | D,
  ...fields: (keyof D & string)[]
): D {
  const definition = typeof given === "object" && given !== null ? given : ({ name: given } as D);
  requireName(object, "the name", definition.name);
  for (const [field, schema] of Object.entries(definition) as [string, unknown][]) {
    if (field === "name" || schema === undefined) continue;
    if (!(fields as string[]).includes(field))
      throw invalid(object, "a field of the definition", field, `only name, ${fields.join(", ")}`);
    requireSchema(object, field, schema);
  }
  return definition;
}

/**
 * Encodes a payload as JSON. A synchronous schema checks it here. An asynchronous one checks it only
 * at the receiver.
 */
export function encodeJson(
  object: string,
  what: string,
  value: unknown,
  schema: StandardSchema<unknown, unknown> | undefined,
): Uint8Array {
  const json = toJsonData(value, what);
  if ("problem" in json) throw fail("INVALID", { object, what: json.problem, remedy: JSON_REMEDY });
  const outcome = schema?.["~standard"].validate(json.value);
  if (outcome !== undefined && "then" in outcome) outcome.catch(() => {});
  else if (outcome?.issues !== undefined) {
    const remedy = "Give a value that the schema accepts.";
    throw fail("INVALID", {
      object,
      what: `the ${what} is invalid: ${issuesText(outcome.issues)}`,
      remedy,
    });
  }
  return new TextEncoder().encode(JSON.stringify(json.value) ?? "");
}

/** Decodes and validates a payload from the network. Never throws. */
export async function decodeJson<Out>(
  body: Uint8Array,
  schema: StandardSchema<unknown, Out> | undefined,
): Promise<{ readonly value: Out } | { readonly problem: string }> {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(body);
    return await validateWithSchema(schema, text === "" ? undefined : JSON.parse(text));
  } catch (error) {
    return { problem: errorText(error) };
  }
}
