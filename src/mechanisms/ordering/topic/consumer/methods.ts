/** The methods of a topic's groups in the protocol and the CLI. */
import * as z from "zod";
import { ID_LENGTH_MAX } from "../../../kit/values/arguments.ts";
import { page, pageOf, paging, scanPage } from "../../../kit/methods/method-pages.ts";
import * as is from "../../../kit/methods/method-schemas.ts";
import { type Api, read, statsMethod, type Target, write } from "../../../kit/methods/method.ts";
import { PARTITIONS_MAX } from "../layout.ts";
import { topic, type TopicHandle } from "../topic.ts";
import type { GroupLag } from "./lag.ts";
import { LETTER_STATES } from "./operations.ts";
import { CONSUME_LIMIT_MAX } from "./read.ts";

const handle = (at: Target): TopicHandle => topic(at, at.name);

const group = is.word.max(ID_LENGTH_MAX).describe("the name of the group, without the topic");
const partition = is.count.max(PARTITIONS_MAX - 1);
const position = is.count.describe("the number of the event in its partition");
const token = is.positive.describe("the partition's token, from the group's lease");
const start = z.union([z.enum(["beginning", "end"]), is.instant]);
const history = z.array(is.object(is.attempt));
const event = {
  partition,
  position,
  key: z.string().optional(),
  payload: is.userValue.optional(),
  publishedAt: is.instant,
  traceparent: z.string().optional().describe("the W3C trace context of the publisher"),
};
const letters = {
  group,
  partition: partition.optional().describe("default: all"),
  position: position.optional().describe("default: all; it needs a partition"),
};
const changed = z.union([is.accepted, is.refused(["not-found", "not-failing"])]);
const counted = z.union([is.ok({ count: is.count }), is.refused(["not-found"])]);

const failing = is.object({
  position,
  state: z.enum(["retrying", "refused", "stopped", "snoozed"]),
  error: z.string(),
  retryAt: is.instant.optional(),
  history,
});

/** The field `groups` of a topic's explanation. */
export const groupsSchema: z.ZodType<readonly GroupLag[]> = z.array(
  is.object({
    group: z.string(),
    members: is.count,
    lag: is.count.describe("how many events wait"),
    oldestAt: is.instant.optional().describe("when the oldest of them was published"),
    wait: is.wait,
    activity: is.activity,
    missed: is.count.describe("how many events retention has removed before they were read"),
    stopped: is.count.describe("how many partitions have stopped at an event"),
    deadLetters: is.count,
    partitions: z.array(
      is.object({
        partition,
        position: is.count.describe("the position of the next event to handle"),
        lag: is.count,
        owner: z.string().optional(),
        failing: failing.optional().describe("the event at which the partition waits"),
        stalled: is
          .object({ position, hasBegun: z.boolean(), lacksRoom: z.boolean().optional() })
          .optional()
          .describe(
            "the event that has run, or has waited for a free handler, for over 10 minutes; with lacksRoom, it waits for room in the store",
          ),
      }),
    ),
  }),
);

export const groupMethods: Api["methods"] = {
  consume: write({
    summary: "wait for the events after a group's position",
    cost: "3 round trips; 1 flush for a new token, and 1 watch if it waits",
    waits: true,
    idempotent: true,
    positional: ["group", "partition", "token"],
    input: {
      group,
      partition,
      token,
      from: start.optional().describe("where a new group starts; default: beginning"),
      limit: is.positive
        .max(CONSUME_LIMIT_MAX)
        .optional()
        .describe("at most this many; default 100"),
      waitMs: is.waitMs,
    },
    result: z.union([
      is.ok({
        generation: is.count.describe("give it to ack; it changes when the group is reset"),
        events: z.array(is.object({ ...event, missed: is.count })),
      }),
      is.refused(["stale-token", "not-found"]),
    ]),
    call: (at, { group, ...options }) => handle(at).consume(group, { ...options, ...at.options }),
  }),
  ack: write({
    summary: "store that a group has handled an event and all before it",
    idempotent: true,
    positional: ["group", "partition", "position"],
    input: { group, partition, position, token, generation: is.positive.describe("from consume") },
    result: z.union([is.accepted, is.refused(["stale-token", "reset", "not-found"])]),
    call: (at, { group, ...options }) => handle(at).ack(group, { ...options, ...at.options }),
  }),
  reset: write({
    summary: "move a group to the beginning, the end, a time or a position",
    cost: "3 round trips, 1 flush; a time takes a search in each partition",
    room: "reserve",
    destructive: true,
    preview: "explain",
    positional: ["group", "to"],
    input: {
      group,
      to: z
        .union([...start.options, is.count])
        .describe("beginning, end, an instant or a position"),
      partition: partition.optional().describe("default: all"),
      create: z.boolean().optional().describe("create the group if it does not exist"),
    },
    result: z.union([
      is.ok({ created: z.literal(true).optional().describe("the group did not exist before") }),
      is.refused(["not-found"]),
    ]),
    call: (at, { group, to, partition, create }) =>
      handle(at).reset(group, to, { partition, create, ...at.options }),
  }),
  stats: statsMethod(handle, { group: group.optional().describe("default: only publishing") }),
  deleteGroup: write({
    summary: "delete the positions and dead letters of a group",
    cost: "4 round trips, 1 flush; more above 2,500 letters",
    destructive: true,
    preview: "explain",
    positional: ["group"],
    input: { group },
    result: z.union([is.ok(), is.refused(["not-found", "in-use"])]),
    call: (at, { group }) => handle(at).deleteGroup(group, at.options),
  }),
  retry: write({
    summary: "try the event at which a partition waits again",
    positional: ["group", "partition", "position"],
    input: { group, partition, position },
    result: changed,
    call: (at, { group, ...event }) => handle(at).retry(group, { ...event, ...at.options }),
  }),
  skip: write({
    summary: "continue after the event at which a partition waits",
    destructive: true,
    idempotent: true,
    preview: "explain",
    positional: ["group", "partition", "position"],
    input: { group, partition, position },
    result: changed,
    call: (at, { group, ...event }) => handle(at).skip(group, { ...event, ...at.options }),
  }),
  deadLetters: read({
    summary: "list the dead letters",
    input: {
      group: group.optional().describe("default: all groups"),
      state: z.enum(LETTER_STATES).optional().describe("an empty page can have a `next`"),
      ...paging,
    },
    result: pageOf({
      group: z.string(),
      ...event,
      state: z.enum(LETTER_STATES),
      error: z.string(),
      history,
    }),
    call: (at, { state, limit, ...options }) => {
      const all = handle(at).deadLetters({ ...options, ...at.options });
      if (state === undefined) return page(all, limit);
      return scanPage(at, all, limit, (each) => each.state === state);
    },
  }),
  redrive: write({
    summary: "give dead letters one more attempt",
    cost: "2 round trips and 1 flush for 32 letters",
    bulk: true,
    positional: ["group"],
    input: letters,
    result: counted,
    call: (at, { group, ...filter }) =>
      handle(at).redrive(group, { ...filter, onProgress: at.onProgress, ...at.options }),
  }),
  discard: write({
    summary: "delete dead letters",
    cost: "2 round trips and 1 flush for 2,500 letters",
    destructive: true,
    preview: "explain",
    positional: ["group"],
    input: letters,
    result: counted,
    call: (at, { group, ...filter }) => handle(at).discard(group, { ...filter, ...at.options }),
  }),
};
