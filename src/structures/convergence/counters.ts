/**
 * Counters. Each replica keeps a total of its own that only grows, and a merge takes the higher
 * total of each replica. A PN-counter is one such counter for increments and one for decrements.
 *
 * Invariant: the sum is a bigint, so its rounding beyond 2^53 does not depend on the order of
 * merges.
 *
 * Source: Shapiro, Preguiça, Baquero and Zawirski, "A Comprehensive Study of Convergent and
 * Commutative Replicated Data Types" (2011), §3.1.
 */
import { textCodec, type ByteReader, type ByteWriter } from "../../base/codec.ts";
import { requireInteger } from "../arguments.ts";
import { readInteger, restore, store } from "../stored.ts";
import {
  readReplicaId,
  requireRoom,
  requireSameType,
  requireWriter,
  sortedEntries,
  type Crdt,
  type Replica,
} from "./crdt.ts";
import { ShownAsValue } from "./shown.ts";

/** A number for each replica, which only grows. */
export class Totals implements Iterable<[string, number]> {
  readonly #totals = new Map<string, number>();
  sum = 0n;

  get(replica: string): number {
    return this.#totals.get(replica) ?? 0;
  }

  /** Raises the total of `replica` to `total`. Returns whether it was lower. */
  raise(replica: string, total: number): boolean {
    const growth = total - this.get(replica);
    if (growth <= 0) return false;
    this.#totals.set(replica, total);
    this.sum += BigInt(growth);
    return true;
  }

  merge(other: Totals): boolean {
    let hasGrown = false;
    for (const [replica, total] of other) if (this.raise(replica, total)) hasGrown = true;
    return hasGrown;
  }

  [Symbol.iterator](): Iterator<[string, number]> {
    return this.#totals.entries();
  }

  write(body: ByteWriter): void {
    body.uint(this.#totals.size);
    for (const [replica, total] of sortedEntries(this.#totals)) {
      textCodec.encode(body, replica);
      body.uint(total);
    }
  }

  read(body: ByteReader): this {
    for (let count = body.uint(), replica = ""; count > 0; count--) {
      replica = readReplicaId(body, replica);
      this.raise(replica, readInteger(body, 1));
    }
    return this;
  }
}

/** Adds `amount` to the writer's total, and puts the new total into `delta` too. */
function add(
  object: string,
  writer: Replica | undefined,
  amount: number,
  [totals, delta]: readonly [Totals, Totals],
): void {
  const { id } = requireWriter(object, writer);
  const total = requireRoom(object, totals.get(id) + requireInteger(object, "amount", amount, 0));
  totals.raise(id, total);
  delta.raise(id, total);
}

/** A counter that only grows. Concurrent increments add up. */
export class GCounter extends ShownAsValue implements Crdt<number> {
  readonly #replica: Replica | undefined;
  readonly #totals = new Totals();

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes(bytes: Uint8Array, replica?: Replica): GCounter {
    const counter = new GCounter(replica);
    restore("gCounter", bytes, (body) => counter.#totals.read(body));
    return counter;
  }

  get value(): number {
    return Number(this.#totals.sum);
  }

  /** Adds a whole number of at least 0, and returns the delta. */
  increment(amount = 1): GCounter {
    const delta = new GCounter();
    add("gCounter", this.#replica, amount, [this.#totals, delta.#totals]);
    return delta;
  }

  merge(other: GCounter): boolean {
    requireSameType("gCounter", other, other instanceof GCounter);
    return this.#totals.merge(other.#totals);
  }

  toBytes(): Uint8Array {
    return store("gCounter", (body) => this.#totals.write(body));
  }
}

/** A counter that goes up and down. Concurrent changes add up, so it cannot enforce a minimum. */
export class PNCounter extends ShownAsValue implements Crdt<number> {
  readonly #replica: Replica | undefined;
  readonly #up = new Totals();
  readonly #down = new Totals();

  constructor(replica?: Replica) {
    super();
    this.#replica = replica;
  }

  static fromBytes(bytes: Uint8Array, replica?: Replica): PNCounter {
    const counter = new PNCounter(replica);
    restore("pnCounter", bytes, (body) => [counter.#up.read(body), counter.#down.read(body)]);
    return counter;
  }

  get value(): number {
    return Number(this.#up.sum - this.#down.sum);
  }

  /** Adds a whole number of at least 0, and returns the delta. */
  increment(amount = 1): PNCounter {
    const delta = new PNCounter();
    add("pnCounter", this.#replica, amount, [this.#up, delta.#up]);
    return delta;
  }

  /** Subtracts a whole number of at least 0, and returns the delta. */
  decrement(amount = 1): PNCounter {
    const delta = new PNCounter();
    add("pnCounter", this.#replica, amount, [this.#down, delta.#down]);
    return delta;
  }

  merge(other: PNCounter): boolean {
    requireSameType("pnCounter", other, other instanceof PNCounter);
    return [this.#up.merge(other.#up), this.#down.merge(other.#down)].includes(true);
  }

  toBytes(): Uint8Array {
    return store("pnCounter", (body) => {
      this.#up.write(body);
      this.#down.write(body);
    });
  }
}
