/**
 * Limits the number of calls in flight, and serves the waiting calls in turn. Use it for urgent calls
 * that a user can repeat without limit. A flood of them then delays little but itself.
 *
 * Invariants:
 * - I1 A call is sent at once if there is room. Calls with the same path are sent in their order.
 * - I2 At each level of their paths, the waiting calls take turns.
 * - I3 A call that fails while it waits has not been sent, so its error is definite.
 *
 * Source: Nagle, On Packet Switches with Infinite Storage (RFC 970).
 */
import { QuorateError } from "../../base/errors.ts";
import { type CallOptions, type Keyspace, TIMEOUT_MS } from "../../contract/keyspace.ts";
import { shedFailure } from "../../contract/shedding.ts";
import { withinLimits } from "./call-order.ts";
import type { PrimitiveObject } from "./object.ts";

/** A call that has waited needs this multiple of the time that the last call took. */
const MARGIN = 1.25;

export interface Place {
  /** The calls of one connection with this name share `inFlightMax`. */
  readonly queue: string;
  readonly inFlightMax: number;
  /** The groups of the call, from the widest to the narrowest. All paths of a queue have one length. */
  readonly path: readonly string[];
}

/** Waiting calls, or groups of them in the order of their turns. */
class Group {
  readonly #calls = new Set<() => void>();
  readonly #groups = new Map<string, Group>();

  get #isEmpty(): boolean {
    return this.#calls.size + this.#groups.size === 0;
  }

  add([name, ...rest]: readonly string[], start: () => void): void {
    if (name === undefined) return void this.#calls.add(start);
    const group = this.#groups.get(name) ?? new Group();
    this.#groups.set(name, group);
    group.add(rest, start);
  }

  /** Returns false if the call no longer waits. */
  delete([name, ...rest]: readonly string[], start: () => void): boolean {
    if (name === undefined) return this.#calls.delete(start);
    const group = this.#groups.get(name);
    if (group?.delete(rest, start) !== true) return false;
    if (group.#isEmpty) this.#groups.delete(name);
    return true;
  }

  takeNext(): (() => void) | undefined {
    for (const [name, group] of this.#groups) {
      const start = group.takeNext();
      this.#groups.delete(name);
      if (!group.#isEmpty) this.#groups.set(name, group);
      return start;
    }
    const [start] = this.#calls;
    if (start !== undefined) this.#calls.delete(start);
    return start;
  }
}

interface Queue {
  readonly waiting: Group;
  inFlight: number;
  /** How long the last successful call was in flight. */
  lastMs: number;
}

/** The busy queues of each connection, by name. */
const QUEUES = new WeakMap<Keyspace, Map<string, Queue>>();

/** Calls `send` with the remaining limits. The wait can end with ABORTED or TIMEOUT. */
export async function inTurn<R>(
  on: Pick<PrimitiveObject, "layer" | "object">,
  { queue: name, inFlightMax, path }: Place,
  { signal, timeoutMs = TIMEOUT_MS }: CallOptions = {},
  send: (left: CallOptions) => Promise<R>,
): Promise<R> {
  const { keyspace, clock } = on.layer;
  let left: CallOptions = { signal, timeoutMs };
  if (keyspace.spansRequests === true) return await send(left);
  const queues = QUEUES.get(keyspace) ?? new Map<string, Queue>();
  const queue = queues.get(name) ?? { waiting: new Group(), inFlight: 0, lastMs: 0 };
  QUEUES.set(keyspace, queues.set(name, queue));
  let start: (() => void) | undefined;
  try {
    if (queue.inFlight < inFlightMax) queue.inFlight++;
    else {
      const turn = new Promise<void>((resolve) => queue.waiting.add(path, (start = resolve)));
      left = await withinLimits(on, [turn], left, "behind other calls of this client");
      // Under lasting overload, every call would otherwise time out in flight.
      if ((left.timeoutMs ?? 0) < Math.min(MARGIN * queue.lastMs, timeoutMs / 2))
        throw new QuorateError(shedFailure(on.object));
    }
    const sentAt = clock.monotonicMs();
    const result = await send(left);
    queue.lastMs = clock.monotonicMs() - sentAt;
    return result;
  } finally {
    if (start === undefined || !queue.waiting.delete(path, start)) {
      const next = queue.waiting.takeNext();
      if (next !== undefined) next();
      else if (--queue.inFlight === 0) queues.delete(name);
    }
  }
}
