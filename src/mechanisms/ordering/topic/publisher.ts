/**
 * Sends the events of one producer to one topic. One request is in flight. It carries the events of
 * all callers, and those that arrive meanwhile share the next one.
 *
 * Invariants:
 * - I1 Events are sent in the order of the calls, even if their schemas finish in another order.
 * - I2 After a temporary error, the same request is sent again with the same sequence number, until
 *   all its callers have given up. A request that may have been applied is never changed.
 * - I3 An error is definite only if no event of that call can have been appended.
 * - I4 No request is repeated after the backend may have forgotten the producer.
 *
 * Cost: one round trip and one flush per request.
 */
import { must } from "../../../base/assert.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { asIndefinite } from "../../kit/retry-waiting.ts";
import { isTransient } from "../../kit/transient.ts";
import { joinEvents } from "./events.ts";
import type { TopicRef } from "./layout.ts";
import type { Appended, EventLines } from "./log.ts";
import { KEEP_PRODUCER_MS, publish, type PublishArgs, type Stamp } from "./procedures.ts";
import { partitionOfLine } from "./segment.ts";

export interface Published {
  readonly ok: true;
  readonly partition: number;
  readonly position: number;
}

/** With JSON's escapes and three bytes per character, a request stays below every backend's limit. */
const REQUEST_CHARACTERS = 262_144;
const REQUEST_EVENTS = 8_192;
const REPEAT_MS_MAX = KEEP_PRODUCER_MS / 2;

interface Call {
  readonly topic: TopicRef;
  /** A promise until the schema has checked them. */
  events: readonly EventLines[] | Promise<unknown>;
  /** The results of its first events. */
  readonly results: Published[];
  readonly timeoutMs: number;
  readonly endsAt: number;
  readonly resolve: (results: Published[]) => void;
  readonly reject: (error: unknown) => void;
  stopListening: (() => void) | undefined;
  isSettled: boolean;
}

interface Request {
  readonly calls: readonly Call[];
  /** The call of each event. */
  readonly owners: readonly Call[];
  readonly events: readonly EventLines[];
  readonly aborting: AbortController;
  /** True while an attempt is in flight, and after one whose outcome is unknown. */
  mayBeApplied: boolean;
}

export class Publisher {
  readonly #on: PrimitiveObject;
  readonly #producer: Omit<Stamp, "sequence">;
  #sequence = 0;
  #spread: number;
  /** The calls that have not ended, in order. Those of the request in flight come first. */
  #calls: Call[] = [];
  #request: Request | undefined;
  #isBusy = false;
  #eventsMax = REQUEST_EVENTS;
  #lastError: QuorateError | undefined;
  /** All calls share one timer, set to the earliest of their timeouts. */
  #timerAt = Infinity;
  #cancelTimer = (): void => {};
  /** Ends the wait for the schema of the first call. */
  #wake = (): void => {};

  constructor(on: PrimitiveObject, producer: Omit<Stamp, "sequence">) {
    this.#on = on;
    this.#producer = producer;
    this.#spread = on.layer.entropy.u32();
  }

  /** True while a call has not ended. */
  get isBusy(): boolean {
    return this.#isBusy;
  }

