/**
 * The watches of the remote backend. After a reconnect, each watch resumes from its first
 * undelivered revision.
 */
import type { Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchRequest } from "../../contract/keyspace.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import type { ClientMessage } from "../../wire/native/messages.ts";
import type { WatchMessage } from "./link.ts";

interface RemoteWatch {
  /** The watch's id on the current connection. It changes on every reconnect. */
  id: number;
  readonly request: WatchRequest;
  readonly sink: WatchSink;
  /** The first undelivered revision. 0 until the start revision is known. */
  next: number;
  /**
   * The number of events of revision `next` that were already delivered. A resumed watch skips
   * them.
   */
  delivered: number;
  skip: number;
  started: boolean;
  /**
   * The number of event batches not yet acknowledged to the server. The client acknowledges them
   * when the watch's consumer can accept more.
   */
  unacknowledged: number;
}

/** Returns an error if the message can never be sent. */
type Send = (message: ClientMessage) => Failure | undefined;

export class RemoteWatches {
  readonly #send: Send;
  readonly #isServerDraining: () => boolean;
  readonly #open = new Map<number, RemoteWatch>();
  #ids = 0;

  /** `isServerDraining` returns true if the server has announced its shutdown. */
  constructor(send: Send, isServerDraining: () => boolean) {
    this.#send = send;
    this.#isServerDraining = isServerDraining;
  }

  get count(): number {
    return this.#open.size;
  }

  open(request: WatchRequest, sink: WatchSink): WatchHandle {
    const watch: RemoteWatch = {
      id: ++this.#ids,
      request,
      sink,
      next: Math.max(0, request.startRevision ?? 0),
      delivered: 0,
      skip: 0,
      started: false,
      unacknowledged: 0,
    };
    this.#open.set(watch.id, watch);
    this.#sendOpen(watch, request.startRevision);
    return {
      resume: () => this.#acknowledge(watch),
      cancel: () => this.#cancel(watch),
    };
  }

  #cancel({ id }: RemoteWatch): void {
    if (this.#open.delete(id)) this.#send({ kind: "watchCancel", id });
  }

  handleMessage(message: WatchMessage): void {
    const watch = this.#open.get(message.id);
    if (watch === undefined) return;
    switch (message.kind) {
      case "watchStarted":
        if (watch.next === 0) watch.next = message.revision + 1;
        if (!watch.started) watch.sink.started(message.revision);
        watch.started = true;
        return;
      case "watchBatch":
        return this.#handleBatch(watch, message.batch);
      case "watchHint":
        return watch.sink.hint?.();
      case "watchEnded":
        // The watch resumes on the next connection.
        if (message.failure.code === "SHUTDOWN" && this.#isServerDraining()) return;
        this.#open.delete(message.id);
        return watch.sink.ended(message.failure);
    }
  }

  /** Handles a lost connection. Batches received on it no longer need an acknowledgement. */
  onDisconnect(): void {
    for (const watch of this.#open.values()) {
      watch.unacknowledged = 0;
      watch.skip = watch.delivered;
    }
  }

  /** Reopens every watch at its first undelivered revision. */
  resume(): void {
    for (const watch of [...this.#open.values()]) {
      this.#open.delete(watch.id);
      watch.id = ++this.#ids;
      this.#open.set(watch.id, watch);
      this.#sendOpen(watch, watch.next === 0 ? undefined : watch.next);
    }
  }

  /**
   * Sends `watchOpen`. Always requests progress notifications, because they advance the revision
   * from which the watch resumes. Without them, an idle watch could fall behind a compaction.
   */
  #sendOpen(watch: RemoteWatch, startRevision: number | undefined): void {
    const hints = watch.sink.hint !== undefined || undefined;
    const request = { ...watch.request, startRevision, progress: true, hints };
    const reason = this.#send({ kind: "watchOpen", id: watch.id, request });
    if (reason === undefined) return;
    this.#open.delete(watch.id);
    watch.sink.ended(reason);
  }

  endAll(reason: Failure): void {
    for (const watch of [...this.#open.values()]) watch.sink.ended(reason);
    this.#open.clear();
  }

  /** Cancels every watch at the server. Call it before `endAll` if the connection stays in use. */
  cancelAll(): void {
    for (const id of this.#open.keys()) this.#send({ kind: "watchCancel", id });
  }

  #handleBatch(watch: RemoteWatch, batch: WatchBatch): void {
    const events = batch.events.slice(watch.skip);
    watch.skip = Math.max(0, watch.skip - batch.events.length);
    watch.delivered = batch.partial ? watch.delivered + events.length : 0;
    watch.next = batch.partial ? batch.revision : batch.revision + 1;
    watch.unacknowledged++;
    const isProgress = batch.events.length === 0 && watch.request.progress === true;
    const taken = events.length > 0 || isProgress ? watch.sink.batch({ ...batch, events }) : true;
    if (taken) this.#acknowledge(watch);
  }

  #acknowledge(watch: RemoteWatch): void {
    if (watch.unacknowledged === 0) return;
    this.#send({ kind: "watchTaken", id: watch.id, batches: watch.unacknowledged });
    watch.unacknowledged = 0;
  }
}
