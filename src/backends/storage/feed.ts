/**
 * Serves all watches of a connection by polling the history. A commit of this connection starts a
 * poll at once. Otherwise the pause grows while nothing changes.
 *
 * Invariants:
 * - I1 A watch's position advances only over revisions that were read, so an outage loses no event.
 * - I2 One poll runs at a time. It keeps the process alive only while it reads.
 */
import type { Failure } from "../../base/errors.ts";
import { idle, sleep, type Clock } from "../../base/ports/clock.ts";
import type { WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import { checkRevision } from "../../contract/range.ts";
import type { WatchHandle, WatchSink } from "../../contract/watch-stream.ts";
import { covers, type Rows } from "./rows.ts";

const PAUSE_MS_MIN = 5;
const PAUSE_MS_MAX = 100;
const PAUSE_MS_AFTER_ERROR = 1_000;
const PAGE = 128;

interface Watcher {
  readonly request: WatchRequest;
  readonly sink: WatchSink;
  /** The next revision to deliver. Undefined until the watch has started. */
  next?: number;
  isPaused: boolean;
}

export class Feed {
  readonly #clock: Clock;
  readonly #transact: <T>(work: (rows: Rows) => Promise<T>) => Promise<T>;
  readonly #watchers = new Set<Watcher>();
  #wake = new AbortController();
  #isPolling = false;

  constructor(clock: Clock, transact: <T>(work: (rows: Rows) => Promise<T>) => Promise<T>) {
    this.#clock = idle(clock);
    this.#transact = transact;
  }

  add(request: WatchRequest, sink: WatchSink): WatchHandle {
    const watcher: Watcher = { request, sink, isPaused: false };
    this.#watchers.add(watcher);
    this.wake();
    if (!this.#isPolling) void this.#run();
    return {
      resume: () => {
        watcher.isPaused = false;
        this.wake();
      },
      cancel: () => void this.#watchers.delete(watcher),
    };
  }

  wake(): void {
    this.#wake.abort(null);
  }

  endAll(reason: Failure): void {
    for (const watcher of [...this.#watchers]) this.#end(watcher, reason);
  }

  #end(watcher: Watcher, reason: Failure): void {
    this.#watchers.delete(watcher);
    watcher.sink.ended(reason);
  }

  async #run(): Promise<void> {
    this.#isPolling = true;
    for (let pauseMs = PAUSE_MS_MIN; this.#watchers.size > 0;) {
      this.#wake = new AbortController();
      pauseMs = await this.#poll().then(
        (hasNews) => (hasNews ? PAUSE_MS_MIN : Math.min(2 * pauseMs, PAUSE_MS_MAX)),
        () => PAUSE_MS_AFTER_ERROR,
      );
      await sleep(this.#clock, pauseMs, this.#wake.signal);
    }
    this.#isPolling = false;
  }

  /** Reads from the earliest position of any active watch. Returns true if it found a revision. */
  async #poll(): Promise<boolean> {
    const active = [...this.#watchers].filter(({ isPaused }) => !isPaused);
    const { now, first, page } = await this.#transact(async (rows) => {
      const now = { revision: rows.revision, compactRevision: rows.compactRevision };
      const positions = active.map((watcher) => positionOf(watcher, now.revision));
      const first = Math.min(...positions.filter((next) => next >= now.compactRevision));
      return { now, first, page: await rows.history(first, PAGE) };
    });
    for (const watcher of active.filter((each) => this.#watchers.has(each))) {
      const next = positionOf(watcher, now.revision);
      if (watcher.next === undefined) watcher.sink.started(now.revision);
      watcher.next = next;
      const compacted = next <= now.revision && checkRevision(watcher.request.key, next, now);
      if (compacted) this.#end(watcher, compacted);
      else if (next < first + page.length) deliver(watcher, page.slice(next - first), next);
    }
    if (first + page.length <= now.revision) this.wake();
    return page.length > 0;
  }
}

function positionOf({ next, request: { startRevision = 0 } }: Watcher, revision: number): number {
  // Revision 1 is the empty store, and has no changes.
  return next ?? (startRevision > 0 ? Math.max(2, startRevision) : revision + 1);
}

function deliver(watcher: Watcher, page: readonly (readonly WatchEvent[])[], first: number): void {
  const { request, sink } = watcher;
  for (const [at, changes] of page.entries()) {
    const events = changes
      .filter(({ kind, kv }) => kind !== request.without && covers(request, kv.key))
      .map((event) => (request.prevKv === true ? event : { kind: event.kind, kv: event.kv }));
    watcher.next = first + at + 1;
    if (events.length > 0 || (request.progress === true && at === page.length - 1))
      watcher.isPaused = !sink.batch({ revision: first + at, events, partial: false });
    if (watcher.isPaused) return;
  }
}
