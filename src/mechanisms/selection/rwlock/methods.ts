/** The methods of the read/write lock in the protocol and the CLI. */
import * as z from "zod";
import type { Api, Target } from "../../kit/methods/method.ts";
import {
  leaseMethods,
  lockExplanation,
  sessionMethods,
  watchStream,
} from "../contention/methods.ts";
import { rwlockDescriptor } from "./descriptor.ts";
import { rwlock, type RwLockHandle } from "./rwlock.ts";

const mode = z.enum(["read", "write"]).optional().describe("readers share it; default write");

const handle = (at: Target): RwLockHandle => rwlock(at, at.name);

export const rwlockApi: Api = {
  descriptor: rwlockDescriptor,
  explanation: lockExplanation,
  methods: leaseMethods({
    summary: "read or write until a deadline",
    input: { mode },
    lease: (at, { label, slowMs, mode }, options) =>
      rwlock(at, at.name, { label, slowMs }).lease({ mode, ...options }),
    handle,
  }),
  streams: { watch: watchStream("show the holders and waiters, then each change", handle) },
  sdkOnly: sessionMethods("2 watches"),
};
