/**
 * Registers hold one value. They differ in what remains of concurrent writes: the last one, or all.
 *
 * Invariant: a write replaces every write that its replica has seen, whatever the clocks say.
 *
 * Sources: Shapiro, Preguiça, Baquero and Zawirski, "A Comprehensive Study of Convergent and
 * Commutative Replicated Data Types" (2011), §3.2. Kulkarni, Demirbas, Madappa, Avva and Leone,
 * "Logical Physical Clocks" (2014).
 *
 * Each register is its own hybrid clock, and does not use `hybridClock`. That clock refuses a
 * timestamp from the future, and replicas that refuse different writes do not converge.
 */
import { textCodec } from "../../base/codec.ts";
import type { JsonOf } from "../../contract/json-data.ts";
import { restore, store } from "../stored.ts";
import { requireRoom, requireSameType, requireWriter, type Crdt, type Replica } from "./crdt.ts";
import { DotStore } from "./dot-store.ts";
import { readJson, toJson } from "./json.ts";
import { ShownAsValue } from "./shown.ts";

export interface Write {
  /** The hybrid timestamp. It is 0 before the first write. */
  readonly number: number;
  readonly json: string;
}

export const UNWRITTEN: Write = { number: 0, json: "" };
const TICKS_PER_MS = 1_000;

/** Returns a write that is later than `seen`, and not earlier than the writer's wall clock. */
export function writeAfter(
  object: string,
  writer: Replica | undefined,
  seen: Write,
  value: unknown,
): Write {
  const wall = Math.floor(requireWriter(object, writer).clock.wallMs()) * TICKS_PER_MS;
  const number = requireRoom(object, Math.max(wall, seen.number + 1));
  return { number, json: toJson(object, value) };
}

/** Returns the later write. The value breaks a tie, so that all replicas choose the same. */
export function later(a: Write, b: Write): Write {
  return b.number > a.number || (b.number === a.number && b.json > a.json) ? b : a;
}

export function valueOf<T>({ number, json }: Write): T | undefined {
  return number === 0 ? undefined : (JSON.parse(json) as T);
}

/** A last-writer-wins register. Of concurrent writes, only the one with the latest time remains. */
export class LwwRegister<T = unknown> extends ShownAsValue implements Crdt<JsonOf<T> | undefined> {
  readonly #replica: Replica | undefined;
  #write = UNWRITTEN;

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes<T = unknown>(bytes: Uint8Array, replica?: Replica): LwwRegister<T> {
    const register = new LwwRegister<T>(replica);
    register.#write = restore("lwwRegister", bytes, (body) => {
      const number = body.uint();
      return number === 0 ? UNWRITTEN : { number, json: readJson(body) };
    });
    return register;
  }

  /** It is undefined before the first write. */
  get value(): JsonOf<T> | undefined {
    return valueOf(this.#write);
  }

  /** Writes JSON data, and returns the delta. */
  set(value: T): LwwRegister<T> {
    const delta = new LwwRegister<T>();
    delta.#write = this.#write = writeAfter("lwwRegister", this.#replica, this.#write, value);
    return delta;
  }

  merge(other: LwwRegister<T>): boolean {
    requireSameType("lwwRegister", other, other instanceof LwwRegister);
    const before = this.#write;
    this.#write = later(before, other.#write);
    return this.#write !== before;
  }

  toBytes(): Uint8Array {
    return store("lwwRegister", (body) => {
      body.uint(this.#write.number);
      if (this.#write.number > 0) textCodec.encode(body, this.#write.json);
    });
  }
}

/** A multi-value register. It keeps all concurrent writes, until a later write replaces them. */
export class MvRegister<T = unknown> extends ShownAsValue implements Crdt<JsonOf<T>[]> {
  readonly #replica: Replica | undefined;
  #store = new DotStore("mvRegister");

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes<T = unknown>(bytes: Uint8Array, replica?: Replica): MvRegister<T> {
    const register = new MvRegister<T>(replica);
    restore("mvRegister", bytes, (body) => register.#store.read(body));
    return register;
  }

  /** The distinct values of the concurrent writes, sorted by their JSON text. */
  get value(): JsonOf<T>[] {
    return this.#store.values("");
  }

  /** Replaces all values that this replica has with JSON data, and returns the delta. */
  set(value: T): MvRegister<T> {
    const added = { key: "", json: toJson("mvRegister", value), number: 0 };
    const delta = new MvRegister<T>();
    delta.#store = this.#store.replace(this.#replica, this.#store.entries(""), added);
    return delta;
  }

  merge(other: MvRegister<T>): boolean {
    requireSameType("mvRegister", other, other instanceof MvRegister);
    return this.#store.merge(other.#store);
  }

  toBytes(): Uint8Array {
    return store("mvRegister", (body) => this.#store.write(body));
  }
}
