/** The methods of the block sequence in the protocol and the CLI. */
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, deletion, explains, stream, write } from "../../kit/methods/method.ts";
import { blockSequence, type BlockSequenceExplanation } from "./block-sequence.ts";
import { blockSequenceDescriptor } from "./descriptor.ts";
import { BLOCK_SIZE_MAX } from "./procedures.ts";

export const blockSequenceApi: Api = {
  descriptor: blockSequenceDescriptor,
  explanation: explains<BlockSequenceExplanation>()(
    is.object({ ...is.explanation, reserved: is.count.describe("the highest number in a block") }),
  ),
  methods: {
    reserve: write({
      summary: "reserve consecutive numbers",
      creates: true,
      positional: ["count"],
      input: {
        count: is.positive.max(BLOCK_SIZE_MAX).describe("how many numbers"),
        min: is.positive.optional().describe("skip ahead to this number; default 1"),
      },
      result: is.ok({ first: is.positive, last: is.positive }),
      call: (at, { count, min }) => blockSequence(at, at.name, { min }).reserve(count, at.options),
    }),
    delete: deletion("delete it, so that its numbers repeat", (at) => blockSequence(at, at.name)),
  },
  streams: {
    watch: stream({
      summary: "show the highest reserved number, then each change",
      input: {},
      call: (at) => blockSequence(at, at.name).watch(at.options),
    }),
  },
  sdkOnly: { next: ["return a unique number", "1 round trip and 1 flush for each block"] },
};
