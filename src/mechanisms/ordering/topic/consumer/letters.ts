/**
 * The dead letters of a topic's groups. A letter is a copy of an event whose attempts have all
 * failed, so it outlives the topic's retention.
 *
 * Keys, below the topic's prefix:
 * - `d<group>/<partition>/<position>`: the letter.
 * - `r<group>/<partition>/<position>`: asks the partition's owner for one more attempt.
 *
 * Invariant: the owner deletes the second key before that attempt begins. So a letter that kills its
 * process does so once, and is still a dead letter afterwards.
 */
import { type Bytes, utf8 } from "../../../../base/bytes.ts";
import type { Tx } from "../../../../contract/procedure.ts";
import { historySchema } from "../../../kit/worker/attempt-history.ts";
import { traceparentField } from "../../../kit/object/diagnostics.ts";
import { keyPart, prefixEnd } from "../../../kit/values/name.ts";
import { record, type RecordOf } from "../../../kit/records/record.ts";
import * as is from "../../../kit/records/schema.ts";
import { partitionNumber, partitionPart, positionPart } from "../layout.ts";
import type { StoredEvent } from "../segment.ts";
import { type PartitionRef, wakeMembers } from "./positions.ts";

export const LETTERS = "d";
export const REDRIVES = "r";

export interface LetterRef extends PartitionRef {
  readonly position: number;
}

export const storedEvent: is.Schema<StoredEvent> = is.struct<StoredEvent>({
  position: is.count,
  timeMs: is.instantMs,
  keyJson: is.text,
  payloadJson: is.text,
  traceparent: traceparentField,
});

export const letterRecord = record(
  "topic",
  is.shape({
    group: is.shortText,
    partition: partitionNumber,
    event: storedEvent,
    failures: is.count,
    history: historySchema,
    isRedriven: is.optional(is.oneOf(true)),
  }),
);
export type Letter = RecordOf<typeof letterRecord>;

/** Selects the letters of a group, of one of its partitions, or one letter. */
export interface LetterFilter {
  readonly group: string;
  /** Selects the letters of one partition. Default: all partitions. */
  readonly partition?: number | undefined;
  /** Selects one letter. It needs `partition`. Default: all letters. */
  readonly position?: number | undefined;
}

type Kind = typeof LETTERS | typeof REDRIVES;

/** Returns what the selected keys start with, after the topic's prefix. */
export function letterPart(kind: Kind, { group, partition, position }: LetterFilter): string {
  const ofGroup = `${kind}${keyPart(group)}/`;
  if (partition === undefined) return ofGroup;
  const last = position === undefined ? "" : positionPart(position);
  return `${ofGroup}${partitionPart(partition)}/${last}`;
}

/** Returns the partition and the position in the key of a letter, unless it is another key. */
export function parseLetterKey(key: Bytes): Omit<LetterRef, "prefix" | "group"> | undefined {
  const [, first, second] = /\/(\d{4})\/(\d{16})$/.exec(key) ?? [];
  const [partition, position] = [
    partitionNumber.read(Number(first)),
    is.count.read(Number(second)),
  ];
  return partition === undefined || position === undefined ? undefined : { partition, position };
}

function keyOf(kind: Kind, at: PartitionRef & LetterFilter): Bytes {
  return (at.prefix + utf8(letterPart(kind, at))) as Bytes;
}

/** Returns undefined if there is no such letter, or if it cannot be read. */
export function readLetter(tx: Tx, at: LetterRef): Letter | undefined {
  const kv = tx.get(keyOf(LETTERS, at));
  return kv && letterRecord.read(kv);
}

/** Returns the lowest position from `from` to `at` that has a letter. */
export function firstLetter(
  tx: Tx,
  span: PartitionRef & { readonly from: number; readonly at: number },
): number | undefined {
  const key = (position: number): Bytes => keyOf(LETTERS, { ...span, position });
  const [kv] = tx.range(key(Math.min(span.from, span.at)), key(span.at + 1), { limit: 1 });
  return kv && parseLetterKey(kv.key)?.position;
}

/** Stores a letter, or with undefined deletes it. Keeps its second key in step. */
export function writeLetter(tx: Tx, at: LetterRef, letter: Letter | undefined): void {
  if (letter === undefined) tx.delete(keyOf(LETTERS, at));
  else tx.put(keyOf(LETTERS, at), letterRecord.encode(letter));
  if (letter?.isRedriven === true) tx.put(keyOf(REDRIVES, at), "" as Bytes);
  else tx.delete(keyOf(REDRIVES, at));
}

/** Asks the partition's owner for one more attempt, and wakes it. */
export function markRedriven(tx: Tx, at: LetterRef, letter: Letter): void {
  writeLetter(tx, at, { ...letter, isRedriven: true });
  wakeMembers(tx, at);
}

/** Returns the position of the partition's oldest letter that waits for another attempt. */
export function firstRedriven(
  tx: Tx,
  { prefix, group, partition }: PartitionRef,
): number | undefined {
  const start = keyOf(REDRIVES, { prefix, group, partition });
  const [kv] = tx.range(start, prefixEnd(start), { limit: 1 });
  return kv && parseLetterKey(kv.key)?.position;
}

/** Returns a letter for its next attempt. It counts as dead again until that attempt succeeds. */
export function takeLetter(tx: Tx, at: LetterRef): Letter | undefined {
  const letter = readLetter(tx, at);
  if (letter === undefined) tx.delete(keyOf(REDRIVES, at));
  else writeLetter(tx, at, { ...letter, isRedriven: undefined });
  return letter;
}
