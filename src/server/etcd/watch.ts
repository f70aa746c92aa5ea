/**
 * `etcdserverpb.Watch`: multiplexes many watches on one stream.
 *
 * Invariants:
 * - I1 A watch's `created` response precedes its first event. Nothing follows its cancellation.
 * - I2 All events of a revision are in one message, unless the watch allows fragments.
 * - I3 For a client that stops reading, the server keeps each watch's position instead of buffering
 *   events. If compaction passes that position, the watch is cancelled. The response tells the
 *   client from which revision it can resume.
 *
 * Source: etcd `api/v3rpc/watch.go`.
 */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError, type ErrorCode, type Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchEvent } from "../../contract/keyspace.ts";
import { OPEN_END } from "../../contract/requests.ts";
import type { HubHandle } from "../../store/keyspace/watcher.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import {
  METHODS,
  type Event,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../wire/etcd/messages.ts";
import { statusOf } from "../grpc/etcd-statuses.ts";
import { GRPC, type RpcStatus } from "../grpc/status.ts";
import type { Init } from "../../wire/protobuf.ts";
import { stream, type Incoming, type Outgoing, type StreamMethod } from "../grpc/method.ts";
import { watchCostMs } from "../../store/service/fair-scheduler.ts";
import type { EtcdContext } from "./context.ts";
import { endOf } from "./requests.ts";
import { Progress, type TrackedWatch } from "./watch-progress.ts";

/**
 * Number of paused watches to resume when the send buffer drains. Each resumed watch resumes
 * another while the buffer has space.
 */
const RESUME_BATCH = 64;
/**
 * The watch id for responses that belong to no watch: progress responses and rejections of create
 * requests.
 */
const NO_WATCH = -1;
const NO_PUT = 0;
const NO_DELETE = 1;

const REFUSED = {
  emptyRange: "mvcc: watcher range is empty",
  duplicate: "mvcc: duplicate watch ID provided on the WatchStream",
  past: "etcdserver: mvcc: required revision has been compacted",
} as const;

export function watchMethods(context: EtcdContext): readonly (readonly [string, StreamMethod])[] {
  const messages = new EventCache();
  return [stream(METHODS.watch, (outgoing) => new WatchStream(context, messages, outgoing))];
}

/** The stream operations that a watch uses. */
interface WatchOwner {
  /** Returns whether the stream can send more. If not, pauses `watch` until the stream drains. */
  hasCapacity(watch: Watch): boolean;
  batch(watch: Watch, batch: WatchBatch): void;
  ended(watch: Watch, reason: Failure): void;
}

/** One watch. A class uses less memory than closures, and there may be very many watches. */
class Watch implements TrackedWatch, WatchSink {
  readonly #owner: WatchOwner;
  readonly id: number;
  readonly notify: boolean;
  readonly from: number;
  /** True if the client filtered out both puts and deletes, so the watch sends no events. */
  readonly filtersAll: boolean;
  handle: HubHandle | undefined;

  constructor(owner: WatchOwner, id: number, { filters, ...request }: WatchCreateRequest) {
    this.#owner = owner;
    this.id = id;
    this.notify = request.progressNotify;
    this.from = request.startRevision;
    this.filtersAll = filters.includes(NO_PUT) && filters.includes(NO_DELETE);
  }
  requestProgress(): void {
    this.handle?.progress();
  }
  complete(): boolean {
    return this.handle?.complete() ?? false;
  }
  started(): void {}
  hasCapacity(): boolean {
    return this.#owner.hasCapacity(this);
  }
  batch(batch: WatchBatch): boolean {
    this.#owner.batch(this, batch);
    return true;
  }
  ended(reason: Failure): void {
    this.#owner.ended(this, reason);
  }
}

