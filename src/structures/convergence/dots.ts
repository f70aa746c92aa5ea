/**
 * A dot names one change: the replica that made it, and that replica's count of changes.
 *
 * A version vector cannot say "1 to 7 and 9", which is what a replica knows after it has missed a
 * delta. A `DotSet` therefore keeps ranges. Without gaps, it is as small as a version vector.
 *
 * Invariants:
 * - I1 The ranges of a replica ascend, and neither overlap nor touch.
 * - I2 A few bytes can describe 2^53 dots, so no loop runs over a `DotSet` without another bound.
 */
import { must } from "../../base/assert.ts";
import { textCodec, type ByteReader, type ByteWriter } from "../../base/codec.ts";
import { readInteger } from "../stored.ts";
import { readReplicaId, sortedEntries } from "./crdt.ts";

export interface Dot {
  readonly replica: string;
  /** Starts at 1. */
  readonly counter: number;
}

/** `length` dots of one replica, from `counter` on. */
export interface Span extends Dot {
  readonly length: number;
}

type Range = readonly [first: number, last: number];

/** Above this number of new ranges, sorting all ranges is faster than inserting each. */
const INSERTIONS_MAX = 64;

export class DotSet {
  readonly #ranges = new Map<string, Range[]>();

  has({ replica, counter }: Dot): boolean {
    return covers(this.#ranges.get(replica) ?? [], [counter, counter]);
  }

  /** Returns the highest counter of `replica`, or 0. */
  last(replica: string): number {
    return this.#ranges.get(replica)?.at(-1)?.[1] ?? 0;
  }

  count(): number {
    let count = 0;
    for (const ranges of this.#ranges.values())
      for (const [first, last] of ranges) count += last - first + 1;
    return count;
  }

  static of(dots: Iterable<Dot>): DotSet {
    const set = new DotSet();
    for (const { replica, counter } of [...dots].sort((a, b) => a.counter - b.counter))
      insert(set.#rangesOf(replica), [counter, counter]);
    return set;
  }

  /** Adds the dots of `other`. Returns whether any was new. */
  include(other: DotSet): boolean {
    let hasGrown = false;
    for (const [replica, theirs] of other.#ranges) {
      const ours = this.#rangesOf(replica);
      let added = theirs.filter((range) => !covers(ours, range));
      if (added.length > INSERTIONS_MAX)
        added = [...ours.splice(0), ...added].sort((a, b) => a[0] - b[0]);
      for (const range of added) insert(ours, range);
      hasGrown ||= added.length > 0;
    }
    return hasGrown;
  }

  /** Adds the dots of `replica` from `first` to `last`. */
  addRange(replica: string, first: number, last: number): void {
    insert(this.#rangesOf(replica), [first, last]);
  }

  /** Returns the dots that are not in `other`. */
  without(other: DotSet): DotSet {
    const rest = new DotSet();
    for (const [replica, ours] of this.#ranges) {
      const theirs = other.#ranges.get(replica) ?? [];
      for (let [first, last] of ours)
        for (let at = search(theirs, first); first <= last; at++) {
          const [from, to] = theirs[at] ?? [Infinity, Infinity];
          if (from > first) rest.#rangesOf(replica).push([first, Math.min(last, from - 1)]);
          first = to + 1;
        }
    }
    return rest;
  }

  /** Returns the dots that are also in `other`. Call it on the smaller of the two. */
  within(other: DotSet): DotSet {
    return this.without(this.without(other));
  }

  /** Yields the ranges, in the order of their dots. */
  *spans(): Generator<Span, void> {
    for (const [replica, ranges] of sortedEntries(this.#ranges))
      for (const [counter, last] of ranges) yield { replica, counter, length: last - counter + 1 };
  }

  /** Yields the dots sorted by replica, then by counter. */
  *[Symbol.iterator](): Generator<Dot> {
    for (const [replica, ranges] of sortedEntries(this.#ranges))
      for (const [first, last] of ranges)
        for (let counter = first; counter <= last; counter++) yield { replica, counter };
  }

  write(body: ByteWriter): void {
    body.uint(this.#ranges.size);
    for (const [replica, ranges] of sortedEntries(this.#ranges)) {
      textCodec.encode(body, replica);
      body.uint(ranges.length);
      let lowest = 1;
      for (const [first, last] of ranges) {
        body.uint(first - lowest);
        body.uint(last - first);
        lowest = last + 2;
      }
    }
  }

  static read(body: ByteReader): DotSet {
    const set = new DotSet();
    for (let replicas = body.uint(), replica = ""; replicas > 0; replicas--) {
      replica = readReplicaId(body, replica);
      for (let ranges = readInteger(body, 1), lowest = 1; ranges > 0; ranges--) {
        const first = lowest + readInteger(body, 0, Number.MAX_SAFE_INTEGER - lowest);
        const last = first + readInteger(body, 0, Number.MAX_SAFE_INTEGER - first);
        set.#rangesOf(replica).push([first, last]);
        lowest = last + 2;
      }
    }
    return set;
  }

  #rangesOf(replica: string): Range[] {
    let ranges = this.#ranges.get(replica);
    if (ranges === undefined) this.#ranges.set(replica, (ranges = []));
    return ranges;
  }
}

/** Returns the index of the first range that ends at or after `counter`. */
function search(ranges: readonly Range[], counter: number): number {
  let [low, high] = [0, ranges.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (must(ranges[middle], "it is below the length")[1] < counter) low = middle + 1;
    else high = middle;
  }
  return low;
}

function covers(ranges: readonly Range[], [first, last]: Range): boolean {
  return (ranges[search(ranges, last)]?.[0] ?? Infinity) <= first;
}

/** Adds a range, and joins it with the ranges that it overlaps or touches. */
function insert(ranges: Range[], [first, last]: Range): void {
  const from = search(ranges, first - 1);
  let to = from;
  for (let next = ranges[to]; next !== undefined && next[0] <= last + 1; next = ranges[++to]) {
    first = Math.min(first, next[0]);
    last = Math.max(last, next[1]);
  }
  ranges.splice(from, to - from, [first, last]);
}

/** Records that are found by their dots. */
export class DotMap<V extends Dot> {
  readonly #records = new Map<string, Map<number, V>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(dot: Dot): V | undefined {
    return this.#records.get(dot.replica)?.get(dot.counter);
  }

  /** Adds a record whose dot is not in the map. */
  add(record: V): void {
    let records = this.#records.get(record.replica);
    if (records === undefined) this.#records.set(record.replica, (records = new Map()));
    records.set(record.counter, record);
    this.#size++;
  }

  delete(dot: Dot): void {
    const records = this.#records.get(dot.replica);
    if (records?.delete(dot.counter) === true) this.#size--;
    if (records?.size === 0) this.#records.delete(dot.replica);
  }

  all(): V[] {
    const all: V[] = [];
    for (const records of this.#records.values())
      for (const each of records.values()) all.push(each);
    return all;
  }

  /** Returns the records whose dots are in `dots`. It visits the smaller of the two collections. */
  within(dots: DotSet): V[] {
    if (dots.count() >= this.#size) return this.all().filter((record) => dots.has(record));
    return [...dots].flatMap((dot) => this.get(dot) ?? []);
  }

  /** Writes the dots, then the records. `writeRecord` must write at least one byte (I2). */
  write(body: ByteWriter, writeRecord: (record: V) => void): void {
    const dots = DotSet.of(this.all());
    dots.write(body);
    for (const dot of dots) writeRecord(must(this.get(dot), "the dot is from this map"));
  }
}
