/** The methods of the topic in the protocol and the CLI. */
import * as z from "zod";
import { page, PAGE_ITEMS, pageOf, paging } from "../../kit/methods/method-pages.ts";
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
import { objectOf } from "../../kit/object/object.ts";
import { groupMethods, groupsSchema } from "./consumer/methods.ts";
import { TOPIC, type TopicOptions } from "./definition.ts";
import { topicDescriptor } from "./descriptor.ts";
import { PARTITIONS_MAX } from "./layout.ts";
import { readPage } from "./pages.ts";
import { topic, type TopicExplanation, type TopicHandle } from "./topic.ts";

const handle = (at: Target, options?: TopicOptions<unknown>): TopicHandle =>
  topic(at, at.name, options);

const partition = is.count.max(PARTITIONS_MAX - 1);
const position = is.count.describe("the number of the event in its partition");
const from = z.union([z.enum(["beginning", "end"]), is.count, is.instant]);

const retention = z.union([
  is.object({ ageMs: is.durationMs.optional(), sizeBytes: is.positive.optional() }),
  is.object({ latestPerKey: z.literal(true), keepDeletedMs: is.durationMs.optional() }),
]);

const partitions = is.positive.max(PARTITIONS_MAX).describe("the number of partitions");
const needsKey = z.boolean().describe("whether each event needs a key");
const policy = is.object({
  partitions: partitions.optional(),
  retention,
  key: needsKey,
  slowMs: is.slowMs,
});

const routing = {
  key: is.key.optional().describe("events with the same key keep their order"),
  partition: partition.optional().describe("default: that of the key"),
};

const event = {
  partition,
  position,
  key: z.string().optional(),
  payload: is.userValue.optional(),
  publishedAt: is.instant,
  traceparent: z.string().optional().describe("the W3C trace context of the publisher"),
};

const missed = is.count.describe("how many events directly before this one have been removed");

/** Returns the text or number in a field of a payload. */
function keyIn(at: Target, payload: unknown, field: string): string {
  const value: unknown = (payload as Record<string, unknown> | null | undefined)?.[field];
  if (typeof value === "string" || typeof value === "number") return String(value);
  const what = `the payload has no text or number in its field ${field}`;
  throw objectOf(at, TOPIC, at.name).invalid(what, "Give each payload this field.");
}

export const topicApi: Api = {
  descriptor: topicDescriptor,
  explanation: explains<TopicExplanation>()(
    is.object({
      ...is.explanation,
      published: is.count.describe("how many events were ever published"),
      bytes: is.count,
      policy,
      partitions: z.array(
        is.object({
          partition,
          first: is.count.describe("retention has removed all events before this position"),
          next: is.count.describe("the position of the next event"),
          bytes: is.count,
          lastPublishedAt: is.instant.optional(),
        }),
      ),
      lag: is.count.optional().describe("of the group with the oldest event"),
      groups: groupsSchema,
    }),
  ),
  methods: {
    publish: write({
      summary: "append an event",
      creates: true,
      positional: ["payload"],
      perLine: "payload",
      input: {
        payload: is.userValue.optional(),
        ...routing,
        keyField: is.word.optional().describe("without a key, take it from this field"),
      },
      result: is.ok({ partition, position }),
      call: async (at, { payload, keyField, partition, ...given }) => {
        const { key = keyField && keyIn(at, payload, keyField) } = given;
        const options = { key, partition, ...at.options };
        return await handle(at).publish(payload, options);
      },
    }),
    publishMany: write({
      summary: "append events in order",
      creates: true,
      positional: ["events"],
      input: {
        events: z.array(is.object({ payload: is.userValue, ...routing })).max(is.ITEMS_MAX),
      },
      result: is.ok({ events: z.array(is.object({ partition, position })) }),
      call: async (at, { events }) => {
        const results = await handle(at).publishMany(events, at.options);
        return {
          ok: true,
          events: results.map(({ partition, position }) => ({ partition, position })),
        };
      },
    }),
    events: read({
      summary: "list the events",
      cost: "4 round trips for each partition",
      input: {
        partition: partition.optional().describe("default: one after the other"),
        from: from.optional().describe("where to start; default: beginning"),
        ...paging,
      },
      result: pageOf(event),
      call: (at, { limit = PAGE_ITEMS, ...options }) =>
        page(handle(at).events({ ...options, limit: limit + 1, ...at.options }), limit),
    }),
    read: read({
      summary: "wait for the next events of a partition",
      cost: "3 round trips, 1 watch",
      waits: true,
      input: {
        partition: partition.optional().describe("default: 0"),
        from: from.optional().describe("where to start; default: beginning"),
        limit: paging.limit,
        waitMs: is.waitMs,
      },
      result: is.ok({
        events: z.array(is.object({ ...event, missed })),
        nextPosition: is.count.describe("the position to give as `from` in the next call"),
      }),
      call: async (at, { partition = 0, from = "beginning", limit = PAGE_ITEMS, waitMs }) => {
        const options = { partition, from, limit, waitMs, ...at.options };
        return { ok: true, ...(await readPage(objectOf(at, TOPIC, at.name), options)) };
      },
    }),
    create: write({
      summary: "create it with a number of partitions, which cannot change",
      creates: true,
      idempotent: true,
      input: { partitions, retention: retention.optional().describe("default: 7 days") },
      result: is.ok({ policy }),
      call: (at, { partitions, retention: stated }) => {
        // JSON has no Infinity, so an empty retention means "for ever".
        const isEmpty = stated !== undefined && Object.keys(stated).length === 0;
        const retention = isEmpty ? { ageMs: Infinity } : stated;
        return handle(at, { partitions, retention }).create(at.options);
      },
    }),
    setPolicy: write({
      summary: "change which events it keeps, whether they need a key, or what is slow",
      idempotent: true,
      destructive: true,
      input: {
        retention: retention.optional().describe("which events it keeps"),
        needsKey: needsKey.optional(),
        slowMs: is.slowMs.describe("a group with an older unhandled event is in trouble"),
      },
      result: z.union([is.ok(), is.refused(["not-found"])]),
      call: (at, change) => handle(at).setPolicy(change, at.options),
    }),
    ...groupMethods,
    delete: deletion("delete it with its events", handle, {
      cost: "5 round trips, 2 flushes; more above 2,500 keys",
    }),
  },
  streams: {
    tail: stream({
      summary: "show each new event",
      input: {
        partition: partition.optional().describe("default: all"),
        from: from.optional().describe("where to start; default: end"),
      },
      call: (at, { partition, from = "end" }) =>
        handle(at).read({ partition, from, ...at.options }),
    }),
    watch: stream({
      summary: "show its state, then each change",
      cost: "1 round trip per second",
      input: {},
      call: (at) => handle(at).watch(at.options),
    }),
  },
  sdkOnly: {
    work: [
      "run a handler for each event, in a group",
      "1 watch per partition; 1 flush for many events",
    ],
    workBatches: [
      "run a handler for each batch of events",
      "1 watch per partition; 1 flush for many events",
    ],
    producer: ["fence earlier producers of a name, and publish", "1 round trip, 1 flush"],
  },
};
