/** The methods of windows in the protocol and the CLI. */
import * as z from "zod";
import * as is from "../../kit/methods/method-schemas.ts";
import { type Api, explains, stream, write } from "../../kit/methods/method.ts";
import { windowsDescriptor } from "./descriptor.ts";
import type { WindowsExplanation } from "./explanation.ts";
import { windows } from "./windows.ts";

const window = is.object({
  type: z.enum(["tumbling", "hopping", "sliding", "session"]),
  sizeMs: is.positive.optional(),
  everyMs: is.positive.optional(),
  gapMs: is.positive.optional(),
});

const partition = is.object({
  partition: is.count,
  state: z.enum(["holding", "active", "idle"]),
  lag: is.count,
  highestAt: is.instant.optional().describe("the highest event time so far"),
});

export const windowsApi: Api = {
  descriptor: windowsDescriptor,
  explanation: explains<WindowsExplanation>()(
    is.object({
      ...is.explanation,
      source: z.string().optional().describe("the topic that it reads"),
      window: window.optional(),
      watermarkAt: is.instant.optional().describe("windows that end by this time are closed"),
      heldByPartition: is.count.optional().describe("the partition that holds the watermark back"),
      lag: is.count.describe("events that it has not processed"),
      openKeys: is.count,
      stateBytes: is.count,
      events: is.count.describe("events that it has processed"),
      results: is.count,
      late: is.count,
      failed: is.count.describe("events and windows that it could not compute"),
      missed: is.count.describe("events that retention deleted before it had read them"),
      workers: is.count,
      lastFailure: is.object({ at: is.instant, why: z.string() }).optional(),
      partitions: z.array(partition),
    }),
  ),
  methods: {
    flush: write({
      summary: "close all open windows now",
      destructive: true,
      waits: true,
      cost: "1 round trip, 1 flush, 1 watch",
      input: { waitMs: is.waitMs },
      result: z.union([is.ok(), is.refused(["timeout", "not-found"])]),
      call: (at, { waitMs }) => windows(at, at.name).flush({ waitMs, ...at.options }),
    }),
    delete: write({
      summary: "delete it with its open windows",
      destructive: true,
      cost: "6 round trips, 2 flushes",
      input: {},
      result: z.union([is.ok(), is.refused(["running", "not-found"])]),
      call: (at) => windows(at, at.name).delete(at.options),
    }),
  },
  streams: {
    watch: stream({
      summary: "show the state, then each change",
      cost: "2 round trips a second",
      input: {},
      call: (at) => windows(at, at.name).watch(at.options),
    }),
  },
  sdkOnly: {
    work: ["compute the windows, or stand by", "2 round trips and 1 flush per batch of events"],
  },
};
