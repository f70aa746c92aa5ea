/**
 * The procedures of a topic's groups: the steps of owners, the steps of operators, and the commit of
 * a transaction together with a position.
 *
 * Invariants:
 * - I1 Every change by an operator or a late handler stores a new version of the group, which wakes
 *   its members.
 * - I2 A transaction writes nothing if any of its events is done, and it marks them all done.
 */
import type { Bytes } from "../../../../base/bytes.ts";
import { PROCEDURE_KEYS_MAX, type Procedure, type Tx } from "../../../../contract/procedure.ts";
import { type BatchProcedure, batchProcedure } from "../../../kit/records/batch.ts";
import { byPrefix, procedure } from "../../../kit/records/procedure.ts";
import * as is from "../../../kit/records/schema.ts";
import { partitionNumber, PARTITIONS_MAX, topicRef } from "../layout.ts";
import { appendEvents, eventLines, requirePartition } from "../log.ts";
import { readSettings } from "../policy.ts";
import { firstLetter, markRedriven, readLetter, writeLetter } from "./letters.ts";
import { type OwnerStep, ownerStep, stepOwner } from "./owner-steps.ts";
import {
  advanced,
  changeGroup,
  type Fenced,
  fenceFields,
  checkFence,
  groupFields,
  type GroupRecord,
  type GroupRef,
  readGroup,
  readPosition,
  wakeMembers,
  writePosition,
} from "./positions.ts";
import { countFor, writeProgress } from "./counts.ts";

export const consume: BatchProcedure<OwnerStep, ReturnType<typeof stepOwner>> = batchProcedure(
  "ordering/topic/consume@1",
  ownerStep,
  stepOwner,
);

export type Operation =
  /** Stores `starts` if the group is new. */
  | (Starts & { readonly do: "start" })
  | (Starts & { readonly do: "reset" })
  | (AtPosition & { readonly do: "move" })
  | (AtPosition & { readonly do: "retry" })
  | (AtPosition & { readonly do: "skip" })
  | (AtPosition & { readonly do: "redrive" });

type Starts = GroupRef & { readonly starts: readonly number[] };
type AtPosition = GroupRef & { readonly partition: number; readonly position: number };

export type Operated = "changed" | "duplicate" | "not-found" | "not-failing";

const starts = is.list(is.count, PARTITIONS_MAX);
const atPosition = { partition: partitionNumber, position: is.count };

export const operate: BatchProcedure<Operation, Operated> = batchProcedure(
  "ordering/topic/operate@2",
  is.variants<Operation, "do", keyof GroupRef>("do", groupFields, {
    start: { starts },
    reset: { starts },
    move: atPosition,
    retry: atPosition,
    skip: atPosition,
    redrive: atPosition,
  }),
  (tx, step): Operated => {
    const group = readGroup(tx, step);
    // A new group is new data, which a full store refuses.
    if (group !== undefined) tx.useReserve("work");
    if (step.do === "start" || step.do === "reset") return setStarts(tx, step, group);
    if (group === undefined) return "not-found";
    requirePartition("topic", step.partition, readSettings(tx, step.prefix)?.partitions ?? 0);
    return step.do === "redrive" ? redrive(tx, step) : changePosition(tx, step, group);
  },
);

function setStarts(tx: Tx, step: Operation & Starts, group: GroupRecord | undefined): Operated {
  const settings = readSettings(tx, step.prefix);
  if (settings === undefined) return "not-found";
  // A partition that the topic has gained since the caller read it starts at 0.
  requirePartition("topic", step.starts.length - 1, settings.partitions);
  if (step.do === "reset" || group === undefined) changeGroup(tx, step, group, step.starts);
  return "changed";
}

function redrive(tx: Tx, at: AtPosition): Operated {
  const letter = readLetter(tx, at);
  if (letter === undefined) return "not-found";
  if (letter.isRedriven === true) return "duplicate";
  markRedriven(tx, at, letter);
  return "changed";
}

