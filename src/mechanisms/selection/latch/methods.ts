/** The methods of the latch in the protocol and the CLI. */
import * as z from "zod";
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
import { latchDescriptor } from "./descriptor.ts";
import { latch, type LatchExplanation, type LatchHandle } from "./latch.ts";

const remaining = is.count.describe("how many countdowns remain");
const count = is.positive.describe("how many countdowns open it");
const initial = { count: count.optional() };

const handle = (at: Target, count = 1): LatchHandle => latch(at, at.name, { count });

export const latchApi: Api = {
  descriptor: latchDescriptor,
  explanation: explains<LatchExplanation>()(
    is.object({ ...is.explanation, count: remaining, of: count }),
  ),
  methods: {
    countDown: write({
      summary: "count down",
      creates: true,
      room: "reserve",
      input: { count, by: is.positive.optional().describe("how much to subtract; default 1") },
      result: is.ok({ count: remaining }),
      call: async (at, { count, by }) => ({
        ok: true,
        count: await handle(at, count).countDown({ by, ...at.options }),
      }),
    }),
    wait: read({
      summary: "wait until it is open",
      waits: true,
      input: { ...initial, waitMs: is.waitMs },
      result: z.union([is.ok(), is.refused(["timeout", "deleted"], { count: remaining })]),
      call: (at, { count, waitMs }) => handle(at, count).wait({ waitMs, ...at.options }),
    }),
    count: read({
      summary: "show how many countdowns remain",
      input: initial,
      result: is.ok({ count: remaining }),
      call: async (at, { count }) => ({
        ok: true,
        count: await handle(at, count).count(at.options),
      }),
    }),
    delete: deletion("delete it", handle),
  },
  streams: {
    watch: stream({
      summary: "show the count, then each change",
      input: initial,
      call: (at, { count }) => handle(at, count).watch(at.options),
    }),
  },
};
