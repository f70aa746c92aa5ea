/** The methods of the read/write lock in the protocol and the CLI. */
import * as z from "zod";
import type { Api, Target } from "../../kit/method.ts";
import {
  leaseMethods,
  lockExplanation,
  sessionMethods,
  watchStream,
} from "../contention/methods.ts";
import { rwlockDescriptor } from "./descriptor.ts";
import { rwlock, type RwLockHandle } from "./rwlock.ts";

const mode = z.enum(["read", "write"]).optional().describe("readers share it; default write");

const handle = (at: Target, label?: string): RwLockHandle => rwlock(at, at.name, { label });

export const rwlockApi: Api = {
  descriptor: rwlockDescriptor,
  explanation: lockExplanation,
  methods: leaseMethods({
    summary: "read or write until a deadline",
    input: { mode },
    lease: (at, { label, mode }, options) => handle(at, label).lease({ mode, ...options }),
    handle: (at) => handle(at),
  }),
  streams: { watch: watchStream("show the holders and waiters, then each change", handle) },
  sdkOnly: sessionMethods("2 watches"),
};
