/** Converts the schemas of methods to JSON Schema. */
import * as z from "zod";

export type JsonSchema = Record<string, unknown>;

/** Describes the JSON that a caller sends. */
export function inputSchema(schema: z.ZodType): JsonSchema {
  const { $schema: _, ...json } = z.toJSONSchema(schema, { io: "input" });
  return json;
}

/** Describes the JSON that a caller gets. A later release may add fields, so none are forbidden. */
export function resultSchema(schema: z.ZodType): JsonSchema {
  const open = (name: string, value: unknown): unknown =>
    name === "additionalProperties" && value === false ? undefined : value;
  return JSON.parse(JSON.stringify(inputSchema(schema), open)) as JsonSchema;
}