function changePosition(tx: Tx, step: Operation & AtPosition, group: GroupRecord): Operated {
  const { position } = step;
  const stored = readPosition(tx, step, group);
  const { token, running, stall, lastLetter, tries } = stored;
  if (step.do === "move") {
    const generation = changeGroup(tx, step, group).version;
    writePosition(tx, step, { position, generation, token, running, stall, lastLetter });
    return "changed";
  }
  if (position < stored.position) return "duplicate";
  if (tries?.position !== position) return "not-failing";
  const again = {
    ...tries,
    failures: 0,
    retryAt: tx.now,
    isStuck: undefined,
    refusedAt: undefined,
  };
  const changed =
    step.do === "skip"
      ? { position: position + 1, tries: undefined, lost: undefined }
      : { tries: again, refusalFailedAt: undefined };
  const next = { ...stored, ...changed, suspect: undefined };
  writeProgress(tx, step, stored.position, next, Number(step.do === "skip"));
  changeGroup(tx, step, group);
  return "changed";
}

/** A key that must still have `revision`, or a range in which no key may be newer than it. */
const readSchema = is.shape({ key: is.bytes, end: is.optional(is.key), revision: is.count });
export type Read = is.Read<typeof readSchema>;

const transactArgs = is.shape({
  ...fenceFields,
  /** The position of the event. */
  at: is.integerBetween(0, Number.MAX_SAFE_INTEGER - 1),
  /** The transaction also stands for the events of its batch from this position on. */
  from: is.count,
  /** True if the event is a dead letter. The transaction then deletes the letter. */
  isLetter: is.flag,
  /** True if the counts must take no more than one key for each topic. */
  isBrief: is.optional(is.flag),
  reads: is.list(readSchema, PROCEDURE_KEYS_MAX),
  /** A write without a value deletes its key. */
  writes: is.list(is.shape({ key: is.key, value: is.optional(is.bytes) }), PROCEDURE_KEYS_MAX),
  appends: is.list(is.shape({ topic: topicRef, events: eventLines }), PROCEDURE_KEYS_MAX),
});
export type TransactArgs = is.Read<typeof transactArgs>;

export type Transacted = "committed" | "duplicate" | "overlap" | "letter" | "conflict" | Fenced;

export const transact: Procedure<TransactArgs, Transacted> = {
  ...procedure(
    "ordering/topic/transact@1",
    transactArgs,
    (tx, args): Transacted => {
      const stored = checkFence(tx, args);
      if (typeof stored === "string") return stored;
      const letter = { ...args, position: args.at };
      const mayMeetLetter = !args.isLetter && args.from <= (stored.lastLetter ?? -1);
      const dead = mayMeetLetter ? firstLetter(tx, args) : undefined;
      // A reset repeats dead events too. Each commits alone, because a commit has few keys to spare.
      if (dead !== undefined && (dead < args.at || dead < stored.position)) return "letter";
      if (args.isLetter ? readLetter(tx, letter) === undefined : args.at < stored.position)
        return "duplicate";
      if (!args.isLetter && args.from < stored.position) return "overlap";
      if (!args.reads.every((read) => isUnchanged(tx, read))) return "conflict";
      if (args.isLetter || dead !== undefined) writeLetter(tx, letter, undefined);
      if (args.isLetter) countFor(tx, args, { done: 1 });
      else writeProgress(tx, args, stored.position, advanced(stored, args.at + 1));
      // A handler that has timed out can commit while the owner waits for the next attempt.
      if (stored.tries !== undefined && (stored.tries.retryAt ?? Infinity) > tx.now)
        wakeMembers(tx, args);
      for (const { key, value } of args.writes)
        if (value === undefined) tx.delete(key as Bytes);
        else tx.put(key as Bytes, value as Bytes);
      for (const { topic, events } of args.appends)
        appendEvents(tx, topic, events, { spread: args.at, isBrief: args.isBrief });
      return "committed";
    },
    byPrefix,
  ),
  // Each partition that it publishes to takes several writes.
  isBatch: true,
};

/** Revision 0 is that of a key which an earlier call of the same commit has written. */
function isUnchanged(tx: Tx, { key, end, revision }: Read): boolean {
  if (end === undefined) {
    const kv = tx.get(key as Bytes);
    return kv === undefined ? revision === 0 : revision !== 0 && kv.modRevision === revision;
  }
  // The client has read no more keys than this, so any further key is a new one.
  const kvs = tx.range(key as Bytes, end as Bytes, { limit: PROCEDURE_KEYS_MAX + 1 });
  return kvs.every(({ modRevision }) => modRevision !== 0 && modRevision <= revision);
}
