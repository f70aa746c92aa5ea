/** Hides named fields inside the values of users, such as payloads and results, and the keys of limits. */
import type * as z from "zod";
import { MASK } from "../mechanisms/kit/values/mask.ts";
import { definitionId } from "../mechanisms/kit/records/stored-policy.ts";
import { resultSchema } from "./json-schema.ts";

/** Returns the JSON of a result that has this schema. */
export type Serialize = (result: unknown, schema: z.ZodType) => string;

/** `fields` match at any depth, in upper or lower case. */
export function redacting(fields: readonly string[]): Serialize {
  if (fields.length === 0) return (result) => JSON.stringify(result);
  const secrets = new Set(fields.map((field) => field.toLowerCase()));
  const hide = (name: string, value: unknown): unknown =>
    secrets.has(name.toLowerCase()) ? MASK : value;
  const known = new Map<z.ZodType, ReadonlySet<string>>();
  return (result, schema) => {
    const carriers = known.get(schema) ?? fieldsWithUserValues(schema);
    known.set(schema, carriers);
    // Track objects inside user values, so that none is mistaken for a limit's explanation.
    const ofUsers = new Set<unknown>();
    const mark = (_: string, value: unknown): unknown => {
      if (typeof value === "object") ofUsers.add(value);
      return value;
    };
    return JSON.stringify(result, function (this: { kind?: unknown }, name, value: unknown) {
      if (this.kind === "limit" && name === "limited" && Array.isArray(value) && !ofUsers.has(this))
        return value.map(withMaskedKey);
      return carriers.has(name) && typeof value === "object"
        ? (JSON.parse(JSON.stringify(value, hide), mark) as unknown)
        : value;
    });
  };
}

/** Three characters of a hash tell keys apart, and are too few to identify even an IP address. */
export function maskKey(parts: readonly string[]): string {
  return `${MASK} ${definitionId(parts).slice(-3)}`;
}

function withMaskedKey(row: { readonly key?: readonly string[] } | null): unknown {
  return row?.key?.length ? { ...row, key: [maskKey(row.key)] } : row;
}

function fieldsWithUserValues(schema: z.ZodType): ReadonlySet<string> {
  const names = new Set<string>();
  const visit = (node: unknown, field: string, holdsFields = false): void => {
    if (typeof node !== "object" || node === null) return;
    if ("x-user-value" in node) names.add(field);
    for (const [name, child] of Object.entries(node))
      visit(child, holdsFields ? name : field, !holdsFields && name === "properties");
  };
  visit(resultSchema(schema), "");
  return names;
}
