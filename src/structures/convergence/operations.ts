/**
 * The operation-based counter, set and sequence. Causal delivery applies each operation once and in
 * order. So the counter is a single number, and a deletion from the set names only its element.
 *
 * Invariant: concurrent operations commute.
 *
 * Source: Baquero, Almeida and Shoker, "Pure Operation-Based Replicated Data Types" (2017).
 */
import {
  booleanCodec,
  intCodec,
  Malformed,
  struct,
  textCodec,
  type ByteReader,
  type ByteWriter,
  type Codec,
} from "../../base/codec.ts";
import type { JsonOf } from "../../contract/json-data.ts";
import { requireInteger } from "../arguments.ts";
import type { Message } from "./causal-delivery.ts";
import { Totals } from "./counters.ts";
import { sortedEntries } from "./crdt.ts";
import { readJson, toJson } from "./json.ts";
import { OperationBased } from "./operation-based.ts";
import { SequenceState } from "./sequence-state.ts";

/** A counter that goes up and down. Its mutators return a message for the other replicas. */
export class OpCounter extends OperationBased<number> {
  #sum = 0n;

  constructor(replica: string, bufferBytes: number) {
    super("opCounter", intCodec, replica, bufferBytes);
  }

  static fromBytes(bytes: Uint8Array, replica: string, bufferBytes: number): OpCounter {
    return new OpCounter(replica, bufferBytes).load(bytes);
  }

  get value(): number {
    return Number(this.#sum);
  }

  increment(amount = 1): Uint8Array {
    return this.send(requireInteger("opCounter", "amount", amount, 0));
  }

  decrement(amount = 1): Uint8Array {
    return this.send(-requireInteger("opCounter", "amount", amount, 0));
  }

  protected apply({ operation }: Message<number>): void {
    this.#sum += BigInt(operation);
  }

  protected writeState(body: ByteWriter): void {
    textCodec.encode(body, String(this.#sum));
  }

  protected readState(body: ByteReader): void {
    const digits = textCodec.decode(body);
    if (!/^-?\d{1,40}$/.test(digits)) throw new Malformed("the sum is not a whole number");
    this.#sum = BigInt(digits);
  }
}

interface SetOperation {
  readonly isAdd: boolean;
  readonly json: string;
}

const setCodec = struct<SetOperation>({
  isAdd: booleanCodec,
  json: { encode: (body, json) => textCodec.encode(body, json), decode: readJson },
});

/**
 * A set of JSON data, in which an `add` wins over a concurrent `delete`. Its mutators return a
 * message for the other replicas.
 */
export class OpSet<T = unknown> extends OperationBased<SetOperation> {
  /** For each element, the messages that added it and that no later message has replaced. */
  readonly #adds = new Map<string, Totals>();

  constructor(replica: string, bufferBytes: number) {
    super("opSet", setCodec, replica, bufferBytes);
  }

  static fromBytes<T = unknown>(bytes: Uint8Array, replica: string, bufferBytes: number): OpSet<T> {
    return new OpSet<T>(replica, bufferBytes).load(bytes);
  }

  /** The elements, sorted by their JSON text. */
  get value(): JsonOf<T>[] {
    return [...this.#adds.keys()].sort().map((json) => JSON.parse(json) as JsonOf<T>);
  }

  get size(): number {
    return this.#adds.size;
  }

  has(element: T): boolean {
    return this.#adds.has(toJson("opSet", element));
  }

  add(element: T): Uint8Array {
    return this.send({ isAdd: true, json: toJson("opSet", element) });
  }

  delete(element: T): Uint8Array {
    return this.send({ isAdd: false, json: toJson("opSet", element) });
  }

  protected apply({ replica, counter, seen, operation }: Message<SetOperation>): void {
    const adds = new Totals();
    for (const [adder, number] of this.#adds.get(operation.json) ?? [])
      if (number > seen.get(adder)) adds.raise(adder, number);
    if (operation.isAdd) adds.raise(replica, counter);
    if (adds.sum > 0n) this.#adds.set(operation.json, adds);
    else this.#adds.delete(operation.json);
  }

  protected writeState(body: ByteWriter): void {
    body.uint(this.#adds.size);
    for (const [json, adds] of sortedEntries(this.#adds)) {
      textCodec.encode(body, json);
      adds.write(body);
    }
  }

  protected readState(body: ByteReader): void {
    for (let count = body.uint(); count > 0; count--) {
      const [json, adds] = [readJson(body), new Totals().read(body)];
      if (adds.sum === 0n) throw new Malformed("an element was never added");
      this.#adds.set(json, adds);
    }
  }
}

const editCodec: Codec<SequenceState> = {
  encode: (body, edit) => edit.write(body),
  decode: (body) => SequenceState.read(body),
};

/**
 * A list of JSON data, or a text whose items are code points. Its mutators return a message for the
 * other replicas. It orders concurrent insertions as `Sequence` does.
 */
export class OpSequence<T = string> extends OperationBased<SequenceState> {
  readonly #replica: string;
  #state = new SequenceState();

  constructor(replica: string, bufferBytes: number) {
    super("opSequence", editCodec, replica, bufferBytes);
    this.#replica = replica;
  }

  static fromBytes<T = string>(
    bytes: Uint8Array,
    replica: string,
    bufferBytes: number,
  ): OpSequence<T> {
    return new OpSequence<T>(replica, bufferBytes).load(bytes);
  }

  get value(): JsonOf<T>[] {
    return this.#state.values();
  }

  /** The items, joined into one string. */
  get text(): string {
    return this.#state.values<string>().join("");
  }

  get length(): number {
    return this.#state.length;
  }

  insert(index: number, items: Iterable<T>): Uint8Array {
    return this.send(this.#state.insertion("opSequence", this.#replica, index, items));
  }

  delete(index: number, count = 1): Uint8Array {
    return this.send(this.#state.deletion("opSequence", index, count));
  }

  protected apply({ operation }: Message<SequenceState>): void {
    this.#state.merge(operation);
  }

  protected writeState(body: ByteWriter): void {
    this.#state.write(body);
  }

  protected readState(body: ByteReader): void {
    this.#state = SequenceState.read(body);
  }
}
