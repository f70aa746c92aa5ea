/** The routes that read about objects. The handler and the OpenAPI document are made from this table. */
import * as z from "zod";
import { apis } from "../mechanisms/apis.ts";
import { explainOne, type Primitive } from "../mechanisms/explain.ts";
import { find } from "../mechanisms/find.ts";
import { page, pageOf, paging } from "../mechanisms/kit/methods/method-pages.ts";
import * as is from "../mechanisms/kit/methods/method-schemas.ts";
import type { Returned } from "../mechanisms/kit/methods/method.ts";
import { notFound } from "../mechanisms/kit/object/results.ts";
import { kindsInUse, listNamespaces, listObjects } from "../mechanisms/list-objects.ts";
import { waitGraph } from "../mechanisms/selection/contention/wait-graph.ts";
import { waitGraphSchema } from "../mechanisms/selection/contention/wait-graph-schema.ts";
import { fail } from "../base/errors.ts";
import type { Grant } from "./access.ts";
import type { Ledger } from "./ledger.ts";
import { meshesSchema, readMeshes } from "./meshes.ts";
import { readStatus, statusSchema } from "./status.ts";

export interface Query {
  readonly summary: string;
  /** The query parameters, which arrive as text. */
  readonly input: z.ZodObject;
  readonly result: z.ZodType;
  call(on: Grant, input: Readonly<Record<string, unknown>>, ledger?: Ledger): Promise<unknown>;
}

function query<Input extends z.ZodRawShape, Result extends z.ZodType>(given: {
  readonly summary: string;
  readonly input: Input;
  readonly result: Result;
  call(
    on: Grant,
    input: z.output<z.ZodObject<Input>>,
    ledger?: Ledger,
  ): Promise<NoInfer<Returned<z.output<Result>>>>;
}): Query {
  return { ...given, input: is.object(given.input) } as Query;
}

/** A search for trouble examines this many objects for each page. */
const EXAMINED_MAX = 200;
/** A search for a part of a name reads this many names for each page. */
const NAMES_MAX = 1_000;

const cut = z.array(z.string()).optional().describe("in a list: the fields that were too long");

const explainable = apis.flatMap(({ descriptor, explanation: own }) => {
  if (own === undefined) return [];
  const kind = descriptor.name as Primitive;
  const exact = (own as z.ZodObject).extend({ kind: z.literal(kind), cut });
  return [{ kind, explanation: exact.meta({ title: `${kind}-explanation` }) as z.ZodType }];
});

export const kindSchema: z.ZodType<Primitive> = z.enum(explainable.map(({ kind }) => kind));
export const anyExplanation: z.ZodType = z
  .union(explainable.map((each) => each.explanation))
  .meta({ title: "explanation" });

const listing = {
  prefix: is.key.optional().describe("only names that begin with this text"),
  limit: z.coerce.number().int().min(1).max(1_000).optional().describe("default 100"),
  after: paging.after,
};
const objectListing = {
  ...listing,
  contains: is.word
    .optional()
    .describe(
      "only names with this text, in any case; a page can then be empty and still have `next`",
    ),
  trouble: z
    .stringbool()
    .optional()
    .describe("only objects that need a person; a page can then be empty and still have `next`"),
};

const foundItem = is.object({
  kind: kindSchema,
  name: z.string(),
  id: z.string().optional().describe("for `get`; absent for a lock, and a job that is not kept"),
  state: z.string(),
  at: is.instant.optional().describe("when it ended, or else when it began"),
  detail: z.string().optional(),
});

function pageOfObjects(item: z.ZodType): z.ZodType {
  return is.ok({ items: z.array(item), next: z.string().optional() });
}

async function objects(
  on: Grant,
  kind: Primitive | undefined,
  { prefix, contains, after, limit, trouble }: z.output<z.ZodObject<typeof objectListing>>,
): Promise<unknown> {
  let next: string | undefined;
  const all = listObjects(on, { kind, prefix, after }, async function* (names) {
    if (contains === undefined) return yield* names;
    let read = 0;
    for await (const each of names) {
      if (each.name.toLowerCase().includes(contains.toLowerCase())) yield each;
      if (++read === NAMES_MAX) return void (next = each.cursor);
    }
  });
  async function* troubled(): typeof all {
    let examined = 0;
    for await (const each of all) {
      if (each.trouble !== undefined) yield each;
      if (++examined === EXAMINED_MAX) return void (next = each.cursor);
    }
  }
  const found = await page(trouble === true ? troubled() : all, limit);
  return { ...found, next: found.next ?? next };
}

function objectsOfKind({ kind, explanation }: (typeof explainable)[number]): Query {
  return query({
    summary: `Explain one ${kind}, or list all`,
    input: { name: is.objectName.optional().describe("explain this object"), ...objectListing },
    result: z.union([
      is.ok({ object: explanation }),
      is.refused(["not-found"]),
      pageOfObjects(explanation),
    ]),
    async call(on, { name, ...list }) {
      if (name === undefined) return await objects(on, kind, list);
      if (Object.keys(list).length > 0) {
        const what = "was given a name and the parameters of a list";
        throw fail("INVALID", { object: kind, what, remedy: "Give one or the other." });
      }
      const object = await explainOne(on, kind, name, {});
      return object === undefined ? notFound(`${kind} ${name}`) : { ok: true, object };
    },
  });
}

/** The queries, by their path below `/v1/`. */
export const queries: Readonly<Record<string, Query>> = {
  objects: query({
    summary: "List the objects of all kinds",
    input: { kind: kindSchema.optional(), ...objectListing },
    result: pageOfObjects(anyExplanation),
    call: (on, { kind, ...list }) => objects(on, kind, list),
  }),
  find: query({
    summary: "Find the jobs, messages, runs, idempotency keys, holds and locks with one id",
    input: { id: is.word.max(512) },
    result: is.ok({
      items: z.array(foundItem).describe("oldest first"),
      skipped: z.array(z.string()).describe("what was not searched; empty if everything was"),
    }),
    call: async (on, { id }) => ({ ok: true as const, ...(await find(on, id)) }),
  }),
  namespaces: query({
    summary: "List the namespaces inside this one",
    input: listing,
    result: pageOf({ name: z.string() }),
    call: (on, { limit, ...list }) => page(listNamespaces(on, list), limit),
  }),
  kinds: query({
    summary: "List the kinds that are in use in this namespace",
    input: {},
    result: is.ok({ kinds: z.array(kindSchema) }),
    call: async (on) => ({ ok: true as const, kinds: await kindsInUse(on) }),
  }),
  waits: query({
    summary: "Show who waits for whom, and probable deadlocks",
    input: {},
    result: waitGraphSchema,
    call: async (on) => ({ ok: true as const, ...(await waitGraph(on)) }),
  }),
  status: query({
    summary: "Show the health of the store",
    input: { usage: z.stringbool().optional().describe("also estimate what takes the space") },
    result: statusSchema,
    call: (on, { usage = false }, ledger) => readStatus(on, usage, ledger),
  }),
  meshes: query({
    summary: "Show the meshes that this server was given",
    input: {},
    result: meshesSchema,
    call: (on) => readMeshes(on.meshes ?? []),
  }),
  ...Object.fromEntries(explainable.map((each) => [each.kind, objectsOfKind(each)])),
};
