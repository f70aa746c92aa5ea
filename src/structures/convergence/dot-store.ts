/**
 * The state of the set, the multi-value register and the map: the entries that are present, and
 * the context, which has the dot of every entry that this replica has heard of. A dot that is in
 * the context and has no entry was removed, so no tombstone is needed.
 *
 * Invariants:
 * - I1 The context has the dot of every entry.
 * - I2 A merge keeps an entry unless the other side has seen its dot and no longer has it.
 * - I3 The index has exactly the entries, and no empty collection.
 *
 * Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), causal δ-CRDTs.
 */
import { must } from "../../base/assert.ts";
import {
  intCodec,
  Malformed,
  textCodec,
  type ByteReader,
  type ByteWriter,
} from "../../base/codec.ts";
import { DELTA_LENGTH, requireRoom, requireWriter, reusedReplicaId, type Replica } from "./crdt.ts";
import { DotMap, DotSet, type Dot } from "./dots.ts";
import { readJson } from "./json.ts";
import { BlockSums, writeSummary, type Summary } from "./summary.ts";

/** Only a map uses `key` and `number`. Elsewhere they are "" and 0. */
export interface Content {
  readonly key: string;
  readonly json: string;
  /** The total of a counter, or the timestamp of a last-writer-wins register. */
  readonly number: number;
}

export interface Entry extends Dot, Content {}

export class DotStore {
  readonly #object: "mvRegister" | "orSet" | "orMap";
  readonly #context = new DotSet();
  readonly #entries = new DotMap<Entry>();
  /** The entries by key, then by JSON text. */
  readonly #index = new Map<string, Map<string, Set<Entry>>>();
  /** Made at the first comparison, and updated with each change from then on. */
  #sums: BlockSums | undefined;

  constructor(object: "mvRegister" | "orSet" | "orMap") {
    this.#object = object;
  }

  get entryCount(): number {
    return this.#entries.size;
  }

  get keys(): ReadonlyMap<string, unknown> {
    return this.#index;
  }

  /** Returns the distinct values under `key`, sorted by their JSON text. */
  values<T>(key: string): T[] {
    const texts = [...(this.#index.get(key)?.keys() ?? [])];
    return texts.sort().map((json) => JSON.parse(json) as T);
  }

  countValues(key: string): number {
    return this.#index.get(key)?.size ?? 0;
  }

  /** Returns the entries under `key`. With `json`, returns only those that have this value. */
  entries(key: string, json?: string): Entry[] {
    const byJson = this.#index.get(key);
    if (json !== undefined) return [...(byJson?.get(json) ?? [])];
    return [...(byJson?.values() ?? [])].flatMap((entries) => [...entries]);
  }

  /** Removes `removed`, adds `added` under a new dot, and returns the delta. */
  replace(writer: Replica | undefined, removed: readonly Entry[], added?: Content): DotStore {
    const replica = requireWriter(this.#object, writer).id;
    const delta = new DotStore(this.#object);
    if (added !== undefined) {
      const counter = requireRoom(this.#object, this.#context.last(replica) + 1);
      delta.#add({ replica, counter, ...added });
    }
    delta.#context.include(DotSet.of([...removed, ...delta.#entries.all()]));
    this.merge(delta);
    return delta;
  }

  merge(other: DotStore): boolean {
    const removed: Entry[] = [];
    for (const ours of this.#entries.within(other.#context)) {
      const theirs = other.#entries.get(ours);
      if (theirs === undefined) removed.push(ours);
      else if (!hasSameContent(ours, theirs)) throw reusedReplicaId(this.#object, ours.replica);
    }
    for (const entry of removed) this.#remove(entry);
    for (const entry of other.#entries.all()) if (!this.#context.has(entry)) this.#add(entry);
    return this.#context.include(other.#context) || removed.length > 0;
  }

  /** Returns the bytes of a `Summary`. Equal states give equal bytes. */
  summarise(): Uint8Array {
    return writeSummary({ context: this.#context, sums: this.#blockSums() });
  }

  /**
   * Returns what the replica with the summary `theirs` lacks at this instant. Merge the deltas in
   * order. The last one has the removals, so no entry goes before its replacement has arrived.
   */
  *deltasFor(theirs: Summary): Generator<DotStore, void> {
    const inDoubt = theirs.sums.differingFrom(() => this.#blockSums());
    const told = this.#context.without(theirs.context.without(inDoubt));
    const present = this.#entries.within(told);
    const removed = told.without(DotSet.of(present));
    let delta = new DotStore(this.#object);
    let length = 0;
    for (const entry of present) {
      if (theirs.context.has(entry)) continue;
      if (length > DELTA_LENGTH) {
        yield delta;
        [delta, length] = [new DotStore(this.#object), 0];
      }
      delta.#add(entry);
      delta.#context.addRange(entry.replica, entry.counter, entry.counter);
      length += entry.key.length + entry.json.length + 8;
    }
    if (delta.#context.include(removed) || length > 0) yield delta;
  }

  write(body: ByteWriter): void {
    this.#context.write(body);
    this.#entries.write(body, ({ key, json, number }) => {
      textCodec.encode(body, json);
      if (this.#object !== "orMap") return;
      textCodec.encode(body, key);
      intCodec.encode(body, number);
    });
  }

  /** Fills this store, which must be empty. */
  read(body: ByteReader): void {
    const isMap = this.#object === "orMap";
    this.#context.include(DotSet.read(body));
    for (const dot of DotSet.read(body)) {
      if (!this.#context.has(dot)) throw new Malformed("an entry is outside the context");
      const json = readJson(body);
      const key = isMap ? textCodec.decode(body) : "";
      const number = isMap ? intCodec.decode(body) : 0;
      this.#add({ replica: dot.replica, counter: dot.counter, key, json, number });
    }
  }

  #blockSums(): BlockSums {
    return (this.#sums ??= BlockSums.of(this.#entries.all()));
  }

  #add(entry: Entry): void {
    this.#sums?.change(entry, 1);
    this.#entries.add(entry);
    const byJson = this.#index.get(entry.key) ?? new Map<string, Set<Entry>>();
    const entries = byJson.get(entry.json) ?? new Set();
    this.#index.set(entry.key, byJson.set(entry.json, entries.add(entry)));
  }

  #remove(entry: Entry): void {
    this.#sums?.change(entry, -1);
    this.#entries.delete(entry);
    const byJson = must(this.#index.get(entry.key), "I3");
    const entries = must(byJson.get(entry.json), "I3");
    entries.delete(entry);
    if (entries.size === 0) byJson.delete(entry.json);
    if (byJson.size === 0) this.#index.delete(entry.key);
  }
}

function hasSameContent(a: Content, b: Content): boolean {
  return a.key === b.key && a.json === b.json && a.number === b.number;
}
