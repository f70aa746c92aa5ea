/**
 * The state of a sequence: the elements, and the dots of the deleted elements. Both sets only grow,
 * and a merge is the union of each. `fugue.ts` derives the order. An edit is a small state too.
 *
 * Invariants:
 * - I1 An element has no item if and only if its dot is among the deleted.
 * - I2 A deleted element stays in the tree, because a concurrent insertion may be its child.
 * - I3 An element or a deletion that arrives early is kept, and takes effect when it can.
 * - I4 `#present` has exactly the dots of the runs.
 */
import { must } from "../../base/assert.ts";
import { ByteReader, ByteWriter, Malformed } from "../../base/codec.ts";
import { invalid, requireInteger } from "../arguments.ts";
import { DELTA_LENGTH, requireRoom } from "./crdt.ts";
import { DotSet, type Dot } from "./dots.ts";
import { fromItem, readElement, toItem, writeElement, type Element } from "./elements.ts";
import { FugueTree } from "./fugue.ts";
import { runsOf, SpanMap, type Run } from "./runs.ts";

/** What a run counts for in `DELTA_LENGTH`, apart from its items and replica ids. */
const RUN_LENGTH = 16;
/** No delta of `deltasFor` has more runs. A run takes two bytes to send, and hundreds to keep. */
export const DELTA_RUNS_MAX: number = DELTA_LENGTH / RUN_LENGTH + 1;

export class SequenceState {
  readonly #runs = new SpanMap<Run>();
  #present = new DotSet();
  #deleted = new DotSet();
  /** Built at the first use. An edit is usually merged without being read. */
  #builtTree: FugueTree | undefined;

  get length(): number {
    return this.#tree.length;
  }

  /** The number of elements, deleted or not. */
  get entryCount(): number {
    return this.#present.count();
  }

  values<T>(): T[] {
    return this.#tree.items().map((item) => fromItem(item) as T);
  }

