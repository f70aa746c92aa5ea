/**
 * An etcd watch with its own gRPC stream. After a disconnect, the watch resumes from the first
 * undelivered revision.
 *
 * Invariants:
 * - I1 No event is missed or repeated. When the watch resumes within a fragmented revision, it
 *   skips the events already delivered.
 * - I2 While the sink is full, the stream is paused. Flow control then slows etcd down.
 */
import { asFailure, failure, type Failure } from "../../base/errors.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import { METHODS, type WatchResponse } from "../../wire/etcd/messages.ts";
import { batchEvents, revisionOf, watchCreate } from "./convert.ts";
import { failureOf, decodeReply } from "./errors.ts";
import type {
  GrpcStream,
  GrpcStreamHandler,
  GrpcStatus,
  GrpcClient,
} from "../../base/ports/grpc.ts";

const OBJECT = "watch at etcd";
/** Status codes after which the watch reconnects: CANCELLED, UNKNOWN, INTERNAL and UNAVAILABLE. */
const TRANSIENT: ReadonlySet<number> = new Set([1, 2, 13, 14]);

type Events = ReturnType<typeof batchEvents>;

export class EtcdWatch implements WatchHandle {
  readonly #client: GrpcClient;
  readonly #clock: Clock;
  readonly #request: WatchRequest;
  readonly #sink: WatchSink;
  readonly #onClose: () => void;
  /** Ends this watch if etcd was restored while the watch was disconnected. */
  readonly #beforeReopen: () => Promise<void>;
  readonly #backoff: Backoff;
  #stream: GrpcStream | undefined;
  #cancelReopen: Cancel = () => {};
  #ended = false;
  #started = false;
  /** The first undelivered revision. 0 until the start revision is known. */
  #next: number;
  /** The number of events of revision `#next` that were already delivered. */
  #delivered = 0;
  #skip = 0;

  constructor(
    ports: {
      readonly client: GrpcClient;
      readonly clock: Clock;
      readonly entropy: Entropy;
      readonly beforeReopen: () => Promise<void>;
    },
    request: WatchRequest,
    sink: WatchSink,
    onClose: () => void,
  ) {
    this.#client = ports.client;
    this.#clock = ports.clock;
    this.#backoff = new Backoff(ports);
    this.#beforeReopen = ports.beforeReopen;
    this.#request = request;
    this.#sink = sink;
    this.#onClose = onClose;
    this.#next = Math.max(0, request.startRevision ?? 0);
    this.#open();
  }

  resume(): void {
    this.#stream?.resume();
  }
  cancel(): void {
    this.#close();
  }
  /** Closes the watch and reports `reason` to the sink. */
  end(reason: Failure): void {
    if (this.#ended) return;
    this.#close();
    this.#sink.ended(reason);
  }

  #close(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#cancelReopen();
    this.#stream?.cancel();
    this.#onClose();
  }

  #open(): void {
    this.#skip = this.#delivered;
    const handler: GrpcStreamHandler = {
      received: (bytes) => {
        if (this.#stream === stream && !this.#ended) this.#onData(bytes);
      },
      ended: (status) => {
        if (this.#stream === stream && !this.#ended) this.#onStreamEnd(status);
      },
    };
    const stream = this.#client.duplex(METHODS.watch.path, handler);
    this.#stream = stream;
    stream.send(METHODS.watch.request.encode(watchCreate(this.#request, this.#next)));
  }

  #onStreamEnd(status: GrpcStatus): void {
    this.#stream = undefined;
    if (!TRANSIENT.has(status.code)) return this.end(failureOf(status, OBJECT));
    const delayMs = this.#backoff.nextMs();
    const open = (): void => (this.#ended ? undefined : this.#open());
    const reopen = (): void => void this.#beforeReopen().then(open, open);
    this.#cancelReopen = this.#clock.after(delayMs, reopen, { idle: true });
  }

  #onData(bytes: Uint8Array): void {
    let read: { readonly response: WatchResponse; readonly events: Events };
    try {
      read = decodeReply(OBJECT, () => {
        const response = METHODS.watch.response.decode(bytes);
        return { response, events: batchEvents(response) };
      });
    } catch (error) {
      return this.end(asFailure(error, OBJECT));
    }
    this.#handleResponse(read.response, read.events);
  }

  #handleResponse(response: WatchResponse, events: Events): void {
    if (response.canceled) return this.end(this.#cancelError(response));
    if (response.created) {
      this.#backoff.reset();
      const revision = revisionOf(response);
      if (this.#next === 0) this.#next = revision + 1;
      if (!this.#started) this.#sink.started(revision);
      this.#started = true;
      return;
    }
    this.#handleEvents(response, events);
  }

  #handleEvents(response: WatchResponse, all: Events): void {
    const last = all.at(-1)?.kv.modRevision;
    const events = all.slice(this.#skip);
    this.#skip = Math.max(0, this.#skip - all.length);
    if (last === undefined) {
      const revision = revisionOf(response);
      // The revision in the header may be older than the start revision of the watch.
      if (revision < this.#next) return;
      this.#moveTo(revision + 1, 0);
      if (this.#request.progress !== true) return;
      return this.#deliver({ revision, events, partial: false });
    }
    const partial = response.fragment;
    const lastRevisionCount = all.filter((event) => event.kv.modRevision === last).length;
    if (!partial) this.#moveTo(last + 1, 0);
    else
      this.#moveTo(last, last === this.#next ? this.#delivered + events.length : lastRevisionCount);
    if (events.length > 0) this.#deliver({ revision: last, events, partial });
  }

  #moveTo(next: number, delivered: number): void {
    this.#next = next;
    this.#delivered = delivered;
  }

  #deliver(batch: Parameters<WatchSink["batch"]>[0]): void {
    if (!this.#sink.batch(batch)) this.#stream?.pause();
  }

  #cancelError(response: WatchResponse): Failure {
    const { compactRevision, cancelReason } = response;
    const object = OBJECT;
    if (compactRevision > 0) {
      return failure("COMPACTED", {
        object,
        what: `needs revision ${this.#next}, but the oldest available revision is ${compactRevision}`,
        remedy: "Read the range again, then watch from the next revision.",
        details: { compactRevision },
      });
    }
    const what = `was refused: ${cancelReason || "etcd gave no reason"}`;
    if (cancelReason.includes("quorate: MOVED"))
      return failure("MOVED", { object, what, remedy: "Connect to the new store." });
    return failure("INVALID", { object, what, remedy: "Correct the range." });
  }
}
