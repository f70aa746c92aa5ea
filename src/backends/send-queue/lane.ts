/**
 * The calls of one kind in the send queue, such as the adds to all queues of a namespace. They are
 * sent in their order. Each kind has its own lane, so that a flood of one does not hold up the others.
 */
import { Deque } from "../../base/deque.ts";
import { changesState, type Request } from "../../contract/requests.ts";
import type { Priority } from "../../contract/keyspace.ts";
import type { Call } from "./call.ts";

/** A lane sends at most this many calls in one turn. So that is also the most steps in a request. */
export const TURN_CALLS_MAX = 128;

/** Each hold has its own timer. Beyond this many requests in flight, renewals gather and share one. */
const RENEWAL_REQUESTS_MAX = 16;

/** Returns the name of the lane of a call. Calls whose order can matter get the same name. */
export function laneName(request: Request, priority: Priority, isStep: boolean): string {
  if (request.kind !== "run")
    return `${priority} ${changesState(request) ? "write" : request.kind}`;
  const { procedure, prefix = "" } = request;
  const kind = isStep ? procedure : procedure.slice(0, procedure.lastIndexOf("/") + 1);
  return `${priority} ${kind} ${prefix}`;
}

export class Lane {
  readonly name: string;
  readonly priority: Priority;
  /** True if its calls share requests. */
  readonly merges: boolean;
  /** The most calls in flight. */
  callsMax: number;
  callsInFlight = 0;
  requestsInFlight = 0;
  /** When the engine last answered one of its calls, by the monotonic clock. */
  repliedAt: number = -Infinity;
  /** A call that has ended stays here until it reaches the front. */
  readonly #waiting = new Deque<Call>();

  constructor(name: string, priority: Priority, merges: boolean, callsMax: number) {
    this.name = name;
    this.priority = priority;
    this.merges = merges;
    this.callsMax = callsMax;
  }

  get size(): number {
    return this.#waiting.size;
  }

  get oldest(): Call | undefined {
    while (this.#waiting.first?.hasEnded === true) this.#waiting.shift();
    return this.#waiting.first;
  }

  /**
   * How many calls the lane may send now. A merged request can come back with steps that have not
   * run. Later steps must not pass those, so such a lane has one request in flight. Renewals have no order.
   */
  get room(): number {
    if (this.priority === "renew")
      return this.requestsInFlight < RENEWAL_REQUESTS_MAX ? this.callsMax : 0;
    if (this.merges && this.callsInFlight > 0) return 0;
    return Math.min(TURN_CALLS_MAX, this.callsMax - this.callsInFlight);
  }

  add(call: Call): void {
    this.#waiting.push(call);
  }

  /** Removes the oldest calls, until they have `bytesMax` or more, or there are `count`. */
  take(count: number, bytesMax: number): Call[] {
    const calls: Call[] = [];
    let bytes = 0;
    while (calls.length < count && bytes < bytesMax) {
      const call = this.#waiting.shift();
      if (call === undefined) break;
      if (call.hasEnded) continue;
      calls.push(call);
      bytes += call.bytes;
    }
    return calls;
  }

  /** Returns calls to the front. Their request must have had no effect for them. */
  putBack(calls: readonly Call[]): void {
    for (const call of calls) call.flight = undefined;
    this.#waiting.unshift(calls);
  }
}
