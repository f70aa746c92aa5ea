/**
 * One watch of the HTTP backend. It is a series of requests, each of which starts at the first
 * revision that has not been delivered. The route never splits a revision, so none is repeated.
 */
import { failure, type Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { closedError } from "../../contract/connection-errors.ts";
import { lostEventsFailure } from "../../contract/epoch.ts";
import { hasMissedEvents, type WatchRequest } from "../../contract/keyspace.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import { encodeBody, PING_MS } from "../../wire/http/messages.ts";
import type { Link, LinkOptions, Received } from "./link.ts";

const SILENCE_MS = 3 * PING_MS;

export class HttpWatch implements WatchHandle {
  readonly #options: LinkOptions;
  readonly #request: WatchRequest;
  readonly #sink: WatchSink;
  readonly #stopped = new AbortController();
  readonly #backoff: Backoff;
  /** The first undelivered revision. 0 until the start revision is known. */
  #next: number;
  #hasStarted = false;
  #resume = (): void => {};

  constructor(options: LinkOptions, request: WatchRequest, sink: WatchSink) {
    this.#options = options;
    this.#request = request;
    this.#sink = sink;
    this.#backoff = new Backoff(options);
    this.#next = Math.max(0, request.startRevision ?? 0);
  }

  resume(): void {
    this.#resume();
  }

  cancel(): void {
    this.#stopped.abort();
    this.#resume();
  }

  /** Delivers events until the watch fails or is cancelled, or `closing` aborts. Never rejects. */
  async run(link: Link, closing: AbortSignal): Promise<void> {
    const { label } = this.#options;
    const { signal } = this.#stopped;
    const epoch = link.epoch.number;
    // The sink must not be called while the watch is being opened.
    await Promise.resolve();
    if (closing.aborted) return this.#end(closedError(label).failure);
    const stopListening = onAbort(closing, () => this.#end(closedError(label).failure));
    const stopObserving = link.observe(() => {
      if (link.epoch.number !== epoch) this.#end(lostEventsFailure(label));
    });
    try {
      for (; ; await this.#backoff.pause(signal)) {
        await link.whenReachable(signal);
        if (signal.aborted) return;
        const request = { ...this.#request, startRevision: this.#next };
        const body = encodeBody({ kind: "watch", request });
        for await (const message of link.exchange(body, signal, { silenceMs: SILENCE_MS }))
          if (!signal.aborted) await this.#handle(message);
      }
    } catch (error) {
      const what = `cannot be encoded: ${String(error)}`;
      const remedy = "Check that each field has the declared type.";
      this.#end(failure("INVALID", { object: `watch at ${label}`, what, remedy }));
    } finally {
      stopListening();
      stopObserving();
    }
  }

  async #handle(message: Received): Promise<void> {
    if (message.kind === "started") {
      if (this.#next === 0) this.#next = message.revision + 1;
      if (!this.#hasStarted) this.#sink.started(message.revision);
      this.#hasStarted = true;
    } else if (message.kind === "batch") {
      const { batch } = message;
      this.#backoff.reset();
      this.#next = Math.max(this.#next, batch.revision + 1);
      if (batch.events.length === 0 && this.#request.progress !== true) return;
      if (!this.#sink.batch(batch)) await new Promise<void>((resolve) => (this.#resume = resolve));
    } else if (message.kind === "ping") {
      this.#backoff.reset();
    } else if (message.kind === "failed") {
      const { failure: reason } = message;
      if (reason.retry === "never" || hasMissedEvents(reason)) this.#end(reason);
    }
  }

  #end(reason: Failure): void {
    if (this.#stopped.signal.aborted) return;
    this.cancel();
    this.#sink.ended(reason);
  }
}
