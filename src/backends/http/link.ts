/**
 * Sends requests to the keyspace route, and tracks whether it can be reached.
 *
 * Invariants:
 * - I1 During an outage, only `hello` is sent, with growing pauses. Calls wait, so a write that
 *   times out meanwhile has certainly not happened.
 * - I2 Callers share only plain data, never a timer or a promise. An edge runtime may drop a caller
 *   at any moment, together with its timers.
 * - I3 If the store has lost writes, the epoch grows before the store's message is delivered. The
 *   client detects the loss itself, because the handler may never have seen those writes.
 */
import { QuorateError, type Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { sleep, type Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { HttpPost } from "../../base/ports/http.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { dataRevision, type Lineage } from "../../contract/epoch.ts";
import type { WireState } from "../../contract/keyspace.ts";
import {
  decodeEvents,
  encodeBody,
  EVENT_STREAM,
  type ServerMessage,
} from "../../wire/http/messages.ts";
import { Epoch } from "../commands/epoch.ts";
import { brokenRequest, unexpectedResponse } from "./errors.ts";

const HELLO_MS = 5_000;
/** How often a waiting caller looks whether another caller has ended the outage. */
const LOOK_MS = 100;
/** At first, a probe goes on for this long after the last caller has left. It delays the process's exit. */
const LINGER_MS = 250;
/** An abandoned call starts an outage if no message has arrived for this long while it waited. */
const SILENCE_MS = 2_000;

export interface LinkOptions {
  readonly post: HttpPost;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
}

/** A message of the route, or `lost` if the request did not get through to a working handler. */
export type Received = ServerMessage | { readonly kind: "lost"; readonly failure: Failure };

interface ExchangeOptions {
  readonly silenceMs?: number;
  /** True if the response must have the latest revision. */
  readonly isLatest?: boolean;
}

export class Link {
  readonly epoch: Epoch = new Epoch(() => this.#notify());
  lineage: Lineage | undefined;
  readonly #options: LinkOptions;
  readonly #backoff: Backoff;
  readonly #observers = new Set<(state: WireState) => void>();
  readonly #closing = new AbortController();
  #state: WireState = "connected";
  #error: QuorateError | undefined;
  #nextHelloAt = 0;
  #receivedAt = -Infinity;
  /** How many requests of `ask` have had a reply. */
  #replies = 0;
  /** Until when a probe opens a connection outside an outage. It is a time, because a runtime may drop the probe (I2). */
  #opensUntil = 0;
  /** When a caller last waited for a connection. */
  #awaitedAt = 0;
  /** Doubles with each abandoned probe, because a new connection can take longer than any call waits. */
  #lingerMs = LINGER_MS;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#backoff = new Backoff(options);
  }

  /** The cause of the current outage. */
  get connectionError(): QuorateError | undefined {
    return this.#error;
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#observers.add(listener);
    listener(this.#state);
    return () => this.#observers.delete(listener);
  }

  close(): void {
    this.#setState("closed");
    this.#closing.abort();
  }

  /**
   * Posts `body` and yields the response's messages. Never throws. It gives up if it has to wait
   * `silenceMs` for a message. Aborting `signal` ends it without beginning an outage.
   */
  async *exchange(
    body: string,
    signal?: AbortSignal,
    { silenceMs, isLatest }: ExchangeOptions = {},
  ): AsyncGenerator<Received> {
    const { post, clock, label } = this.#options;
    const request = new AbortController();
    const stopListening = onAbort(signal, () => request.abort());
    const startTimer = (): (() => void) =>
      silenceMs === undefined
        ? () => {}
        : clock.after(silenceMs, () => request.abort(new Error(`silent for ${silenceMs} ms`)));
    let stopTimer = startTimer();
    let hasEnded = false;
    const checkEpoch = this.#expectMessages(isLatest === true);
    try {
      const response = await post(body, request.signal);
      if (response.status !== 200 || response.type !== EVENT_STREAM) {
        const failure = await unexpectedResponse(label, response);
        const isLost = failure.code === "UNAVAILABLE";
        return yield isLost ? this.#lose(failure) : this.#receive({ kind: "failed", failure });
      }
      for await (const message of decodeEvents(response.body)) {
        stopTimer();
        checkEpoch(message);
        if (message.kind !== "lineage") yield this.#receive(message);
        stopTimer = startTimer();
      }
      hasEnded = true;
    } catch (error) {
      if (signal?.aborted !== true) yield this.#lose(brokenRequest(label, error));
    } finally {
      stopTimer();
      stopListening();
      if (!hasEnded) request.abort();
    }
  }

  /** Posts `body` and returns the one message of the response. */
  async ask(body: string, signal?: AbortSignal, options?: ExchangeOptions): Promise<Received> {
    const { clock, label } = this.#options;
    const sentAt = clock.monotonicMs();
    let first: Received | undefined;
    // Read to the end, so that the connection can be used again.
    for await (const message of this.exchange(body, signal, options)) first ??= message;
    if (first !== undefined) {
      if (first.kind !== "lost") this.#replies++;
      return first;
    }
    if (signal?.aborted !== true) return this.#lose(brokenRequest(label, "the response ended"));
    const silentMs = Math.round(clock.monotonicMs() - Math.max(sentAt, this.#receivedAt));
    const failure = brokenRequest(label, `silent for ${silentMs} ms`);
    return silentMs >= SILENCE_MS ? this.#lose(failure) : { kind: "lost", failure };
  }

  /**
   * Posts the body of a call, like `ask`. A call that gives up closes its connection, perhaps before it
   * is open. So if no call has had a reply meanwhile, a probe opens one for the next call.
   */
  async call(body: string, signal: AbortSignal, options: ExchangeOptions): Promise<Received> {
    const before = this.#replies;
    const reply = await this.ask(body, signal, options);
    const isCold = (): boolean => this.#state === "connected" && this.#replies === before;
    if (!signal.aborted || !isCold()) return reply;
    this.#awaitedAt = this.#options.clock.monotonicMs();
    if (this.#awaitedAt < Math.max(this.#nextHelloAt, this.#opensUntil)) return reply;
    this.#opensUntil = this.#awaitedAt + HELLO_MS + LOOK_MS;
    void this.#probe(signal, isCold).then(() => (this.#opensUntil = 0));
    return reply;
  }

  hello(signal: AbortSignal | undefined): Promise<Received> {
    return this.ask(encodeBody({ kind: "hello" }), signal, { silenceMs: HELLO_MS });
  }

  /** Resolves when no outage is known, or when `signal` aborts. */
  async whenReachable(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    while (this.#state === "suspended" && !signal.aborted) {
      this.#awaitedAt = clock.monotonicMs();
      const waitMs = this.#nextHelloAt - this.#awaitedAt;
      if (waitMs > 0) {
        await sleep(clock, Math.min(waitMs, LOOK_MS), signal);
        continue;
      }
      // The probe outlives its caller. Otherwise callers that keep giving up would prolong the outage.
      await new Promise((resolve) => {
        const stopListening = onAbort(signal, () => resolve(undefined));
        const isOut = (): boolean => this.#state === "suspended";
        void this.#probe(signal, isOut).finally(stopListening).then(resolve);
      });
    }
  }

  /**
   * Sends `hello`, and aborts it once `isWanted` returns false or no caller waits. It polls for both,
   * because no other caller may touch its request (I2).
   */
  async #probe(caller: AbortSignal, isWanted: () => boolean): Promise<void> {
    this.#planHello();
    const [{ clock }, before] = [this.#options, this.#replies];
    const request = new AbortController();
    let [lookedAt, wasLate] = [clock.monotonicMs(), false];
    const endsAt = lookedAt + HELLO_MS;
    const look = (): void => {
      const now = clock.monotonicMs();
      // After a pause of this process, the reply may have arrived unread. So it gets one more look.
      [lookedAt, wasLate] = [now, !wasLate && now - lookedAt > LINGER_MS];
      if (!caller.aborted) this.#awaitedAt = now;
      const isNeeded = isWanted() && now - this.#awaitedAt < this.#lingerMs;
      if (wasLate || (isNeeded && now < endsAt))
        return void (stopLooking = clock.after(LOOK_MS, look));
      if (!isNeeded && isWanted()) this.#lingerMs *= 2;
      request.abort();
    };
    let stopLooking = clock.after(LOOK_MS, look);
    const stopListening = onAbort(this.#closing.signal, () => request.abort());
    await this.ask(encodeBody({ kind: "hello" }), request.signal);
    if (this.#replies > before) this.#lingerMs = LINGER_MS;
    stopLooking();
    stopListening();
  }

  /** Call this before sending a request. Pass each response message to the returned function. */
  #expectMessages(isLatest: boolean): (message: ServerMessage) => void {
    const { epoch } = this;
    const [number, check] = [epoch.number, epoch.expectReply(!isLatest)];
    let lineage: Lineage | undefined;
    return (message) => {
      if (message.kind === "lineage") lineage = message;
      if (lineage === undefined || number !== epoch.number) return;
      const isReplaced = lineage.store !== (this.lineage ??= lineage).store;
      if (message.kind === "batch") epoch.saw(message.batch.events.at(-1)?.kv.modRevision ?? 0);
      // A watch can start without a read, so its skips may be old.
      else if (message.kind === "response" || (message.kind === "started" && isReplaced)) {
        this.lineage = lineage;
        const revision = "of" in message ? dataRevision(message.of, message.response) : 0;
        check(revision, lineage.skips, isReplaced);
      }
    };
  }

  #planHello(): void {
    this.#nextHelloAt = this.#options.clock.monotonicMs() + this.#backoff.nextMs();
  }

  #receive(message: ServerMessage): Received {
    if (message.kind === "failed" && message.failure.code === "SHUTDOWN")
      return this.#lose({ ...message.failure, code: "UNAVAILABLE", object: this.#options.label });
    this.#receivedAt = this.#options.clock.monotonicMs();
    // A proxy may pass `hello` and fail every call. The pauses must then go on growing.
    if (message.kind !== "hello") this.#backoff.reset();
    this.#error = undefined;
    this.#setState("connected");
    return message;
  }

  #lose(failure: Failure): Received {
    if (this.#state === "connected") this.#planHello();
    this.#error = new QuorateError(failure);
    this.#setState("suspended");
    return { kind: "lost", failure };
  }

  #setState(state: WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    this.#notify();
  }

  #notify(): void {
    const state = this.#state;
    for (const listener of Array.from(this.#observers)) listener(state);
  }
}
