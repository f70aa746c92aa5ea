/**
 * `GET /v1/meshes`: the state of each mesh, as reported by the members in the `meshes` option.
 *
 * Invariants:
 * - I1 A mesh has no namespaces, so a caller inside a namespace gets an empty list.
 * - I2 The route does not use the store, so it works while the backend is unavailable.
 * - I3 If one member does not respond, the others are still reported.
 */
import * as z from "zod";
import { asFailure } from "../base/errors.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import type { MeshExplanation } from "../mesh/explanation.ts";
import { invalid } from "../structures/arguments.ts";

/** A `Mesh`, or an object that asks a member in another process with `inspectMesh`. */
export interface MeshSource {
  /** The name of the mesh. */
  readonly name: string;
  explain(): MeshExplanation | Promise<MeshExplanation>;
}

export interface Meshes {
  readonly ok: true;
  readonly items: readonly {
    readonly name: string;
    readonly explanation?: MeshExplanation | undefined;
    readonly why?: string | undefined;
  }[];
}

const member = is.object({
  name: z.string(),
  startId: z.string(),
  address: z.string(),
  tags: z.record(z.string(), z.string()).meta(is.userValue.meta() ?? {}),
  state: z.enum(["alive", "suspect"]),
});

const explanation = is.object({
  kind: z.literal("mesh"),
  name: z.string(),
  layer: z.literal("intent"),
  summary: z.string(),
  me: member.describe("the member that was asked"),
  view: is.object({ version: is.count, members: z.array(member) }),
  transport: z.enum(["udp", "tcp"]),
  keyIds: z.array(z.string()).describe("an id does not reveal its key"),
  slowdown: is.count,
  connections: is.count,
  sentBytes: is.count,
  receivedBytes: is.count,
  dropped: is
    .object({
      malformed: is.count,
      otherMesh: is.count,
      otherKey: is.count,
      otherMember: is.count,
      forged: is.count,
      replayed: is.count,
    })
    .describe("the packets and connections that it has refused, by reason"),
  lostMessages: is.count,
});

export const meshesSchema: z.ZodType<Meshes> = is.ok({
  items: z.array(
    is.object({
      name: z.string(),
      explanation: explanation.optional(),
      why: z.string().optional().describe("why there is no explanation"),
    }),
  ),
});

/** Throws INVALID. */
export function requireMeshes(given: readonly MeshSource[]): void {
  const isSource = (each: MeshSource | undefined): boolean =>
    typeof each?.name === "string" && typeof each.explain === "function";
  if (!Array.isArray(given) || !given.every(isSource))
    throw invalid("handler", "meshes", given, "a list of results of await mesh()");
}

export async function readMeshes(sources: readonly MeshSource[]): Promise<Meshes> {
  const items = sources.map(async (source) => {
    const { name } = source;
    try {
      return { name, explanation: await source.explain() };
    } catch (error) {
      const { object, what } = asFailure(error, `mesh ${name}`);
      return { name, why: `${object}: ${what}` };
    }
  });
  return { ok: true, items: await Promise.all(items) };
}
