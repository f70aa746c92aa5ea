/** The methods of the barrier in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, write } from "../../kit/methods/method.ts";
import { label, processFields, watchStream } from "../contention/methods.ts";
import type { BarrierExplanation } from "./arrival.ts";
import { barrier } from "./barrier.ts";
import { barrierDescriptor } from "./descriptor.ts";
import { PARTIES_MAX } from "./procedures.ts";

const parties = is.positive.max(PARTIES_MAX).describe("how many parties must arrive");
const party = is.object({ ...is.party, ...processFields });

export const barrierExplanation: z.ZodType = explains<BarrierExplanation>()(
  is.object({
    ...is.explanation,
    holders: z.array(party).describe("the parties inside a double barrier"),
    waiters: z.array(party).describe("the parties that have arrived"),
    parties,
    generation: is.count.describe("how many rounds are complete"),
  }),
);

export const barrierApi: Api = {
  descriptor: barrierDescriptor,
  explanation: barrierExplanation,
  methods: {
    // An arrival lasts only as long as the call, so it can use the session of the serving process.
    arrive: write({
      summary: "arrive and wait for the others",
      cost: "1 round trip, 1 flush, 1 watch",
      waits: true,
      creates: true,
      input: { parties, label, waitMs: is.waitMs },
      result: z.union([
        is.ok({ generation: is.positive.describe("the round that is now complete") }),
        is.refused(["timeout"], { arrived: is.count, parties }),
      ]),
      call: (at, { waitMs, ...options }) =>
        barrier(at, at.name, options).arrive({ waitMs, ...at.options }),
    }),
  },
  streams: {
    watch: watchStream("show the parties, then each change", (at) =>
      barrier(at, at.name, { parties: 1 }),
    ),
  },
};
