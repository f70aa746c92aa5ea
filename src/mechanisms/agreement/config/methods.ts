/** The methods of the config in the protocol and the CLI. */
import * as z from "zod";
import { numberPaging, page, pageOf } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import {
  type Api,
  deletion,
  explains,
  read,
  stream,
  type Target,
  write,
} from "../../kit/methods/method.ts";
import type { Listed } from "../../kit/object/list.ts";
import { hasMask } from "../../kit/values/mask.ts";
import { notFound } from "../../kit/object/results.ts";
import { config, type ConfigWriteOptions } from "./config.ts";
import { configDescriptor } from "./descriptor.ts";
import type { ConfigExplanation, ConfigVersion } from "./document.ts";
import { VALUE_BYTES_MAX } from "./procedures.ts";
import { withoutSchema } from "./without-schema.ts";

const revision = is.count.describe("grows with each write; 0 while nothing is stored");
const version = {
  revision,
  value: is.userValue,
  by: z.string().describe("the process that wrote it"),
  writtenAt: is.instant,
  restores: is.count.optional().describe("for a rollback, the revision that it restored"),
};
const ifRevision = is.count
  .optional()
  .describe("write only if this is the current revision; 0 if nothing is stored");
const changeTypes = z
  .boolean()
  .optional()
  .describe("allow a value that removes a field or changes its type");
const conflict = is.refused(["conflict"], {
  current: is.object({ value: is.userValue.optional(), revision }),
});

/** The handle refuses `ifRevision: undefined`, so that a condition is never lost by mistake. */
const conditional = (at: Target, ifRevision: number | undefined): ConfigWriteOptions =>
  ifRevision === undefined ? at.options : { ifRevision, ...at.options };

async function* versionsBefore(at: Target, end: number): AsyncGenerator<Listed<ConfigVersion>> {
  for await (const each of config(at, at.name).history(at.options))
    if (each.revision < end) yield { ...each, cursor: String(each.revision) };
}

export const configApi: Api = {
  descriptor: configDescriptor,
  explanation: explains<ConfigExplanation>()(
    is.object({
      ...is.explanation,
      ...is.object(version).partial().shape,
      revision,
      problem: z.string().optional().describe("why the reader's schema refuses the value"),
    }),
  ),
  methods: {
    get: read({
      summary: "show the value and its revision",
      input: {},
      result: z.union([is.ok({ value: is.userValue, revision }), is.refused(["not-found"])]),
      call: async (at) => {
        const current = await config(at, at.name).get(at.options);
        return current.revision === 0 ? notFound(`config ${at.name}`) : { ok: true, ...current };
      },
    }),
    set: write({
      summary: "replace the value",
      creates: true,
      cost: "2 round trips, 1 flush",
      // A short mask can stand for the whole stored value.
      storesBytes: (input) => (hasMask(input) ? VALUE_BYTES_MAX : 0),
      positional: ["value"],
      input: { value: is.userValue, ifRevision, changeTypes },
      result: z.union([is.ok({ revision }), conflict]),
      call: (at, { value, ifRevision, changeTypes }) =>
        withoutSchema(at, at.name).set(value, { changeTypes, ...conditional(at, ifRevision) }),
    }),
    rollback: write({
      summary: "write an earlier value as a new version",
      cost: "6 round trips, 1 flush",
      room: "quota",
      storesBytes: VALUE_BYTES_MAX,
      positional: ["revision"],
      input: { revision: is.positive.describe("the revision to restore"), ifRevision, changeTypes },
      result: z.union([is.ok({ revision }), conflict, is.refused(["not-found"])]),
      call: (at, { revision, ifRevision, changeTypes }) => {
        const options = { changeTypes, ...conditional(at, ifRevision) };
        return withoutSchema(at, at.name).rollback(revision, options);
      },
    }),
    history: read({
      summary: "list the last 50 versions, newest first",
      cost: "1 round trip for each version",
      input: numberPaging,
      result: pageOf(version),
      call: (at, { limit, after }) => page(versionsBefore(at, Number(after ?? Infinity)), limit),
    }),
    delete: deletion("delete the value and its history", (at) => config(at, at.name), {
      cost: "3 round trips, 1 flush",
    }),
  },
  streams: {
    follow: stream({
      summary: "show the value and its revision, then each change",
      input: {},
      async *call(at) {
        await using live = await config(at, at.name).follow(at.options);
        yield* live;
      },
    }),
    watch: stream({
      summary: "show the current version with its writer, then each change",
      input: {},
      call: (at) => config(at, at.name).watch(at.options),
    }),
  },
};
