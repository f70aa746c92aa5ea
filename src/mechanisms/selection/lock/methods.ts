/** The methods of the lock in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, type Target, write } from "../../kit/methods/method.ts";
import {
  leaseMethods,
  lockExplanation,
  sessionMethods,
  watchStream,
} from "../contention/methods.ts";
import { lockDescriptor } from "./descriptor.ts";
import { lock, type LockHandle } from "./lock.ts";

const handle = (at: Target): LockHandle => lock(at, at.name);

export const lockApi: Api = {
  descriptor: lockDescriptor,
  explanation: lockExplanation,
  methods: {
    ...leaseMethods({
      summary: "hold it until a deadline",
      input: {},
      lease: (at, { label, slowMs }, options) =>
        lock(at, at.name, { label, slowMs }).lease(options),
      handle,
    }),
    revoke: write({
      summary: "ask the holder to release it",
      input: {
        reason: z.string().max(1_000).describe("what the holder is told"),
        ifToken: is.count.optional().describe("ask only the holder with this fencing token"),
      },
      result: z.union([
        is.ok({ holder: z.string() }),
        is.refused(["free", "not-revocable", "changed"], { holder: z.string().optional() }),
      ]),
      call: (at, options) => handle(at).revoke({ ...options, ...at.options }),
    }),
  },
  streams: { watch: watchStream("show the holder and waiters, then each change", handle) },
  sdkOnly: sessionMethods("2 watches"),
};
