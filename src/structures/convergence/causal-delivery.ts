/**
 * Causal delivery. Each message carries its sender's vector clock, and waits until everything that
 * the sender had applied is applied here too. Lost messages are the transport's concern.
 *
 * Invariants:
 * - I1 A message is delivered at most once, and after all messages that happened before it.
 * - I2 The waiting messages never exceed the capacity. A message that need not wait always passes,
 *   so a full buffer cannot block the messages that would empty it.
 * - I3 A waiting message is filed under one message that it lacks, so a delivery looks only at the
 *   messages that waited for it.
 *
 * Source: Birman, Schiper and Stephenson, "Lightweight Causal and Atomic Group Multicast" (1991).
 */
import { Totals } from "./counters.ts";
import { DotMap, type Dot } from "./dots.ts";

/** Its dot is the sender, and the number of this message among the sender's. */
export interface Message<Operation> extends Dot {
  /** How many messages of each replica the sender had applied before this one. */
  readonly seen: Totals;
  readonly operation: Operation;
}

interface Waiting<Operation> extends Message<Operation> {
  readonly bytes: number;
  /** The messages that it may still lack. */
  readonly needs: Dot[];
}

export class CausalDelivery<Operation> {
  /** How many messages of each replica were delivered. */
  readonly delivered: Totals = new Totals();
  readonly capacityBytes: number;
  readonly #waiting = new DotMap<Waiting<Operation>>();
  readonly #byNeed = new DotMap<Dot & { readonly messages: Waiting<Operation>[] }>();
  #bytes = 0;

  constructor(capacityBytes: number) {
    this.capacityBytes = capacityBytes;
  }

  get bufferedBytes(): number {
    return this.#bytes;
  }

  /** Returns the first undelivered message of each replica that a waiting message depends on. */
  missing(): Dot[] {
    const replicas = new Set(this.#byNeed.all().map(({ replica }) => replica));
    return [...replicas]
      .sort()
      .map((replica) => ({ replica, counter: this.delivered.get(replica) + 1 }))
      .filter((dot) => this.#waiting.get(dot) === undefined);
  }

  /** Takes a message of `bytes` bytes. Returns the messages that are now due, in causal order. */
  accept(message: Message<Operation>, bytes: number): Message<Operation>[] | "duplicate" | "full" {
    if (this.#isDelivered(message)) return "duplicate";
    const needs = [...message.seen]
      .map(([replica, counter]) => ({ replica, counter }))
      .filter((dot) => !this.#isDelivered(dot));
    if (needs.length === 0) return this.#deliver(message);
    if (this.#waiting.get(message) !== undefined) return "duplicate";
    if (this.#bytes + bytes > this.capacityBytes) return "full";
    const waiting = { ...message, bytes, needs };
    this.#waiting.add(waiting);
    this.#bytes += bytes;
    this.#file(waiting);
    return [];
  }

  #deliver(first: Message<Operation>): Message<Operation>[] {
    const due = [first];
    this.delivered.raise(first.replica, first.counter);
    for (const message of due) {
      for (const waiting of this.#byNeed.get(message)?.messages ?? []) {
        if (this.#file(waiting)) continue;
        this.#waiting.delete(waiting);
        this.#bytes -= waiting.bytes;
        if (this.delivered.raise(waiting.replica, waiting.counter)) due.push(waiting);
      }
      this.#byNeed.delete(message);
    }
    return due;
  }

  /** Files `waiting` under a message that it lacks. Returns false if it lacks none. */
  #file(waiting: Waiting<Operation>): boolean {
    for (let need = waiting.needs.pop(); need !== undefined; need = waiting.needs.pop()) {
      if (this.#isDelivered(need)) continue;
      const others = this.#byNeed.get(need);
      if (others === undefined) this.#byNeed.add({ ...need, messages: [waiting] });
      else others.messages.push(waiting);
      return true;
    }
    return false;
  }

  #isDelivered({ replica, counter }: Dot): boolean {
    return counter <= this.delivered.get(replica);
  }
}
