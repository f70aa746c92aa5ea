/** The state-based sequence. `sequence-state.ts` has its state, and `fugue.ts` its order. */
import type { JsonOf } from "../../contract/json-data.ts";
import { restore, store } from "../stored.ts";
import {
  requireSameType,
  requireWriter,
  reusedReplicaId,
  type Crdt,
  type Replica,
} from "./crdt.ts";
import { SequenceState } from "./sequence-state.ts";
import { ShownAsValue } from "./shown.ts";

const OBJECT = "fugueSequence";

/**
 * A list of JSON data, or a text. Concurrent insertions at one place all remain, and do not
 * interleave. In a text, each item is one code point, so positions are not UTF-16 offsets.
 */
export class Sequence<T = string> extends ShownAsValue implements Crdt<JsonOf<T>[]> {
  readonly #replica: Replica | undefined;
  #state = new SequenceState();

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes<T = string>(bytes: Uint8Array, replica?: Replica): Sequence<T> {
    const sequence = new Sequence<T>(replica);
    sequence.#state = restore(OBJECT, bytes, (body) => SequenceState.read(body));
    return sequence;
  }

  /** Gives anti-entropy the state, so that it can send only what another replica lacks. */
  static stateOf<T>(sequence: Sequence<T>): SequenceState {
    return sequence.#state;
  }

  get value(): JsonOf<T>[] {
    return this.#state.values();
  }

  /** The items, joined into one string. */
  get text(): string {
    return this.#state.values<string>().join("");
  }

  /** The number of items. For a text, it is the number of code points. */
  get length(): number {
    return this.#state.length;
  }

  /**
   * Inserts `items` before position `index`, and returns the delta. A string counts as its code
   * points. Throws INVALID (definite) for half a surrogate pair.
   */
  insert(index: number, items: Iterable<T>): Sequence<T> {
    const { id } = requireWriter(OBJECT, this.#replica);
    return this.#apply(this.#state.insertion(OBJECT, id, index, items));
  }

  /** Deletes `count` items from position `index` on, and returns the delta. */
  delete(index: number, count = 1): Sequence<T> {
    requireWriter(OBJECT, this.#replica);
    return this.#apply(this.#state.deletion(OBJECT, index, count));
  }

  merge(other: Sequence<T>): boolean {
    requireSameType(OBJECT, other, other instanceof Sequence);
    const conflict = this.#state.findConflict(other.#state);
    if (conflict !== undefined) throw reusedReplicaId(OBJECT, conflict.replica);
    return this.#state.merge(other.#state);
  }

  toBytes(): Uint8Array {
    return store(OBJECT, (body) => this.#state.write(body));
  }

  #apply(edit: SequenceState): Sequence<T> {
    this.#state.merge(edit);
    const delta = new Sequence<T>();
    delta.#state = edit;
    return delta;
  }
}
