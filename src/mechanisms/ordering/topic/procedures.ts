/**
 * The procedures with which clients publish. Source: the idempotent producer of Kafka (KIP-98).
 *
 * Invariants:
 * - I1 A producer numbers its requests. A request is applied only if its number is higher than the
 *   stored one. A repetition of the last request gets the stored result.
 * - I2 A named producer is refused unless its epoch is the stored one.
 * - I3 The epochs of a name increase, also after its record has expired.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail } from "../../../base/errors.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import { byPrefix, procedure } from "../../kit/records/procedure.ts";
import { record, type RecordOf } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import {
  headKey,
  headRecord,
  partitionNumber,
  producersPrefix,
  type Settings,
  type TopicRef,
  topicRef,
} from "./layout.ts";
import { type Appended, appendEvents, eventLines } from "./log.ts";
import { ensureTopic, readSettings, writeSettings } from "./policy.ts";

/** How long the record of an idle producer is kept. */
export const KEEP_PRODUCER_MS = 600_000;
const KEEP_NAMED_PRODUCER_MS = 7 * 86_400_000;

/** Identifies a request. Only a named producer has an epoch. */
const stampSchema = is.shape({ id: is.key, epoch: is.optional(is.count), sequence: is.positive });
export type Stamp = is.Read<typeof stampSchema>;

const producerRecord = record(
  "topic",
  is.shape({
    epoch: is.optional(is.count),
    sequence: is.count,
    endsAt: is.instantMs,
    partitions: is.positive,
    firsts: is.list(is.tuple(partitionNumber, is.count)),
  }),
);
type Producer = RecordOf<typeof producerRecord>;

export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "ordering/topic/sweep@1",
  (kv) => producerRecord.read(kv)?.endsAt,
);

const publishArgs = is.shape({
  topic: topicRef,
  events: eventLines,
  /** See `appendEvents`. */
  spread: is.count,
  /** Absent for a call that the backend runs exactly once, after an SQL transaction. */
  producer: is.optional(stampSchema),
});
export type PublishArgs = is.Read<typeof publishArgs>;

export const publish: Procedure<PublishArgs, Appended> = {
  ...procedure(
    "ordering/topic/publish@2",
    publishArgs,
    (tx, { topic, events, spread, producer }): Appended => {
      if (producer === undefined)
        return appendEvents(tx, topic, events, { spread, isCommitted: true });
      const { id, epoch, sequence } = producer;
      const stored = readProducer(tx, topic.prefix, id);
      if (stored?.epoch !== epoch) throw fenced(stored);
      if (stored?.sequence === sequence)
        return { partitions: stored.partitions, firsts: stored.firsts };
      if (sequence < (stored?.sequence ?? 0)) throw overtaken();
      const appended = appendEvents(tx, topic, events, { spread, mayRefuse: true });
      const { partitions, firsts } = appended;
      putProducer(tx, topic.prefix, id, stored, { epoch, sequence, partitions, firsts });
      return appended;
    },
    ({ topic }) => topic.prefix,
  ),
  isBatch: true,
  ignoresRevisions: true,
};

/** Starts a new epoch of a named producer, and returns it. */
export const openProducer = procedure(
  "ordering/topic/open-producer@1",
  is.shape({ topic: topicRef, id: is.key }),
  (tx, { topic, id }): number => {
    const { partitions } = ensureTopic(tx, topic);
    const stored = readProducer(tx, topic.prefix, id);
    const epoch = Math.max((stored?.epoch ?? 0) + 1, Math.floor(tx.now));
    putProducer(tx, topic.prefix, id, stored, { epoch, sequence: 0, partitions, firsts: [] });
    return epoch;
  },
  ({ topic }) => topic.prefix,
);

/** Creates a topic if it does not exist, and applies a definition. */
export const create: Procedure<TopicRef, Settings> = procedure(
  "ordering/topic/create@1",
  topicRef,
  (tx, topic) => {
    // A consumer must be able to start on a full store.
    if (readSettings(tx, topic.prefix) !== undefined) tx.useReserve("work");
    return ensureTopic(tx, topic);
  },
  byPrefix,
);

/** Stores the given settings, also on a full store. Returns false if there is no such topic. */
export const setPolicy: Procedure<TopicRef, boolean> = procedure(
  "ordering/topic/set-policy@1",
  topicRef,
  (tx, { prefix, retention, hasKey, slowMs }) => {
    const stored = readSettings(tx, prefix);
    if (stored === undefined) return false;
    tx.useReserve("work");
    const keyedAt = (hasKey ?? stored.keyedAt !== undefined) ? tx.now : undefined;
    const settings = retention
      ? { ...stored, retention, isDefault: undefined, isPartial: undefined }
      : stored;
    writeSettings(tx, prefix, stored, { ...settings, keyedAt, slowMs: slowMs ?? stored.slowMs });
    return true;
  },
  byPrefix,
);

export const DEADLINES_PER_CANCEL = 32;

/** Cancels the upkeep of deleted partitions, which could otherwise stay in the deadline index for days. */
export const cancelUpkeep = procedure(
  "ordering/topic/cancel-upkeep@1",
  is.shape({
    prefix: is.prefix,
    deadlines: is.list(is.tuple(partitionNumber, is.count), DEADLINES_PER_CANCEL),
  }),
  (tx, { prefix, deadlines }): void => {
    for (const [partition, dueAt] of deadlines) {
      const key = headKey(prefix, partition);
      const kv = tx.get(key);
      if (kv === undefined || headRecord.read(kv)?.dueAt !== dueAt) tx.cancelDeadline(dueAt, key);
    }
  },
  byPrefix,
);

function readProducer(tx: Tx, prefix: string, id: string): Producer | undefined {
  const kv = tx.get((producersPrefix(prefix) + id) as Bytes);
  return kv && producerRecord.decode(kv);
}

function putProducer(
  tx: Tx,
  prefix: string,
  id: string,
  stored: Producer | undefined,
  state: Omit<Producer, "endsAt">,
): void {
  const keepMs = state.epoch === undefined ? KEEP_PRODUCER_MS : KEEP_NAMED_PRODUCER_MS;
  const endsAt = Math.ceil(tx.now + keepMs);
  const producers = producersPrefix(prefix);
  tx.put((producers + id) as Bytes, producerRecord.encode({ ...stored, ...state, endsAt }));
  if (stored === undefined) sweepLater(tx, sweep, producers, endsAt);
}

function fenced(stored: Producer | undefined): Error {
  const cause =
    stored === undefined
      ? "it has been idle for 7 days, or the topic was deleted"
      : `a newer producer of its name has the epoch ${stored.epoch}`;
  const remedy = "Stop this producer. Call producer(name) only to take over from the newer one.";
  return fail("STALE_TOKEN", { object: "topic", what: `refused a producer: ${cause}`, remedy });
}

/** Only a request that its producer has given up can arrive after a later one. */
function overtaken(): Error {
  const what = "refused a request that arrived after a later one of its producer";
  return fail("STALE_TOKEN", { object: "topic", what, remedy: "Nothing needs to be done." });
}
