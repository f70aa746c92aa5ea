/**
 * All replicated objects of one member. Each object is one key of the Merkle tree. To repair a
 * small object, a member sends its whole state. For a large set, map or sequence, it sends a
 * summary. In both cases, the receiver replies with the deltas that the sender lacks.
 *
 * Invariants:
 * - I1 Changes are sent only as states or deltas, so replicas converge even if messages are
 *   reordered or duplicated.
 * - I2 When an entry is replaced, its removal never arrives before the new entry. So an interrupted
 *   repair cannot make a key disappear.
 * - I3 A member gets a new writer id at each start, so it never reuses a dot (the writer id and
 *   counter that identify a write).
 * - I4 A destroyed object stays destroyed.
 * - I5 An object that nobody has written takes no space.
 */
import { must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import { id63 } from "../../base/ports/entropy.ts";
import { errorText } from "../../mechanisms/kit/values/error-text.ts";
import type { Crdt, Replica } from "../../structures/convergence/crdt.ts";
import { MerkleTree } from "../anti-entropy/merkle-tree.ts";
import type { Entry } from "../anti-entropy/messages.ts";
import { decode } from "../codec.ts";
import { ENTRY_BYTES_MAX, give, requestsToGive } from "../anti-entropy/reconcile.ts";
import { Replicator, type ReplicatedKeys } from "../anti-entropy/replicator.ts";
import type { Peers } from "../peers.ts";
import {
  deltasFor,
  isWhole,
  messageCodec,
  messageOf,
  messagesOf,
  readPart,
  summaryOf,
  type Message,
} from "./messages.ts";
import { parseKey, TYPES, type ObjectKey, type TypeName } from "./object-key.ts";

export const DESTROYED = "destroyed";
export type Held = Crdt | typeof DESTROYED;

const SERVICE = "quorate/objects";
const OBJECTS_MAX = 1_000_000;

export class ObjectTable implements ReplicatedKeys {
  readonly replicator: Replicator;
  /** How many messages of other members were refused. */
  refused = 0;
  readonly #peers: Peers;
  readonly #writer: Replica;
  readonly #objects = new Map<ObjectKey, Held>();
  readonly #tree = new MerkleTree();
  /** The objects that have changed since they were hashed. */
  readonly #unhashed = new Set<ObjectKey>();
  /** The join of the deltas that were not sent yet. */
  readonly #unsent = new Map<ObjectKey, Held>();
  readonly #listeners = new Map<ObjectKey, Set<() => void>>();
  readonly #transfers = new Set<string>();
  readonly #tooLarge = new Set<ObjectKey>();

  constructor(peers: Peers) {
    this.#peers = peers;
    this.#writer = { id: id63(peers.random).toString(36), clock: peers.clock };
    this.replicator = new Replicator(peers, SERVICE, this);
    peers.beforeLeave(() => this.replicator.handOver());
    peers.beforeClose(() => this.replicator.close());
  }

  get isLeaving(): boolean {
    return this.replicator.isLeaving;
  }

  get tree(): MerkleTree {
    this.#hashChanges();
    return this.#tree;
  }

  get(key: ObjectKey): Held | undefined {
    return this.#objects.get(key);
  }

  /** Returns the state for reading. It is empty if the object is unknown or destroyed. */
  stateOf(key: ObjectKey): Crdt {
    const held = this.#objects.get(key) ?? DESTROYED;
    return held === DESTROYED ? TYPES[parseKey(key).type].create(this.#writer) : held;
  }

  /** Returns the other types that have data under the name of `key`. */
  rivalsOf(key: ObjectKey): TypeName[] {
    const { type, name } = parseKey(key);
    const hasData = (other: TypeName): boolean =>
      (this.#objects.get(`${other} ${name}`) ?? DESTROYED) !== DESTROYED;
    return (Object.keys(TYPES) as TypeName[]).filter((other) => other !== type && hasData(other));
  }

  isTooLarge(key: ObjectKey): boolean {
    this.#hashChanges();
    return this.#tooLarge.has(key);
  }

  listen(key: ObjectKey, listener: () => void): () => void {
    const listeners = this.#listeners.get(key) ?? new Set();
    this.#listeners.set(key, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listeners.delete(key);
    };
  }

  /** Runs a mutator, and plans to send its delta. */
  write(key: ObjectKey, mutate: (state: Crdt) => Crdt): void {
    this.#requireRoom(key);
    if (this.#objects.get(key) === DESTROYED) {
      const remedy = "Use another name. The name of a destroyed object cannot be used again.";
      throw fail("KEY_NOT_FOUND", { object: key, what: "was destroyed", remedy });
    }
    const state = this.stateOf(key);
    const delta = mutate(state);
    // Other members would not store an empty object, so this one would differ from them for ever.
    if (!this.#objects.has(key) && !this.stateOf(key).merge(delta)) return;
    const unsent = this.#unsent.get(key) as Crdt | undefined;
    if (unsent === undefined) this.#unsent.set(key, delta);
    else unsent.merge(delta);
    this.#store(key, state);
    this.replicator.changed();
  }

  destroy(key: ObjectKey): void {
    this.absorb(key, DESTROYED);
    this.#unsent.set(key, DESTROYED);
    this.replicator.changed();
  }

  parse(key: ObjectKey, bytes: Uint8Array): Crdt {
    return TYPES[parseKey(key).type].fromBytes(bytes);
  }

  /** Merges a state or a delta from elsewhere. */
  absorb(key: ObjectKey, theirs: Held): void {
    if (this.#objects.get(key) === DESTROYED) return;
    this.#requireRoom(key);
    const state = this.stateOf(key);
    if (theirs === DESTROYED) this.#store(key, DESTROYED);
    else if (state.merge(theirs)) this.#store(key, state);
  }

  takeChanges(): Entry[] {
    const changes = [...this.#unsent];
    this.#unsent.clear();
    return changes.flatMap(([key, delta]) => {
      if (delta === DESTROYED) return [{ key, bytes: messageOf("destroyed") }];
      return messagesOf(key, delta);
    });
  }

  read(given: string): Uint8Array {
    const key = given as ObjectKey;
    if (this.#objects.get(key) === DESTROYED) return messageOf("destroyed");
    const state = this.stateOf(key);
    if (isWhole(state)) return messageOf("state", state.toBytes());
    return messageOf("summary", summaryOf(state));
  }

  async merge(given: string, bytes: Uint8Array, from: string): Promise<void> {
    const key = given as ObjectKey;
    let deltas: Iterable<Entry> | undefined;
    try {
      deltas = this.#receive(key, decode(messageCodec, bytes));
    } catch (error) {
      if (this.refused++ === 0)
        this.#peers.warn(`refused a change from ${from} to an object: ${errorText(error)}`);
      throw error;
    }
    if (deltas !== undefined) await this.#transfer(key, from, deltas);
  }

  /** Merges a message. Returns the deltas that the sender waits for, if it does. */
  #receive(key: ObjectKey, { kind, bytes }: Message): Iterable<Entry> | undefined {
    if (kind === "summary") return deltasFor(key, this.stateOf(key), bytes);
    const theirs = kind === "destroyed" ? DESTROYED : readPart(key, bytes);
    this.absorb(key, theirs);
    // A state is answered like a summary, because an object can change its size during a run.
    const summary = kind === "state" ? summaryOf(theirs as Crdt) : undefined;
    return summary && deltasFor(key, this.stateOf(key), summary);
  }

  /** Sends the deltas that `to` lacks, each after the one before has arrived (I2). */
  async #transfer(key: ObjectKey, to: string, deltas: Iterable<Entry>): Promise<void> {
    const transfer = JSON.stringify([key, to]);
    const unfinished = (): Error =>
      fail("UNAVAILABLE", { object: key, what: `has not reached ${to}`, remedy: "Try again." });
    if (this.#transfers.has(transfer)) throw unfinished();
    this.#transfers.add(transfer);
    try {
      for (const delta of deltas)
        if ((await give(this.#peers, to, SERVICE, requestsToGive([delta]))) === "refused")
          throw unfinished();
    } finally {
      this.#transfers.delete(transfer);
    }
  }

  #store(key: ObjectKey, held: Held): void {
    const isNew = !this.#objects.has(key);
    this.#objects.set(key, held);
    this.#unhashed.add(key);
    const rivals = isNew && held !== DESTROYED ? this.rivalsOf(key) : [];
    if (rivals.length > 0) this.#peers.warn(`${key}: ${conflictText(rivals)}`);
    this.replicator.start();
    for (const listener of this.#listeners.get(key) ?? []) listener();
  }

  #hashChanges(): void {
    for (const key of this.#unhashed) {
      const held = must(this.#objects.get(key), "an object is never removed");
      const content = held === DESTROYED ? held : (summaryOf(held) ?? held.toBytes());
      this.#tree.set(key, content);
      this.#noteSize(key, content.length);
    }
    this.#unhashed.clear();
  }

  #noteSize(key: ObjectKey, bytes: number): void {
    // The message around the state takes up to 5 bytes.
    if (bytes + 5 <= ENTRY_BYTES_MAX) return void this.#tooLarge.delete(key);
    if (!this.#tooLarge.has(key)) this.#peers.warn(`${key}: ${TOO_LARGE}`);
    this.#tooLarge.add(key);
  }

  #requireRoom(key: ObjectKey): void {
    if (this.#objects.size < OBJECTS_MAX || this.#objects.has(key)) return;
    const what = `the mesh already has ${OBJECTS_MAX} objects, including the destroyed ones`;
    throw fail("QUOTA", { object: key, what, remedy: "Keep short-lived data as keys of a map." });
  }
}

export const TOO_LARGE = "too large to be repaired or to reach a new member";

export function conflictText(rivals: readonly string[]): string {
  return `the name is also used for ${rivals.join(" and ")}, which is kept apart`;
}
