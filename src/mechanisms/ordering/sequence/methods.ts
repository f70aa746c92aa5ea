/** The methods of the gap-free sequence in the protocol and the CLI. */
import * as z from "zod";
import { page, pageOf, paging } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, deletion, explains, read, stream, write } from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import { sequenceDescriptor } from "./descriptor.ts";
import { sequence, type SequenceExplanation } from "./sequence.ts";

const key = is.word.describe("what the number is for, such as the id of an order");
const state = z.enum(["issued"]);
const entry = {
  number: is.positive,
  key,
  state,
  issuedAt: is.instant,
  data: is.userValue.optional(),
};

export const sequenceApi: Api = {
  descriptor: sequenceDescriptor,
  explanation: explains<SequenceExplanation>()(
    is.object({
      ...is.explanation,
      last: is.positive.optional().describe("the highest number issued"),
      kept: z.int().describe("the number of entries that have not been trimmed"),
    }),
  ),
  methods: {
    next: write({
      summary: "give a key the next number, unless it has one",
      creates: true,
      idempotent: true,
      positional: ["key"],
      input: {
        key,
        data: is.userValue.optional(),
        start: is.positive.optional().describe("the first number of the sequence; default 1"),
      },
      result: is.ok({ number: is.positive, duplicate: is.accepted.shape.duplicate }),
      call: (at, { key, data, start }) =>
        sequence(at, at.name, { start }).next(key, { data, ...at.options }),
    }),
    get: read({
      summary: "show the number of a key",
      cost: "2 round trips",
      positional: ["key"],
      input: { key },
      result: z.union([is.ok(entry), is.refused(["not-found"])]),
      call: async (at, { key }) => {
        const found = await sequence(at, at.name).get(key, at.options);
        return found === undefined ? notFound(`number for ${key}`) : { ok: true, ...found };
      },
    }),
    list: read({
      summary: "list the numbers with their keys",
      input: {
        from: is.positive.optional().describe("begin with this number"),
        state: state.optional(),
        ...paging,
      },
      result: pageOf(entry),
      call: (at, { limit, ...options }) =>
        page(sequence(at, at.name).list({ ...options, ...at.options }), limit),
    }),
    trim: write({
      summary: "delete old entries, and keep counting",
      cost: "1 round trip and 1 flush per 40 entries",
      destructive: true,
      idempotent: true,
      bulk: true,
      positional: ["through"],
      input: { through: is.positive.describe("the last number to delete") },
      result: is.ok({ count: is.count }),
      call: async (at, { through }) => {
        const options = { onProgress: at.onProgress, ...at.options };
        return { ok: true, count: await sequence(at, at.name).trim(through, options) };
      },
    }),
    delete: deletion("delete all entries, and start again", (at) => sequence(at, at.name), {
      cost: "3 round trips, 1 flush; more above 1,250 entries",
    }),
  },
  streams: {
    watch: stream({
      summary: "show the last number, then each change",
      input: {},
      call: (at) => sequence(at, at.name).watch(at.options),
    }),
  },
};
