/** The outbox as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, listing, reads, writes } from "../../kit/descriptor.ts";
import { json, list, means, oneOf, optional, text } from "../../kit/schema.ts";
import { outbox } from "./outbox.ts";
import { OUTBOX } from "./definition.ts";

const one = { positional: ["id"] } as const;
const state = means(
  "only this state (delayed is after a failed attempt, parked is behind an earlier message)",
  optional(oneOf("ready", "running", "delayed", "parked", "failed")),
);

export const outboxDescriptor: Descriptor = {
  ...OUTBOX,
  mechanism: "suppression",
  layer: "commitment",
  summary: "Sends published messages to another system, at least once",
  answers: {
    who: "processes that publish, relays that send, and receivers that drop duplicates with q.inbox",
    shape: "centralised: a queue of the messages that are not delivered yet",
    what: "which messages still have to be sent, and by whom",
    how: "a message is stored with the transaction that causes it; a relay claims it, sends it and deletes it",
    failure: "another relay sends its messages again, with the same id and a higher token",
    speed: "one statement to publish; sending begins about 50 ms after the commit",
  },
  guarantee:
    "a message is sent if and only if its transaction commits; at least once, and in order for each key",
  failureModes: [
    "a relay that dies after sending causes a duplicate: the receiver needs an inbox or an idempotency key",
    "a message that is always refused holds up its key until it is cancelled or retry.attempts is reached",
  ],
  layout: ["outbox/<name>/…: as for a queue"],
  methods: {
    get: reads("show one message", json, { id: text }, one),
    list: reads(
      "list the messages that are not delivered yet",
      list(json),
      { ...listing(), state },
      { cost: "2 round trips for 32 messages" },
    ),
    retry: writes("send a failed message again", changed, { id: text }, one),
    cancel: writes(
      "delete a message",
      changed,
      { id: text },
      { ...one, deletes: true, preview: "get" },
    ),
  },
  examples: ["hooks list", "hooks list --state delayed --output json"],
  handle: outbox,
  looking: {},
};
