/** The methods of shards in the protocol and the CLI. */
import * as z from "zod";
import { ID_LENGTH_MAX } from "../../kit/values/arguments.ts";
import { page, pageOf, paging } from "../../kit/methods/method-pages.ts";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, read, stream, type Target, write } from "../../kit/methods/method.ts";
import { notFound } from "../../kit/object/results.ts";
import type { ShardsOptions } from "./definition.ts";
import { shardsDescriptor } from "./descriptor.ts";
import type { ShardsExplanation } from "./explanation.ts";
import { SHARDS_MAX } from "./map.ts";
import { shards, type ShardsHandle } from "./shards.ts";
import { SHARD_STATES } from "./view.ts";

const id = is.positive.describe("the id of the shard");
const address = is.word.max(ID_LENGTH_MAX).describe("the address of the member");
const by = z.enum(["hash", "key"]).describe("what the ranges divide");
const state = z.enum(SHARD_STATES);

const shard = {
  id,
  start: z.string().describe("the first key or hash of the range; empty in the first shard"),
  end: z.string().optional().describe("the start of the next shard; absent in the last"),
  state,
  address: z.string().optional().describe("where its owner is"),
  epoch: is.count.optional().describe("send it with each request to the owner"),
  token: z.int().optional().describe("the owner's fencing token"),
  movingTo: z.string().optional().describe("the address of its next owner"),
  pinnedTo: z.string().optional().describe("the address that move has chosen"),
};

const member = is.object({
  ...is.party,
  address: z.string(),
  weight: is.positive,
  zone: z.string().optional(),
  shards: is.count.describe("how many shards it holds"),
  state: z.enum(["active", "drained", "leaving"]),
  error: z.string().optional().describe("what one of its callbacks threw"),
});

const handle = (at: Target): ShardsHandle => shards(at, at.name);

export const shardsApi: Api = {
  descriptor: shardsDescriptor,
  explanation: explains<ShardsExplanation>()(
    is.object({
      ...is.explanation,
      holders: z.array(member).describe("the members"),
      by: by.optional(),
      shards: is.count,
      unowned: is.count,
      loading: is.count,
      serving: is.count,
      releasing: is.count,
      drained: z.array(z.string()).describe("the addresses that get no shards"),
    }),
  ),
  methods: {
    create: write({
      summary: "store the first map, unless there is one",
      creates: true,
      storesBytes: 200 * SHARDS_MAX,
      idempotent: true,
      input: {
        by,
        count: is.positive
          .max(SHARDS_MAX)
          .optional()
          .describe("by hash: how many shards; default 16"),
        boundaries: z
          .array(is.word)
          .max(SHARDS_MAX)
          .optional()
          .describe("by key: the keys at which shards start"),
      },
      result: is.accepted,
      call: (at, options) => shards(at, at.name, options as ShardsOptions).create(at.options),
    }),
    list: read({
      summary: "list the shards with their ranges and owners",
      input: { state: state.optional().describe("only the shards in this state"), ...paging },
      result: pageOf(shard),
      call: (at, { limit, ...list }) => page(handle(at).list({ ...list, ...at.options }), limit),
    }),
    locate: read({
      summary: "show the shard and the owner of a key",
      positional: ["key"],
      input: { key: is.text.describe("a key of your data") },
      result: z.union([is.ok(shard), is.refused(["not-found"])]),
      call: async (at, { key }) => {
        const found = await handle(at).locate(key, at.options);
        return found === undefined ? notFound("shard map of this name") : { ok: true, ...found };
      },
    }),
    split: write({
      summary: "split a shard in two",
      positional: ["id"],
      idempotent: true,
      input: {
        id,
        boundary: is.word
          .optional()
          .describe("where the second shard starts; for hashes, default the middle"),
      },
      result: z.union([
        is.ok({ left: id, right: id }),
        is.refused(["not-found", "outside", "too-many"]),
      ]),
      call: (at, { id, boundary }) => handle(at).split(id, { boundary, ...at.options }),
    }),
    merge: write({
      summary: "merge a shard with a neighbour",
      positional: ["id", "other"],
      idempotent: true,
      input: { id, other: is.positive.describe("the id of the neighbour") },
      result: z.union([is.ok({ id }), is.refused(["not-found", "not-adjacent"])]),
      call: (at, { id, other }) => handle(at).merge(id, other, at.options),
    }),
    move: write({
      summary: "move a shard to a member, and pin it there",
      positional: ["id", "to"],
      idempotent: true,
      input: { id, to: address },
      result: z.union([is.accepted, is.refused(["not-found", "no-member"])]),
      call: (at, { id, to }) => handle(at).move(id, { to, ...at.options }),
    }),
    unpin: write({
      summary: "let the members balance a moved shard again",
      positional: ["id"],
      idempotent: true,
      input: { id },
      result: z.union([is.accepted, is.refused(["not-found"])]),
      call: (at, { id }) => handle(at).unpin(id, at.options),
    }),
    drain: write({
      summary: "move all shards away from an address",
      positional: ["address"],
      idempotent: true,
      input: { address },
      result: z.union([is.accepted, is.refused(["not-found", "no-member"])]),
      call: (at, { address }) => handle(at).drain(address, at.options),
    }),
    undrain: write({
      summary: "let a drained address take shards again",
      positional: ["address"],
      idempotent: true,
      input: { address },
      result: z.union([is.accepted, is.refused(["not-found"])]),
      call: (at, { address }) => handle(at).undrain(address, at.options),
    }),
    delete: write({
      summary: "delete the map",
      destructive: true,
      input: {},
      result: z.union([is.ok(), is.refused(["not-found", "in-use"])]),
      call: (at) => handle(at).delete(at.options),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the shards, then each change",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    work: ["own shards, and check requests", "2 flushes to begin serving, 2 to release; 1 watch"],
    router: ["find owners without I/O", "2 round trips, 1 watch"],
  },
};