class WatchStream implements Incoming<WatchRequest> {
  readonly #context: EtcdContext;
  readonly #messages: EventCache;
  readonly #outgoing: Outgoing<WatchResponse>;
  readonly #owner: WatchOwner = {
    hasCapacity: (watch) => {
      if (this.#full) this.#paused.add(watch);
      else this.#resumeNext();
      return !this.#full;
    },
    batch: (watch, batch) => this.#batch(watch, batch),
    ended: (watch, reason) => this.#ended(watch, reason),
  };
  readonly #watches = new Map<number, Watch>();
  readonly #paused = new Set<Watch>();
  /** A cursor into `#paused`, kept to avoid scanning the set from its start each time. */
  #nextPaused: IterableIterator<Watch>;
  readonly #progress: Progress<Watch>;
  #nextId = 0;
  /** True while the send buffer is full. */
  #full = false;
  #stopTicking: (() => void) | undefined;

  constructor(context: EtcdContext, messages: EventCache, outgoing: Outgoing<WatchResponse>) {
    this.#context = context;
    this.#messages = messages;
    this.#outgoing = outgoing;
    this.#nextPaused = this.#paused.values();
    this.#progress = new Progress(
      () => this.#watches.values(),
      (revision) => this.#send(NO_WATCH, revision, {}),
    );
  }

  received({ create, cancel, progress }: WatchRequest): void {
    if (create !== undefined) this.#create(create);
    else if (cancel !== undefined) this.#cancel(cancel.watchId);
    else if (progress !== undefined) this.#progress.request(this.#currentRevision());
  }

  /** Does nothing, because watches continue after the client has finished sending. */
  finished(): void {}

  drained(): void {
    this.#full = false;
    for (let tried = 0; tried < RESUME_BATCH; tried++) this.#resumeNext();
  }

  /**
   * Resumes one paused watch. Resuming all at once would fill the buffer and pause most of them
   * again.
   */
  #resumeNext(): void {
    if (this.#paused.size === 0) return;
    let next = this.#nextPaused.next();
    if (next.done === true) {
      this.#nextPaused = this.#paused.values();
      next = this.#nextPaused.next();
    }
    if (next.done === true) return;
    this.#paused.delete(next.value);
    next.value.handle?.resume();
  }

  closed(): void {
    this.#stopTicking?.();
    for (const watch of this.#watches.values()) watch.handle?.cancel();
    this.#watches.clear();
    this.#paused.clear();
  }

  #currentRevision(): number {
    return this.#context.driver.status().revision;
  }

  #send(watchId: number, revision: number, rest: Init<WatchResponse>): void {
    const header = this.#context.header(revision);
    this.#full = !this.#outgoing.send({ header, watchId, ...rest });
  }

  #create(request: WatchCreateRequest): void {
    const revision = this.#currentRevision();
    const key = request.key === "" ? ("\0" as Bytes) : request.key;
    const end = endOf(request.rangeEnd);
    const refused = this.#validate(request, key, end) ?? this.#checkPermission(key, end);
    if (refused !== undefined) {
      const rest = { created: true, canceled: true, cancelReason: refused };
      this.#send(NO_WATCH, revision, rest);
      return;
    }
    const { filters, prevKv, fragment, startRevision } = request;
    const id = request.watchId === 0 ? this.#freeId() : request.watchId;
    const watch = new Watch(this.#owner, id, request);
    this.#watches.set(watch.id, watch);
    this.#outgoing.charge?.(watchCostMs(this.#watches.size));
    if (watch.notify) this.#tick();
    this.#send(watch.id, revision, { created: true });
    const without = filters.includes(NO_PUT)
      ? "put"
      : filters.includes(NO_DELETE)
        ? "delete"
        : undefined;
    watch.handle = this.#context.driver.watch(
      { key, end, startRevision, without, prevKv, fragment },
      watch,
    );
  }

  #validate(request: WatchCreateRequest, key: Bytes, end: Bytes | undefined): string | undefined {
    if (end !== undefined && end !== OPEN_END && key >= end) return REFUSED.emptyRange;
    if (request.watchId !== 0 && this.#watches.has(request.watchId)) return REFUSED.duplicate;
    return request.startRevision < 0 ? REFUSED.past : undefined;
  }

  /**
   * Checks that the caller has permission to watch the range. If not, returns etcd's cancel reason.
   */
  #checkPermission(key: Bytes, end: Bytes | undefined): string | undefined {
    const refused = this.#context.driver.authorize({ kind: "watch", key, end });
    return refused === undefined ? undefined : formatStatus(statusOf(new QuorateError(refused)));
  }

  #freeId(): number {
    while (this.#watches.has(this.#nextId)) this.#nextId++;
    return this.#nextId++;
  }

  #batch(watch: Watch, { revision, events, partial }: WatchBatch): void {
    if (events.length === 0) {
      if (this.#progress.confirmed(watch, revision)) this.#send(watch.id, revision, {});
      return;
    }
    if (watch.filtersAll) return;
    this.#progress.delivered(watch);
    this.#send(watch.id, revision, { events: this.#messages.of(events), fragment: partial });
  }

  #cancel(id: number): void {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    watch.handle?.cancel();
    this.#remove(watch);
    this.#send(id, this.#currentRevision(), { canceled: true });
  }

  #ended(watch: Watch, reason: Failure): void {
    this.#remove(watch);
    const compactRevision = Number(reason.details?.["compactRevision"] ?? 0);
    if (compactRevision > 0)
      return this.#send(watch.id, this.#currentRevision(), { canceled: true, compactRevision });
    const status = statusOf(new QuorateError(reason));
    if (!CANCELS_ONE.has(reason.code)) return this.#outgoing.end(status);
    this.#send(watch.id, this.#currentRevision(), {
      canceled: true,
      cancelReason: formatStatus(status),
    });
  }

  #remove(watch: Watch): void {
    this.#watches.delete(watch.id);
    // Paused watches resume one another in a chain. Removing an active watch could break the chain,
    // so resume the next watch here.
    if (!this.#paused.delete(watch) && !this.#full) this.#resumeNext();
    this.#progress.remove(watch);
  }

  /** Starts the timer for progress notifications. */
  #tick(): void {
    this.#stopTicking ??= this.#context.clock.after(
      this.#context.settings.watchProgressMs,
      () => {
        this.#stopTicking = undefined;
        this.#progress.notifyIdle();
        this.#tick();
      },
      { idle: true },
    );
  }
}