  /** Returns the edit that inserts `values` at `index`. It does not apply the edit. */
  insertion(
    object: string,
    replica: string,
    index: number,
    values: Iterable<unknown>,
  ): SequenceState {
    requireInteger(object, "index", index, 0, this.length);
    if (typeof values?.[Symbol.iterator] !== "function")
      throw invalid(object, "items", values, "a string or an array");
    const items = Array.from(values, (value) => toItem(object, value));
    let counter = Math.max(this.#present.last(replica), this.#deleted.last(replica));
    requireRoom(object, counter + items.length);
    let { parent, side } = this.#tree.placeFor(index);
    function* elements(): Generator<Element, void> {
      for (const item of items) {
        yield { replica, counter: ++counter, parent, side, item };
        [parent, side] = [{ replica, counter }, "right"];
      }
    }
    const edit = new SequenceState();
    for (const run of runsOf(elements())) edit.#append(run);
    return edit;
  }

  /** Returns the edit that deletes `count` items from `index` on. It does not apply the edit. */
  deletion(object: string, index: number, count: number): SequenceState {
    requireInteger(object, "index", index, 0, this.length);
    requireInteger(object, "count", count, 0, this.length - index);
    const edit = new SequenceState();
    edit.#deleted = DotSet.of(Array.from({ length: count }, (_, at) => this.#tree.at(index + at)));
    return edit;
  }

  /** Returns a dot that `other` has with another content, if there is one. */
  findConflict(other: SequenceState): Dot | undefined {
    for (const theirs of other.#slices(other.#present.within(this.#present)))
      for (const ours of this.#slicesOf(theirs.replica, theirs.counter, theirs.length))
        if (!isSame(ours, theirs.slice(ours.counter, ours.length))) return ours;
    return undefined;
  }

  merge(other: SequenceState): boolean {
    const added = other.#present.without(this.#present);
    for (const run of other.#slices(added)) this.#add(run);
    const hasGrown = this.#present.include(added);
    this.#hide(added.within(this.#deleted));
    const deleted = other.#deleted.without(this.#deleted);
    this.#hide(deleted.within(this.#present));
    return this.#deleted.include(deleted) || hasGrown;
  }

  /** Returns which elements and deletions this state has. Equal states give equal bytes. */
  summarise(): Uint8Array {
    const body = new ByteWriter();
    this.#deleted.write(body);
    this.#present.write(body);
    return body.take();
  }

  /** Returns what the replica with this summary lacks at this instant. Throws `Malformed`. */
  deltasFor(summary: Uint8Array): Generator<SequenceState, void> {
    const body = new ByteReader(summary);
    const [deleted, present] = [DotSet.read(body), DotSet.read(body)];
    if (!body.done) throw new Malformed("bytes are left over");
    return this.#deltasOf(this.#present.without(present), this.#deleted.without(deleted));
  }

  write(body: ByteWriter): void {
    this.#deleted.write(body);
    this.#present.write(body);
    for (const run of this.#slices(this.#present))
      for (let at = 0; at < run.length; at++) writeElement(body, run.element(run.counter + at));
  }

  static read(body: ByteReader, runsMax: number = Infinity): SequenceState {
    const state = new SequenceState();
    state.#deleted = DotSet.read(body);
    function* elements(): Generator<Element, void> {
      for (const dot of DotSet.read(body)) {
        const element = readElement(body, dot);
        if (state.#deleted.has(dot) !== (element.item === undefined))
          throw new Malformed("an element contradicts the deletions");
        yield element;
      }
    }
    for (const run of runsOf(elements())) {
      if (--runsMax < 0) throw new Malformed("too many insertions for one message");
      state.#append(run);
    }
    return state;
  }

  get #tree(): FugueTree {
    if (this.#builtTree === undefined) {
      this.#builtTree = new FugueTree();
      for (const run of this.#runs) this.#builtTree.add(run);
    }
    return this.#builtTree;
  }

  *#deltasOf(elements: DotSet, deleted: DotSet): Generator<SequenceState, void> {
    let delta = new SequenceState();
    let length = 0;
    for (const run of this.#slices(elements))
      for (let at = 0; at < run.length;) {
        const from = at;
        length += RUN_LENGTH + run.replica.length + (run.parent?.replica.length ?? 0);
        do {
          const item = run.items[at];
          length += typeof item === "string" ? item.length + 4 : 1;
          if (item === undefined)
            delta.#deleted.addRange(run.replica, run.counter + at, run.counter + at);
        } while (++at < run.length && length < DELTA_LENGTH);
        delta.#append(run.slice(run.counter + from, at - from));
        if (length < DELTA_LENGTH) continue;
        yield delta;
        [delta, length] = [new SequenceState(), 0];
      }
    if (delta.#deleted.include(deleted) || length > 0) yield delta;
  }

  /** Yields copies of the elements with these dots, which must be present. */
  *#slices(dots: DotSet): Generator<Run, void> {
    for (const { replica, counter, length } of dots.spans())
      yield* this.#slicesOf(replica, counter, length);
  }

  *#slicesOf(replica: string, counter: number, length: number): Generator<Run, void> {
    for (const end = counter + length; counter < end;) {
      const slice = must(this.#runs.get({ replica, counter }), "I4").slice(counter, end - counter);
      counter += slice.length;
      yield slice;
    }
  }

  /** Adds a run whose dots are above those that its replica has here. */
  #append(run: Run): void {
    this.#add(run);
    this.#present.addRange(run.replica, run.counter, run.counter + run.length - 1);
  }

  #add(run: Run): void {
    const previous = this.#runs.get({ replica: run.replica, counter: run.counter - 1 });
    const isContinued = previous?.isContinuedBy(run) === true;
    if (isContinued) previous.items.push(...run.items);
    else this.#runs.add(run);
    this.#builtTree?.add(isContinued ? previous : run, run.counter);
  }

  #hide(dots: DotSet): void {
    for (const dot of dots) {
      const { items, counter } = must(this.#runs.get(dot), "I4");
      if (items[dot.counter - counter] === undefined) continue;
      items[dot.counter - counter] = undefined;
      this.#builtTree?.hide(dot);
    }
  }
}

/** Compares two runs with the same dots. A deleted item equals any item. */
function isSame(a: Run, b: Run): boolean {
  return (
    a.side === b.side &&
    a.parent?.replica === b.parent?.replica &&
    a.parent?.counter === b.parent?.counter &&
    a.items.every((item, at) => item === undefined || (b.items[at] ?? item) === item)
  );
}
