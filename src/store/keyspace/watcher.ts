/**
 * The state of one watch: its request, its position and its sink. Scheduling and delivery are in
 * `watch-hub.ts`.
 */
import { printable, type Bytes } from "../../base/bytes.ts";
import { failure, type Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import { scanEnd, toKeyValue } from "../../contract/range.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import type { Version } from "./versions.ts";

/** A handle to a watch in this process. */
export interface HubHandle extends WatchHandle {
  /** Requests an empty batch, sent once all current changes have been delivered. */
  progress(): void;
  /** Reports whether all changes matched to this watch so far have been delivered. */
  complete(): boolean;
}

/**
 * A group of watches with identical requests. Watches at the same position share one batch object,
 * so it is built and encoded once.
 */
export interface WatchGroup {
  readonly name: string;
  watchers: number;
  /**
   * The last batch built for the group. It covers the revisions from `next` to `batch.revision`.
   */
  cached:
    | {
        readonly next: number;
        readonly compacted: number;
        readonly bytes: number;
        readonly batch: WatchBatch;
      }
    | undefined;
}

/** The hub methods that a watch calls. */
interface WatcherHub {
  resume(watcher: Watcher): void;
  progress(watcher: Watcher): void;
  cancel(watcher: Watcher): void;
}

/** One watch. It is also its own handle, which saves memory when there are many watches. */
export class Watcher implements HubHandle {
  readonly #hub: WatcherHub;
  readonly request: WatchRequest;
  /** The exclusive end of the range, for `RangeWatchers`. */
  readonly until: Bytes | undefined;
  readonly sink: WatchSink;
  /**
   * The group of identical watches with which this watch shares batches. Undefined if this is the
   * only watch of its key.
   */
  group: WatchGroup | undefined;
  /** The next revision to scan. */
  next: number;
  /**
   * The number of changes of revision `next` that were already handled. It is 0 unless that
   * revision was split across batches.
   */
  sentOfNext = 0;
  started = false;
  paused = false;
  behind = true;
  /**
   * Set once the start revision is known to be readable. After that, missed changes mean that the
   * consumer was too slow.
   */
  hadValidStart: boolean;
  wantsProgress = false;
  wantsHint = false;
  ended = false;

  constructor(hub: WatcherHub, request: WatchRequest, sink: WatchSink, revision: number) {
    const start = request.startRevision ?? 0;
    this.#hub = hub;
    this.request = request;
    this.until = request.end === undefined ? undefined : scanEnd(request.end);
    this.sink = sink;
    this.next = start > 0 ? start : revision + 1;
    this.hadValidStart = start <= 0;
  }
  /** The start of the range, for `RangeWatchers`. */
  get from(): Bytes {
    return this.request.key;
  }
  resume(): void {
    this.#hub.resume(this);
  }
  progress(): void {
    this.#hub.progress(this);
  }
  complete(): boolean {
    return this.started && !this.behind;
  }
  cancel(): void {
    this.#hub.cancel(this);
  }
}

/** Returns an error if the watch's range is empty. */
export function emptyRange({ key, end }: WatchRequest): Failure | undefined {
  if (end === undefined || scanEnd(end) === undefined || key < end) return undefined;
  return failure("INVALID", {
    object: `watch ${printable(key)}`,
    what: "has an empty range",
    remedy: "Give an end that is greater than the key, or omit the end.",
  });
}

function within(request: WatchRequest, key: Bytes): boolean {
  if (request.end === undefined) return key === request.key;
  const end = scanEnd(request.end);
  return key >= request.key && (end === undefined || key < end);
}

export function matchesWatch(request: WatchRequest, change: Version): boolean {
  if (!within(request, change.key)) return false;
  return request.without === undefined || request.without !== (change.deleted ? "delete" : "put");
}

export function eventOf(request: WatchRequest, change: Version, compacted: number): WatchEvent {
  const kind = change.deleted ? "delete" : "put";
  const older = change.older;
  const includesPrevious =
    request.prevKv === true &&
    older !== undefined &&
    !older.deleted &&
    change.modRevision > compacted;
  return {
    kind,
    kv: toKeyValue(change),
    ...(includesPrevious ? { prevKv: toKeyValue(older) } : {}),
  };
}

/**
 * Returns the error for a watch whose changes were compacted. The code is COMPACTED if its start
 * revision was already gone, and SLOW_CONSUMER if it fell behind later.
 */
export function compactedError(watcher: Watcher, compactRevision: number): Failure {
  const object = `watch ${printable(watcher.request.key)}`;
  return failure(watcher.hadValidStart ? "SLOW_CONSUMER" : "COMPACTED", {
    object,
    what: `changes from revision ${watcher.next} on have been compacted, the oldest is ${compactRevision}`,
    remedy: "Read the current state and watch from the next revision.",
    details: { compactRevision, resumeRevision: watcher.next },
  });
}
