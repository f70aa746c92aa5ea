/** `GET /v1`: what this server is, what the caller may do, and the primitives with their methods. */
import * as z from "zod";
import { apis } from "../mechanisms/apis.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import type { Grant } from "./access.ts";
import { calls } from "./calls.ts";
import { inputSchema, resultSchema } from "./json-schema.ts";

const access = z.enum(["read", "write"]);
const flag = z.literal(true).optional();
const jsonSchema = z.record(z.string(), z.unknown());

export const descriptionSchema: z.ZodType = is.ok({
  protocol: z.literal(1),
  backend: z.string().describe("the kind of store, such as postgres"),
  guarantee: z.record(z.string(), z.string()),
  access: access.describe("what this caller may do"),
  redact: z.array(z.string()).describe("the fields that reads hide"),
  hasMeshes: flag.describe("GET /v1/meshes has items for this caller"),
  primitives: z.array(
    is.object({
      kind: z.string(),
      mechanism: z.string(),
      summary: z.string(),
      guarantee: z.string(),
      failureModes: z.array(z.string()),
      explains: z.boolean().describe("false if its objects appear under another kind"),
      methods: z.record(
        z.string(),
        is.object({
          summary: z.string(),
          access,
          cost: z.string(),
          input: jsonSchema,
          result: jsonSchema,
          positional: z.array(z.string()).optional(),
          perLine: z.string().optional().describe("the field that the CLI can read line by line"),
          preview: z.string().optional(),
          ...{ waits: flag, destructive: flag, idempotent: flag, creates: flag, bulk: flag },
        }),
      ),
    }),
  ),
});

let primitives: unknown;

export function describe(grant: Grant, redact: readonly string[]): object {
  const { label, guarantee } = grant.commitment.keyspace;
  // The rest of the label is an address or a path, which a tenant need not know.
  const backend = /^[a-z]+(?=:)/.exec(label)?.[0] ?? "quorate";
  primitives ??= apis.map(({ descriptor, explanation }) => {
    const { name: kind, mechanism, summary, guarantee, failureModes } = descriptor;
    const own = calls.filter((call) => call.kind === kind);
    const methods = own.map(({ name, method, body }) => {
      const input = inputSchema(body.omit({ name: true, client: true }));
      const { room: _room, storesBytes: _storesBytes, ...traits } = method;
      return [name, { ...traits, input, result: resultSchema(method.result) }] as const;
    });
    const about = { kind, mechanism, summary, guarantee, failureModes };
    return { ...about, explains: explanation !== undefined, methods: Object.fromEntries(methods) };
  });
  const caller = {
    access: grant.access,
    redact,
    hasMeshes: grant.meshes?.length ? true : undefined,
  };
  return { ok: true, protocol: 1, backend, guarantee, ...caller, primitives };
}
