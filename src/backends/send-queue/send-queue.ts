/**
 * The place where the calls of a connection wait for its engine. It decides what the engine gets next, ends
 * each call at its timeout or abort, and sheds new work during an overload.
 *
 * Whatever the engine has is ahead of the next renewal, in a socket or at the backend. So the queue
 * keeps that small, and lets the backlog wait here, where a renewal can pass it. The window is fixed.
 * Only a lane's number of calls in flight adapts: to the size of replies, and to refusals.
 *
 * Invariants:
 * - I1 A `renew` call waits only for other renewals, to share a request with them.
 * - I2 The calls of one lane are sent in their order. Lanes take turns.
 * - I3 Nothing but a renewal is sent while `WINDOW_BYTES` are in flight.
 * - I4 A call ends exactly once. Its timeout or abort is definite, unless it is a write that was sent.
 * - I5 A call that has ended with a definite error is never sent later.
 *
 * Source: the two fixed limits are those of `Inflights` in etcd-io/raft.
 */
import { EMPTY } from "../../base/bytes.ts";
import { asFailure, fail, type Failure, QuorateError } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { closedError } from "../../contract/connection-errors.ts";
import { findInvalidCallOption } from "../../contract/call-options.ts";
import { decodeData, encodeArgs } from "../../contract/json-data.ts";
import {
  type Priority,
  type ProcedureResult,
  type RunOptions,
  type SendOptions,
  TIMEOUT_MS,
} from "../../contract/keyspace.ts";
import { isOverloaded, overloadedError } from "../../contract/overload.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { readsKeys } from "../../contract/requests.ts";
import {
  abortedError,
  type Call,
  type Flight,
  progressOf,
  type Send,
  timeoutError,
} from "./call.ts";
import { Lane, laneName, TURN_CALLS_MAX } from "./lane.ts";
import { mergeSteps, shouldSplit } from "./merge.ts";
import { replyBytes, sizeOf } from "./sizes.ts";

/** At 50 Mbit/s, this delays a renewal by 0.17 s. */
const WINDOW_BYTES = 1 << 20;
/** A full window has surely left the socket after this time. */
const WINDOW_DRAIN_MS = 1_000;
/** Small calls cost a backend more than their bytes show. So their number is limited too, for each kind. */
const CALLS_MAX = 256;
/** While both wait, new work gets one turn in this many. Otherwise busy workers could starve it. */
const NEW_WORK_EVERY = 4;
/** The size of a read is unknown until its reply, so only this many start before the first reply. */
const FIRST_READS_MAX = 16;

export interface SendQueueOptions {
  readonly clock: Clock;
  readonly label: string;
  /**
   * The most calls of one kind in flight. With `Infinity`, no call ever waits for another. An edge
   * runtime needs that, because it stops the timers and I/O of a request that has ended.
   */
  readonly callsMax?: number;
  /** True if the steps of a batch procedure should share requests. Those with `fold` always do. */
  readonly merges: boolean;
  /** Returns the reason why the backend is not replying, if known. */
  readonly connectionError?: () => QuorateError | undefined;
}

type Work = Pick<Call, "request" | "procedure" | "step" | "bytes" | "send">;

export class SendQueue {
  readonly #options: SendQueueOptions;
  /** The lanes that have calls waiting or in flight. */
  readonly #lanes = new Map<string, Lane>();
  /** The lanes that have a call to send and room for it, in the order of their turns. */
  readonly #ready = { renew: new Set<Lane>(), finish: new Set<Lane>(), new: new Set<Lane>() };
  readonly #callsMax: number;
  #bytesInFlight = 0;
  #turns = 0;
  #willSend = false;
  #isClosed = false;

  constructor(options: SendQueueOptions) {
    this.#options = options;
    this.#callsMax = options.callsMax ?? CALLS_MAX;
  }

  /** Implements `Keyspace.call`. */
  call<R extends contract.Request>(
    request: R,
    options: SendOptions | undefined,
    send: Send,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    const work = { request, procedure: undefined, step: undefined, bytes: sizeOf(request), send };
    return this.#enter(work, options) as Promise<contract.ResponseOf[R["kind"]]>;
  }

