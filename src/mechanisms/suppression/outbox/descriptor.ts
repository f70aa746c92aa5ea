/** Describes the outbox for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { outbox } from "./outbox.ts";
import { OUTBOX } from "./definition.ts";
import { JOB_METRICS } from "../../assignment/queue/metrics.ts";
import { keys } from "../../assignment/queue/layout.ts";
import { findJobs } from "../../assignment/queue/find.ts";

export const outboxDescriptor: Descriptor = {
  ...OUTBOX,
  mechanism: "suppression",
  layer: "commitment",
  summary: "Sends published messages to another system, at least once",
  answers: {
    who: "processes that publish, relays that send, and receivers that drop duplicates with q.inbox",
    shape: "centralised: a queue of undelivered messages",
    what: "which messages are undelivered, and which relay sends each",
    how: "a message is stored in the publisher's transaction; a relay claims it, sends it and deletes it",
    failure:
      "if a relay dies, another relay resends its messages with the same id and a higher token",
    speed: "one statement to publish; sending begins about 50 ms after the commit",
  },
  guarantee:
    "a message is sent if and only if its transaction commits; at least once, and in order for each key",
  failureModes: [
    "a relay that dies after sending causes a duplicate: the receiver needs an inbox or an idempotency key",
    "a message that always fails blocks its key until it is cancelled or retry.attempts is reached",
  ],
  layout: ["outbox/<name>/…: as for a queue"],
  examples: ["hooks list", "hooks list --state delayed --output json"],
  handle: outbox,
  tombstone: keys.tombstone,
  find: findJobs(OUTBOX, outbox),
  inspectOptions: {},
  metrics: JOB_METRICS,
};
