/**
 * What all state-based CRDTs have in common.
 *
 * Invariants:
 * - I1 Merging is commutative, associative and idempotent.
 * - I2 A mutator has the same effect as merging the delta that it returns.
 * - I3 Equal states have equal bytes. The id of the local replica is not part of the state.
 * - I4 Two objects never share anything that can change.
 * - I5 A call that throws changes nothing.
 *
 * Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018).
 */
import { Malformed, textCodec, type ByteReader } from "../../base/codec.ts";
import { fail, type QuorateError } from "../../base/errors.ts";
import { invalid } from "../arguments.ts";

/**
 * A value that several replicas change without coordination. Each mutator changes the object and
 * returns a delta: a small object of the same type that contains only this change.
 */
export interface Crdt<Value = unknown> {
  /** A copy of the current value. */
  readonly value: Value;
  /**
   * Merges a delta or a whole state, in any order and any number of times. Returns whether the
   * state changed, which it can do without a change of `value`. The cost depends on the size of
   * `other`. Throws INVALID (definite) if `other` has another type.
   */
  merge(other: this): boolean;
  /** Serialises the state. Equal states give equal bytes. Restore it with `fromBytes`. */
  toBytes(): Uint8Array;
}

/** The writer of an object. An object without one, such as a delta, can be merged and read. */
export interface Replica {
  /** No other copy of the object may ever have this id, not even after a restart. */
  readonly id: string;
  /** Only last-writer-wins registers read the clock. */
  readonly clock: { wallMs(): number };
}

/** About how many characters of keys and values go into one delta of a repair. */
export const DELTA_LENGTH: number = 128 * 1024;
const REPLICA_LENGTH_MAX = 256;

/** Reports whether `text` has no lone surrogate, which UTF-8 cannot represent. */
export function isWellFormed(text: string): boolean {
  return !/\p{Surrogate}/u.test(text);
}

function isReplicaId(id: unknown): id is string {
  return typeof id === "string" && id !== "" && id.length <= REPLICA_LENGTH_MAX && isWellFormed(id);
}

export function requireReplicaId(object: string, given: unknown): string {
  if (isReplicaId(given)) return given;
  throw invalid(object, "replica", given, `a string of 1 to ${REPLICA_LENGTH_MAX} characters`);
}

/** Reads a replica id. In a list, ids ascend, so it must be greater than `previous`. */
export function readReplicaId(body: ByteReader, previous = ""): string {
  const id = textCodec.decode(body);
  if (isReplicaId(id) && id > previous) return id;
  throw new Malformed("a replica id is invalid or out of order");
}

export function requireWriter(object: string, replica: Replica | undefined): Replica {
  if (replica !== undefined) return replica;
  throw fail("INVALID", {
    object,
    what: "is a delta, which only merge() can change",
    remedy: "Call the method on the object that returned this delta.",
  });
}

export function requireSameType(object: string, other: unknown, isSame: boolean): void {
  if (isSame) return;
  const accepted = `a delta or state of the same type. Read bytes with ${object}.fromBytes() first`;
  throw invalid(object, "the argument of merge()", other, accepted);
}

export function reusedReplicaId(object: string, id: string): QuorateError {
  return fail("INVALID", {
    object,
    what: `cannot be merged, because two writers have used the replica id ${JSON.stringify(id)}`,
    remedy: "Give each copy a new id at every start, or leave out the option replica.",
  });
}

/** Returns `next`, a number that a replica raises with each change, unless it has run out. */
export function requireRoom(object: string, next: number): number {
  if (Number.isSafeInteger(next)) return next;
  throw fail("INVALID", {
    object,
    what: "cannot take this change, because a count in its state would reach 2^53",
    remedy: "Use smaller amounts, or continue in a new object.",
  });
}

/** Returns the entries of `map`, sorted by the UTF-16 code units of their keys. */
export function sortedEntries<V>(map: Iterable<[string, V]>): [string, V][] {
  return [...map].sort(([a], [b]) => (a < b ? -1 : 1));
}
