/**
 * The double barrier can only be observed in the protocol and the CLI. A party stays inside between
 * two calls, and only its session tells the others that it has died.
 */
import type { Api } from "../../kit/methods/method.ts";
import { barrierExplanation } from "../barrier/methods.ts";
import { watchStream } from "../contention/methods.ts";
import { doubleBarrierDescriptor } from "./descriptor.ts";
import { doubleBarrier } from "./double-barrier.ts";

export const doubleBarrierApi: Api = {
  descriptor: doubleBarrierDescriptor,
  explanation: barrierExplanation,
  methods: {},
  streams: {
    watch: watchStream("show the parties, then each change", (at) =>
      doubleBarrier(at, at.name, { parties: 1 }),
    ),
  },
  sdkOnly: {
    enter: ["enter and wait for the others", "1 round trip, 1 flush, 1 watch; the same to leave"],
  },
};