  /** Appends `events` after those of all earlier calls, and returns a result for each. */
  send(
    topic: TopicRef,
    events: readonly EventLines[] | Promise<readonly EventLines[]>,
    { signal, timeoutMs = TIMEOUT_MS }: CallOptions,
  ): Promise<Published[]> {
    return new Promise((resolve, reject) => {
      const endsAt = this.#on.layer.clock.monotonicMs() + timeoutMs;
      const call: Call = {
        topic,
        events,
        results: [],
        timeoutMs,
        endsAt,
        resolve,
        reject,
        stopListening: undefined,
        isSettled: false,
      };
      if (events instanceof Promise)
        events.then(
          (checked) => ((call.events = checked), this.#wake()),
          (error: unknown) => this.#fail(call, error),
        );
      const abort = (): void => this.#abandon(call, "ABORTED", "was aborted", signal?.reason);
      if (signal?.aborted === true) return abort();
      if (signal !== undefined) call.stopListening = onAbort(signal, abort);
      this.#calls.push(call);
      this.#setTimer(endsAt);
      if (!this.#isBusy) void this.#sendAll();
    });
  }

  async #sendAll(): Promise<void> {
    this.#isBusy = true;
    const done = this.#on.layer.keepProcessAlive();
    for (;;) {
      // Let the callers of this turn, and those that have just got a result, join the request.
      await new Promise<void>((resolve) => this.#on.layer.clock.soon(resolve));
      this.#calls = this.#calls.filter((call) => !call.isSettled);
      if (this.#calls.length === 0) break;
      this.#request = this.#nextRequest();
      if (this.#request.calls.length > 0) await this.#deliver(this.#request);
      else await new Promise<void>((resolve) => (this.#wake = resolve));
      this.#request = undefined;
    }
    this.#isBusy = false;
    this.#cancelTimer();
    this.#timerAt = Infinity;
    done();
  }

  #nextRequest(): Request {
    const [calls, owners, events] = [[] as Call[], [] as Call[], [] as EventLines[]];
    const request = { calls, owners, events, aborting: new AbortController(), mayBeApplied: false };
    let characters = 0;
    for (const call of this.#calls) {
      if (
        call.events instanceof Promise ||
        !isSameTopic(call.topic, must(this.#calls[0], "a call").topic)
      )
        break;
      for (let at = call.results.length; at < call.events.length; at++) {
        const event = must(call.events[at], "an event");
        characters += event.lines.length;
        const isFull = characters > REQUEST_CHARACTERS || events.length >= this.#eventsMax;
        if (isFull && events.length > 0) return request;
        if (calls.at(-1) !== call) calls.push(call);
        owners.push(call);
        events.push(event);
      }
    }
    return request;
  }

  async #deliver(request: Request): Promise<void> {
    const { clock } = this.#on.layer;
    const { calls, aborting } = request;
    const args: PublishArgs = {
      topic: must(calls[0], "a call").topic,
      events: joinEvents(request.events),
      spread: this.#spread++,
      producer: { ...this.#producer, sequence: ++this.#sequence },
    };
    const endsAt = Math.min(
      calls.reduce((latest, call) => Math.max(latest, call.endsAt), 0),
      clock.monotonicMs() + REPEAT_MS_MAX,
    );
    for (let backoff: Backoff | undefined, isInDoubt = false; ;) {
      try {
        request.mayBeApplied = true;
        const timeoutMs = Math.max(1, Math.min(TIMEOUT_MS, endsAt - clock.monotonicMs()));
        const appended = await this.#on.run(publish, args, { signal: aborting.signal, timeoutMs });
        return this.#complete(request, appended, args.spread);
      } catch (error) {
        isInDoubt ||= !QuorateError.is(error) || error.outcome === "indefinite";
        request.mayBeApplied = isInDoubt;
        if (!isInDoubt && request.events.length > 1 && shouldSplit(error)) {
          this.#eventsMax = Math.ceil(request.events.length / 2);
          return;
        }
        if (isTransient(error)) {
          this.#lastError = error as QuorateError;
          await (backoff ??= new Backoff(this.#on.layer)).pause(aborting.signal);
          // A request that was not applied is made anew, without the calls that have given up.
          const hasTime = clock.monotonicMs() < endsAt;
          if (!isInDoubt && (!hasTime || calls.some((call) => call.isSettled))) return;
          if (hasTime && !aborting.signal.aborted) continue;
        }
        for (const call of calls) this.#fail(call, isInDoubt ? asIndefinite(error) : error);
        return;
      }
    }
  }

  #complete({ events, owners, calls }: Request, appended: Appended, spread: number): void {
    const { partitions } = appended;
    const positions = new Map(appended.firsts);
    events.forEach(({ lines, partition: given }, at) => {
      const partition =
        given ??
        (partitions === 1 ? 0 : (partitionOfLine(lines, partitions) ?? spread % partitions));
      const position = must(positions.get(partition), "a position for each partition");
      positions.set(partition, position + 1);
      must(owners[at], "a call for each event").results.push({ ok: true, partition, position });
    });
    for (const call of calls)
      if (call.results.length === (call.events as EventLines[]).length && this.#settle(call))
        call.resolve(call.results);
    this.#lastError = undefined;
    this.#eventsMax = Math.min(Math.ceil(1.25 * this.#eventsMax), REQUEST_EVENTS);
  }

  /** Returns false if the call had already ended. */
  #settle(call: Call): boolean {
    if (call.isSettled) return false;
    call.stopListening?.();
    return (call.isSettled = true);
  }

  #fail(call: Call, error: unknown): void {
    if (this.#settle(call)) call.reject(call.results.length > 0 ? asIndefinite(error) : error);
    this.#wake();
  }

  #abandon(call: Call, code: "ABORTED" | "TIMEOUT", what: string, cause: unknown): void {
    const request = this.#request;
    const isSent = request?.mayBeApplied === true && request.calls.includes(call);
    const outcome = isSent || call.results.length > 0 ? "indefinite" : "definite";
    const remedy =
      outcome === "definite"
        ? "Try again."
        : "The events may have been appended. If you publish them again, readers may get them twice.";
    this.#fail(call, fail(code, { object: this.#on.object, what, remedy, outcome }, cause));
    if (request?.calls.findLast((each) => !each.isSettled) === undefined) request?.aborting.abort();
  }

  #setTimer(instant: number): void {
    if (instant >= this.#timerAt) return;
    const { clock } = this.#on.layer;
    this.#cancelTimer();
    this.#timerAt = instant;
    this.#cancelTimer = clock.after(instant - clock.monotonicMs(), () => this.#rejectTimedOut());
  }

  #rejectTimedOut(): void {
    const { clock, keyspace } = this.#on.layer;
    const cause = keyspace.connectionError?.() ?? this.#lastError;
    const detail = cause === undefined ? "" : `; ${cause.object} ${cause.failure.what}`;
    let next = (this.#timerAt = Infinity);
    for (const call of this.#calls) {
      if (call.isSettled) continue;
      if (call.endsAt > clock.monotonicMs()) next = Math.min(next, call.endsAt);
      else
        this.#abandon(call, "TIMEOUT", `had no reply within ${call.timeoutMs} ms${detail}`, cause);
    }
    this.#setTimer(next);
  }
}

function isSameTopic(a: TopicRef, b: TopicRef): boolean {
  return a === b || JSON.stringify(a) === JSON.stringify(b);
}

/** Reports whether the request was refused because it is too large or contains an invalid event. */
function shouldSplit(error: unknown): boolean {
  const codes = ["INVALID", "TOO_LARGE", "TOO_MANY_OPERATIONS"];
  return QuorateError.is(error) && codes.includes(error.code);
}
