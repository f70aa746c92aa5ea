/**
 * Request deduplication for the remote backend. A caller is an identity that the client opens on
 * the server. Each write carries a stamp, which is a caller and a sequence number.
 *
 * Invariants:
 * - I1 No stamp is issued twice.
 * - I2 If the server does not know a caller or refuses to open it, that caller issues no more
 *   stamps. Requests that may have been executed keep their old stamps.
 */
import type { Failure } from "../../base/errors.ts";
import { CALLER_WINDOW_MAX, type CallerStamp } from "../../contract/requests.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";

/**
 * A deduplication identity. Issues sequence numbers and tracks the lowest one that still awaits a
 * reply.
 */
export class Caller {
  readonly id: bigint;
  /** True once the `callerOpen` request has been queued. */
  opened = false;
  /**
   * Set if the server refused to register this deduplication identity. In that case, none of its
   * requests were executed.
   */
  refused: Failure | undefined;
  #oldest = 1;
  /** Sequence numbers above `#oldest` that already have a reply. */
  readonly #ahead = new Set<number>();
  #next = 1;

  constructor(id: bigint) {
    this.id = id;
  }
  stamp(): Stamp {
    return { caller: this, sequence: this.#next++ };
  }
  acknowledge(sequence: number): void {
    if (sequence !== this.#oldest) {
      if (sequence > this.#oldest) this.#ahead.add(sequence);
      return;
    }
    do this.#oldest++;
    while (this.#ahead.delete(this.#oldest));
  }
  /** True if the server would refuse the next stamp. */
  get isFull(): boolean {
    return this.#next - this.#oldest >= CALLER_WINDOW_MAX;
  }
  get oldestUnanswered(): number {
    return this.#oldest;
  }
}

export interface Stamp {
  readonly caller: Caller;
  readonly sequence: number;
}

/**
 * Returns the wire form of a request's deduplication stamp. Recomputes `firstUnacked` on each send.
 * That field tells the server which cached replies it can drop.
 */
export function toWireStamp({ caller, sequence }: Stamp): CallerStamp {
  return { id: caller.id, sequence, firstUnacked: Math.min(caller.oldestUnanswered, sequence) };
}

export class CallerWindow {
  readonly #entropy: Entropy;
  #current: Caller;

  constructor(entropy: Entropy) {
    this.#entropy = entropy;
    this.#current = new Caller(id63(entropy));
  }

  /** The deduplication identity for new requests. */
  get current(): Caller {
    return this.#current;
  }

  /**
   * Replaces the deduplication identity `caller` with a new one, unless it was already replaced.
   */
  retire(caller: Caller): void {
    if (this.#current === caller) this.#current = new Caller(id63(this.#entropy));
  }
}