  /** Implements `Keyspace.run`. */
  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options: RunOptions | undefined,
    send: Send,
  ): Promise<ProcedureResult<R>> {
    const { name } = procedure;
    const fold = options?.fold;
    const isStep = procedure.hasSteps === true && Array.isArray(args) && args.length === 1;
    // Steps that fold are small and many. So they merge on every backend, and are encoded only then.
    const merges = fold !== undefined || (isStep && this.#options.merges);
    let encoded = EMPTY;
    try {
      if (fold === undefined) encoded = encodeArgs(args, name);
    } catch (error) {
      return Promise.reject(error);
    }
    const work: Work = {
      request: { kind: "run", procedure: name, args: encoded, prefix: options?.prefix },
      procedure: procedure as never,
      step: merges ? { value: (args as readonly unknown[])[0], fold } : undefined,
      bytes: encoded.length,
      send,
    };
    return this.#enter(work, options) as Promise<ProcedureResult<R>>;
  }

  /** Fails the calls that the engine does not have. */
  failWaiting(reason: Failure): void {
    for (const lane of this.#lanes.values()) {
      for (const call of lane.take(Infinity, Infinity))
        call.reject(new QuorateError({ ...reason, outcome: "definite" }));
      this.#review(lane);
    }
  }

  /** Fails the waiting calls and all later ones with CLOSED. The engine must end those in flight. */
  close(): void {
    this.#isClosed = true;
    this.failWaiting(closedError(this.#options.label).failure);
  }

  #enter(work: Work, options: SendOptions | undefined): Promise<unknown> {
    const { clock, label } = this.#options;
    if (this.#isClosed) return Promise.reject(closedError(label));
    const problem = findInvalidCallOption(options);
    if (problem !== undefined)
      return Promise.reject(fail("INVALID", { object: this.#nameOf(work), ...problem }));
    const usual = work.request.kind === "leaseKeepAlive" ? "renew" : "new";
    const { signal, timeoutMs = TIMEOUT_MS, priority = usual } = options ?? {};
    if (signal?.aborted === true)
      return Promise.reject(abortedError(this.#nameOf(work), "unsent", signal.reason));

    const lane = this.#mayWait(work, priority) ? this.#laneOf(work, priority) : undefined;
    const now = clock.monotonicMs();
    if (lane !== undefined) this.#shedOldest(lane, now);

    return new Promise((resolve, reject) => {
      const end = (): void => {
        call.hasEnded = true;
        cancelTimer?.();
        stopListening?.();
      };
      const call: Call = {
        request: work.request,
        procedure: work.procedure,
        step: work.step,
        bytes: work.bytes,
        send: work.send,
        timeoutMs,
        calledAt: now,
        flight: undefined,
        hasEnded: false,
        resolve: (value) => {
          end();
          resolve(value);
        },
        reject: (error) => {
          end();
          reject(error);
        },
      };
      const cancelTimer =
        timeoutMs === Infinity
          ? undefined
          : clock.after(timeoutMs, () => this.#timeOut(call, lane));
      const stopListening = signal && onAbort(signal, () => this.#abort(call, lane, signal));
      if (lane === undefined) this.#launch([call], priority, undefined);
      else this.#add(call, lane);
    });
  }

  #mayWait({ step }: Work, priority: Priority): boolean {
    if (this.#callsMax === Infinity) return false;
    return priority !== "renew" || step !== undefined;
  }

  #laneOf({ request, step }: Work, priority: Priority): Lane {
    const merges = step !== undefined;
    const name = laneName(request, priority, merges);
    let lane = this.#lanes.get(name);
    if (lane === undefined) {
      let callsMax = this.#callsMax;
      if (merges) callsMax = TURN_CALLS_MAX;
      if (readsKeys(request)) callsMax = FIRST_READS_MAX;
      lane = new Lane(name, priority, merges, callsMax);
      this.#lanes.set(name, lane);
    }
    return lane;
  }

  #shedOldest({ priority, oldest, size, repliedAt }: Lane, now: number): void {
    if (priority !== "new" || oldest === undefined) return;
    if (isOverloaded({ size, oldest, repliedAt }, now))
      oldest.reject(overloadedError(this.#options.label));
  }

  #add(call: Call, lane: Lane): void {
    // A step waits for the end of this tick, so that the other steps of the tick can join it.
    const goesNow =
      !lane.merges && lane.size === 0 && lane.room > 0 && this.#bytesInFlight < WINDOW_BYTES;
    if (goesNow) {
      lane.callsInFlight++;
      this.#launch([call], lane.priority, lane);
    } else {
      lane.add(call);
      this.#review(lane);
    }
  }

  /** Call it after each change to a lane. */
  #review(lane: Lane): void {
    const ready = this.#ready[lane.priority];
    const hasWaiting = lane.oldest !== undefined;
    if (hasWaiting && lane.room > 0) ready.add(lane);
    else ready.delete(lane);
    if (!hasWaiting && lane.callsInFlight === 0) this.#lanes.delete(lane.name);

    const { renew, finish, new: fresh } = this.#ready;
    if (this.#willSend || renew.size + finish.size + fresh.size === 0) return;
    this.#willSend = true;
    void Promise.resolve().then(() => this.#sendWaiting());
  }

  #sendWaiting(): void {
    for (let lane = this.#takeTurn(); lane !== undefined; lane = this.#takeTurn()) {
      const usedBytes = lane.priority === "renew" ? 0 : this.#bytesInFlight;
      const calls = lane.take(lane.room, WINDOW_BYTES - usedBytes);
      lane.callsInFlight += calls.length;
      if (lane.merges) this.#launch(calls, lane.priority, lane);
      else for (const call of calls) this.#launch([call], lane.priority, lane);
      this.#review(lane);
    }
    this.#willSend = false;
  }

  #takeTurn(): Lane | undefined {
    const { renew, finish, new: fresh } = this.#ready;
    if (renew.size > 0) return renew.values().next().value;
    if (this.#bytesInFlight >= WINDOW_BYTES) return undefined;
    const hasChoice = finish.size > 0 && fresh.size > 0;
    const takesNew = hasChoice ? ++this.#turns % NEW_WORK_EVERY === 0 : finish.size === 0;
    const lanes = takesNew ? fresh : finish;
    const [lane] = lanes;
    if (lane !== undefined) lanes.delete(lane);
    return lane;
  }

  /** Hands `calls` to the engine as one request. A call that never waits has no lane, and takes no room. */
  #launch(calls: readonly Call[], priority: Flight["priority"], lane: Lane | undefined): void {
    const first = calls[0] as Call;
    let bytes = 0;
    let deadline = 0;
    for (const call of calls) {
      bytes += call.bytes;
      deadline = Math.max(deadline, call.calledAt + call.timeoutMs);
    }
    const flight: Flight = {
      request: first.step === undefined ? first.request : mergeSteps(first, calls),
      procedure: first.procedure,
      priority,
      timeoutMs: first.timeoutMs,
      deadline,
      sent: false,
      done: (reply) => this.#onReply(flight, lane, reply),
      calls,
      bytes,
      cancel: undefined,
      hasLanded: false,
    };
    for (const call of calls) call.flight = flight;
    if (lane !== undefined) {
      lane.requestsInFlight++;
      this.#bytesInFlight += bytes;
    }
    try {
      flight.cancel = first.send(flight);
    } catch (error) {
      flight.done({ ok: false, failure: asFailure(error, this.#nameOf(first)) });
    }
  }

  #onReply(flight: Flight, lane: Lane | undefined, reply: contract.Reply): void {
    if (flight.hasLanded) return;
    const { calls } = flight;
    if (lane !== undefined) lane.repliedAt = this.#options.clock.monotonicMs();
    let notRun: readonly Call[] = [];
    if (reply.ok) {
      notRun = this.#deliver(calls, reply.response);
      if (lane !== undefined) this.#resize(lane, flight.request, reply.response);
    } else if (lane !== undefined && calls.length > 1 && shouldSplit(reply.failure)) {
      // Halve the request until it fits, or until the step that causes the refusal is alone.
      lane.callsMax = Math.ceil(calls.length / 2);
      notRun = calls;
    } else {
      for (const call of calls) call.reject(new QuorateError(reply.failure));
    }
    this.#land(flight, lane, notRun);
  }

  /** Gives each call its result. Returns the calls that the backend has left for another request. */
  #deliver(calls: readonly Call[], response: contract.Response): readonly Call[] {
    const first = calls[0] as Call;
    if (first.procedure === undefined) {
      first.resolve(response);
      return [];
    }
    const { result: text, revision } = response as contract.RunResponse;
    try {
      const result = decodeData(text);
      if (calls.length === 1) {
        first.resolve({ result, revision });
        return [];
      }
      const results = result as readonly unknown[];
      results.forEach((each, at) => calls[at]?.resolve({ result: [each], revision }));
      return calls.slice(results.length);
    } catch (error) {
      for (const call of calls) call.reject(error);
      return [];
    }
  }

  #resize(lane: Lane, request: contract.Request, response: contract.Response): void {
    // A split request grows again slowly, because each one that is too large wastes the backend's time.
    if (lane.merges) lane.callsMax = Math.min(TURN_CALLS_MAX, Math.ceil(lane.callsMax * 1.125));
    // Replies delay a renewal as requests do. Assume that the next reads are as large as this one.
    if (readsKeys(request)) {
      const fitting = Math.ceil(WINDOW_BYTES / replyBytes(response));
      lane.callsMax = Math.min(this.#callsMax, fitting, 2 * lane.callsMax);
    }
  }

  /** Frees the room of a request that has ended, and lets `notRun` wait again. */
  #land(flight: Flight, lane: Lane | undefined, notRun: readonly Call[]): void {
    flight.hasLanded = true;
    if (lane === undefined) return;
    lane.requestsInFlight--;
    lane.callsInFlight -= flight.calls.length;
    this.#bytesInFlight -= flight.bytes;
    if (notRun.length > 0) lane.putBack(notRun);
    if (this.#isClosed) this.close();
    else this.#review(lane);
  }

  #timeOut(call: Call, lane: Lane | undefined): void {
    const cause = this.#options.connectionError?.();
    const error = timeoutError(this.#nameOf(call), progressOf(call), call.timeoutMs, cause);
    this.#giveUp(call, lane, error);
  }

  #abort(call: Call, lane: Lane | undefined, signal: AbortSignal): void {
    this.#giveUp(call, lane, abortedError(this.#nameOf(call), progressOf(call), signal.reason));
  }

  #giveUp(call: Call, lane: Lane | undefined, error: QuorateError): void {
    call.reject(error);
    const { flight } = call;
    if (flight === undefined) return this.#review(lane as Lane);
    const others = flight.calls.filter((each) => !each.hasEnded);
    if (flight.sent && others.length > 0) return;
    if (flight.sent && lane !== undefined) this.#reserveWindow(flight.bytes);
    // An unsent request still has the step of this call. So the other calls need a new request (I5).
    // Newer calls stay out of it, because they could give up too, and cancel one request after another.
    if (lane !== undefined && others.length > 0) lane.callsMax = others.length;
    this.#land(flight, lane, others);
    flight.cancel?.();
  }

  /**
   * A request that nobody waits for may still be in the socket. If its room were free at once, a burst
   * of large calls that time out together would all be sent, one after the other, ahead of the next renewal.
   */
  #reserveWindow(bytes: number): void {
    const forMs = Math.floor(WINDOW_DRAIN_MS * Math.min(1, bytes / WINDOW_BYTES));
    if (forMs === 0) return;
    this.#bytesInFlight += bytes;
    this.#options.clock.after(forMs, () => {
      this.#bytesInFlight -= bytes;
      this.#sendWaiting();
    });
  }

  #nameOf({ request }: Work): string {
    return `${request.kind} at ${this.#options.label}`;
  }
}
