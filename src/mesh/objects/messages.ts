/** What one member tells another about an object. Anti-entropy carries it under the object's key. */
import { must } from "../../base/assert.ts";
import { arrayCodec, Malformed, oneOf, struct, type Codec } from "../../base/codec.ts";
import type { Crdt } from "../../structures/convergence/crdt.ts";
import { DELTA_RUNS_MAX, SequenceState } from "../../structures/convergence/sequence-state.ts";
import { Sequence } from "../../structures/convergence/sequence.ts";
import { readSummary } from "../../structures/convergence/summary.ts";
import { restore, store } from "../../structures/stored.ts";
import type { Entry } from "../anti-entropy/messages.ts";
import { encode } from "../codec.ts";
import { parseKey, storeOf, TYPES, type ObjectKey } from "./object-key.ts";

export interface Message {
  readonly kind: "delta" | "state" | "summary" | "destroyed";
  readonly bytes: Uint8Array;
}
export const messageCodec: Codec<Message> = struct<Message>({
  kind: oneOf(["delta", "state", "summary", "destroyed"]),
  bytes: arrayCodec,
});

/** A set, map or sequence within both limits is sent as a whole. Other types always are. */
const SMALL = { entries: 64, bytes: 16 * 1024 };

/** The state of a type that can be repaired in parts. */
function partsOf(state: Crdt): Pick<SequenceState, "entryCount" | "summarise"> | undefined {
  return state instanceof Sequence ? Sequence.stateOf(state) : storeOf(state);
}

export function summaryOf(state: Crdt): Uint8Array | undefined {
  return partsOf(state)?.summarise();
}

export function isWhole(state: Crdt): boolean {
  const parts = partsOf(state);
  if (parts === undefined) return true;
  return parts.entryCount <= SMALL.entries && state.toBytes().length <= SMALL.bytes;
}

/** Returns the messages that carry `delta`, which may be the join of many writes. */
export function messagesOf(key: ObjectKey, delta: Crdt): Entry[] {
  if ((partsOf(delta)?.entryCount ?? 0) <= 1) return [entryOf(key, delta.toBytes())];
  const empty = TYPES[parseKey(key).type].create();
  return [...deltasFor(key, delta, must(summaryOf(empty), "it has parts"))];
}

/** Returns what the member with `summary` lacks. Throws `Malformed` at once for a bad summary. */
export function deltasFor(key: ObjectKey, state: Crdt, summary: Uint8Array): Iterable<Entry> {
  function* entries<Part>(
    parts: Iterable<Part>,
    write: (part: Part) => Uint8Array,
  ): Iterable<Entry> {
    for (const part of parts) yield entryOf(key, write(part));
  }
  if (state instanceof Sequence)
    return entries(Sequence.stateOf(state).deltasFor(summary), (part) =>
      store("fugueSequence", (body) => part.write(body)),
    );
  const dots = storeOf(state);
  if (dots === undefined) throw new Malformed("this type has no summary");
  return entries(dots.deltasFor(readSummary(summary)), (part) => {
    const delta = TYPES[parseKey(key).type].create();
    storeOf(delta)?.merge(part);
    return delta.toBytes();
  });
}

/** Reads a delta or a small state. Unlike a snapshot, it cannot be a sequence of any size. */
export function readPart(key: ObjectKey, bytes: Uint8Array): Crdt {
  const { type } = parseKey(key);
  if (type !== "fugueSequence") return TYPES[type].fromBytes(bytes);
  const part = new Sequence();
  Sequence.stateOf(part).merge(
    restore(type, bytes, (body) => SequenceState.read(body, DELTA_RUNS_MAX)),
  );
  return part;
}

export function messageOf(kind: Message["kind"], bytes: Uint8Array = new Uint8Array()): Uint8Array {
  return encode(messageCodec, { kind, bytes });
}

function entryOf(key: ObjectKey, delta: Uint8Array): Entry {
  return { key, bytes: messageOf("delta", delta) };
}
