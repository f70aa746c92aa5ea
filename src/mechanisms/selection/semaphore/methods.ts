/** The methods of the semaphore in the protocol and the CLI. */
import * as is from "../../kit/methods/method-schemas.ts";
import type { Api, Target } from "../../kit/methods/method.ts";
import {
  leaseMethods,
  lockExplanation,
  sessionMethods,
  watchStream,
} from "../contention/methods.ts";
import { semaphoreDescriptor } from "./descriptor.ts";
import { semaphore, type SemaphoreHandle } from "./semaphore.ts";

/** Only acquiring stores the number of permits, so any number serves for the other calls. */
const handle = (at: Target): SemaphoreHandle => semaphore(at, at.name, { permits: 1 });

export const semaphoreApi: Api = {
  descriptor: semaphoreDescriptor,
  explanation: lockExplanation,
  methods: leaseMethods({
    summary: "hold permits until a deadline",
    input: {
      permits: is.positive.describe(
        "the total number of permits; the latest call's number applies",
      ),
      weight: is.positive.optional().describe("how many permits to take; default 1"),
    },
    lease: (at, { permits, label, slowMs, weight }, options) =>
      semaphore(at, at.name, { permits, label, slowMs }).lease({ weight, ...options }),
    handle,
  }),
  streams: { watch: watchStream("show the holders and waiters, then each change", handle) },
  sdkOnly: sessionMethods("1 watch"),
};