/**
 * Caches the last converted batch of events, because watches on the same range receive the same
 * batch.
 */
class EventCache {
  #events: readonly WatchEvent[] = [];
  #messages: readonly Init<Event>[] = [];

  of(events: readonly WatchEvent[]): readonly Init<Event>[] {
    if (events !== this.#events) {
      this.#messages = events.map(eventOf);
      this.#events = events;
    }
    return this.#messages;
  }
}

/** Errors that cancel one watch but leave its stream open. */
const CANCELS_ONE: ReadonlySet<ErrorCode> = new Set([
  "PERMISSION_DENIED",
  "UNAUTHENTICATED",
  "AUTH_STALE",
  "OVERLOADED",
]);

/** Formats a status as grpc-go does. */
function formatStatus({ code, message }: RpcStatus): string {
  return `rpc error: code = ${CODE_NAMES[code] ?? "Unknown"} desc = ${message}`;
}
const CODE_NAMES: Readonly<Record<number, string>> = {
  [GRPC.invalidArgument]: "InvalidArgument",
  [GRPC.permissionDenied]: "PermissionDenied",
  [GRPC.resourceExhausted]: "ResourceExhausted",
  [GRPC.unauthenticated]: "Unauthenticated",
};

function eventOf({ kind, kv, prevKv }: WatchEvent): Init<Event> {
  return { type: kind === "delete" ? 1 : 0, kv, prevKv };
}
