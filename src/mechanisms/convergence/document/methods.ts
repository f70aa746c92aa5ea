/** The methods of the document in the protocol and the CLI. Bytes are base64 text there. */
import * as z from "zod";
import { fromBase64, toBase64 } from "../../../base/base64.ts";
import { EMPTY, fromArray, toArray } from "../../../base/bytes.ts";
import { page, pageOf, paging } from "../../kit/methods/method-pages.ts";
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
import { objectOf } from "../../kit/object/object.ts";
import { notFound } from "../../kit/object/results.ts";
import { documentDescriptor } from "./descriptor.ts";
import { document } from "./document.ts";
import type { DocumentExplanation, DocumentHandle } from "./handle.ts";
import { DOCUMENT } from "./layout.ts";
import { readLog } from "./read.ts";

const base64 = z
  .string()
  .refine((text) => fromBase64(text) !== undefined, "expected padded base64")
  .meta({ contentEncoding: "base64" });
const encode = (bytes: Uint8Array): string => toBase64(fromArray(bytes));
const decode = (text: string): Uint8Array => toArray(fromBase64(text) ?? EMPTY);

const generation = is.positive.describe("grows with each deletion");
const position = is.count.describe("the number of updates so far");
const name = is.word.describe("the name of the version");
const version = { version: name, position, savedAt: is.instant, sizeBytes: is.count };

const handle = (at: Target): DocumentHandle => document(at, at.name);

async function* versions(at: Target, after: string | undefined) {
  for await (const { name, ...rest } of handle(at).versions({ after, ...at.options }))
    yield { version: name, ...rest };
}

export const documentApi: Api = {
  descriptor: documentDescriptor,
  explanation: explains<DocumentExplanation>()(
    is.object({
      ...is.explanation,
      generation,
      position,
      sizeBytes: is.count.describe("of the snapshot and the updates after it"),
      snapshotBytes: is.count,
      updatesSinceSnapshot: is.count,
      versions: is.count.describe("the number of named versions"),
    }),
  ),
  methods: {
    append: write({
      summary: "append updates in one step",
      creates: true,
      positional: ["updates"],
      input: {
        updates: z
          .array(base64.max(5 << 20))
          .min(1)
          .max(is.ITEMS_MAX)
          .describe("each in base64"),
        ifPosition: is.count.optional().describe("only if the log ends here; 0 if it is empty"),
        generation: is.positive.optional().describe("only if this is still the generation"),
      },
      result: z.union([
        is.ok({ generation, position }),
        is.refused(["conflict", "deleted"], { generation, position }),
      ]),
      call: (at, { updates, ...conditions }) =>
        handle(at).append(updates.map(decode), { ...conditions, ...at.options }),
    }),
    load: read({
      summary: "show the snapshot and the updates after it",
      cost: "1 round trip per 100 appends, and 1 per 4 MiB of the snapshot",
      input: {
        afterPosition: is.count.optional().describe("show only what follows this position"),
      },
      result: is.ok({
        generation,
        position,
        more: z.literal(true).optional().describe("continue with this position as afterPosition"),
        snapshot: is.object({ position, bytes: base64 }).optional(),
        updates: z.array(base64),
      }),
      call: async (at, { afterPosition: after }) => {
        const on = objectOf(at, DOCUMENT, at.name);
        const { loaded, head } = await readLog(on, at.options, { after, isPage: true });
        const { snapshot, updates, generation } = loaded;
        const position = Math.min(loaded.position, head.position);
        const where = {
          generation,
          position,
          ...(position < head.position && { more: true as const }),
        };
        const stored = snapshot && { snapshot: { ...snapshot, bytes: encode(snapshot.bytes) } };
        return { ok: true, ...where, ...stored, updates: updates.map(encode) };
      },
    }),
    versions: read({
      summary: "list the versions",
      input: paging,
      result: pageOf(version),
      call: (at, { limit, after }) => page(versions(at, after), limit),
    }),
    loadVersion: read({
      summary: "show the bytes of a version",
      cost: "1 round trip, and 1 per 4 MiB",
      positional: ["version"],
      input: { version: name },
      result: z.union([is.ok({ ...version, bytes: base64 }), is.refused(["not-found"])]),
      call: async (at, { version }) => {
        const loaded = await handle(at).loadVersion(version, at.options);
        if (loaded === undefined) return notFound(`version ${version}`);
        const { position, savedAt, sizeBytes, bytes } = loaded;
        return { ok: true, version, position, savedAt, sizeBytes, bytes: encode(bytes) };
      },
    }),
    deleteVersion: write({
      summary: "delete a version",
      cost: "2 round trips, 1 flush",
      destructive: true,
      positional: ["version"],
      input: { version: name },
      result: z.union([is.ok(), is.refused(["not-found"])]),
      call: (at, { version }) => handle(at).deleteVersion(version, at.options),
    }),
    delete: deletion("delete the log, the snapshot and all versions", handle),
  },
  streams: {
    follow: stream({
      summary: "show the snapshot and the updates, then each new update",
      input: {},
      async *call(at) {
        for await (const change of handle(at).follow(at.options))
          if (change.kind === "updates") yield { ...change, updates: change.updates.map(encode) };
          else
            yield change.kind === "snapshot" ? { ...change, bytes: encode(change.bytes) } : change;
      },
    }),
    watch: stream({
      summary: "show its state, then each change",
      cost: "1 round trip a second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    compact: ["replace the stored log with a snapshot", "a load, 1 flush, and 1 per 256 KiB"],
    saveVersion: ["keep the stored state under a name", "a load, 1 flush, and 1 per 256 KiB"],
    announce: [
      "show a small value, such as a cursor, while the session lasts",
      "1 round trip, 1 flush",
    ],
    announcements: ["show all announcements, then each change", "1 round trip, 1 watch"],
  },
};
