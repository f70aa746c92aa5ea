/**
 * Delivers committed changes to watches.
 *
 * Invariants:
 * - I1 From its start revision on, a watch gets every change in its range. Changes arrive in order
 *   and without duplicates. A revision is split only if the watch allows fragments.
 * - I2 A paused watch keeps only a position in the history. It buffers no events.
 * - I3 A watch never skips changes. If compaction removes undelivered changes, the watch ends and
 *   reports the revision to resume from.
 *
 * Source: the watch guarantees of etcd v3 (ordered, unique, reliable, atomic, resumable,
 * bookmarkable).
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import type { Base } from "./base.ts";
import type { Change } from "./effects.ts";
import { RangeWatchers } from "./range-watchers.ts";
import type { Version } from "./versions.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import {
  emptyRange,
  eventOf,
  compactedError,
  matchesWatch,
  Watcher,
  type WatchGroup,
  type HubHandle,
} from "./watcher.ts";

/** Number of changes scanned for one watch before the next watch is served. */
const SLICE_CHANGES = 2_048;
/**
 * Work budget of one `deliver` call, for all watches together. Scanning a change costs one unit,
 * and so does delivering 512 bytes.
 */
const DELIVERY_WORK = 4_096;
/** Work units charged for starting and for removing a watch. */
const START_WORK = 8;
const END_WORK = 4;
const WORK_BYTES_BITS = 9;
/**
 * Maximum number of changes that one `deliver` call matches against the watches. The call may
 * exceed this limit to finish a revision.
 */
const DELIVERY_MARKED = 4_096;
/**
 * A batch ends at this size. It can end in the middle of a revision only if the watch allows
 * fragments.
 */
const BATCH_BYTES = 1.5 * (1 << 20);

/** Maximum size of a batch that is cached for reuse by watches with an identical request. */
const SHARED_BYTES: number = 64 << 10;

export class WatchHub {
  #base: Base;
  /** Single-key watches. Most watched keys have only one watch and need no Set. */
  readonly #byKey = new Map<Bytes, Watcher | Set<Watcher>>();
  readonly #ranges = new RangeWatchers<Watcher>();
  readonly #hinted = new RangeWatchers<Watcher>();
  /** Watchers that have something to do at the next delivery. */
  readonly #pending = new Set<Watcher>();
  readonly #paused = new Set<Watcher>();
  /**
   * Ended watches that await cleanup. Cleanup is deferred, because a closed connection can end many
   * at once.
   */
  readonly #ended: Watcher[] = [];
  readonly #groups = new Map<string, WatchGroup>();
  /**
   * The last revision whose changes were matched against the watches. The affected watches have
   * been queued for delivery.
   */
  #marked: number;
  /** `compactRevision + watchableFrom` when the paused watches were last checked. */
  #checkedCompaction = 0;
  #work = 0;
  #count = 0;
  /**
   * Schedules a `deliver` call. This is needed when work arises without a new log entry, such as
   * when a watch starts.
   */
  readonly #wake: () => void;

  constructor(base: Base, wake: () => void) {
    this.#base = base;
    this.#marked = base.revision;
    this.#wake = wake;
  }

  get count(): number {
    return this.#count;
  }
  get base(): Base {
    return this.#base;
  }

  /**
   * Switches to a newer state of the same store. Each watch continues from its position in the new
   * history.
   */
  replaceBase(base: Base): void {
    this.#base = base;
    this.#checkedCompaction = 0;
    this.#wake();
  }

  open(request: WatchRequest, sink: WatchSink): HubHandle {
    const watcher = new Watcher(this, request, sink, this.#base.revision);
    this.#register(watcher);
    this.#schedule(watcher);
    return watcher;
  }

  /** Implements `Watcher.resume`. */
  resume(watcher: Watcher): void {
    watcher.paused = false;
    this.#paused.delete(watcher);
    this.#schedule(watcher);
  }

  /** Implements `Watcher.progress`. */
  progress(watcher: Watcher): void {
    watcher.wantsProgress = true;
    this.#schedule(watcher);
  }

  /** Implements `Watcher.cancel`. */
  cancel(watcher: Watcher): void {
    this.#remove(watcher);
  }

  /** Queues a hint for each range watch that has asked for hints, and in which `changes` delete a key. */
  hint(changes: readonly Change[]): void {
    const queue = (watcher: Watcher): void => {
      watcher.wantsHint = true;
      this.#schedule(watcher);
    };
    for (const { kind, key } of changes) if (kind === "delete") this.#hinted.visit(key, queue);
  }

  /** Ends all watches with `reason`. */
  endAll(reason: Failure): void {
    for (const watcher of this.#all()) this.#end(watcher, reason);
  }

  /** Sends progress to every watch that requested it and has not seen the current revision. */
  progressAll(): void {
    for (const watcher of this.#all()) {
      if (watcher.request.progress !== true || watcher.next > this.#base.revision) continue;
      watcher.wantsProgress = true;
      this.#pending.add(watcher);
    }
    if (this.#pending.size > 0) this.#wake();
  }

  /** Delivers newly applied changes, up to the work budget. Returns true if work remains. */
  deliver(): boolean {
    this.#markTouched();
    this.#endCompacted();
    this.#work = 0;
    let left = this.#pending.size;
    for (const watcher of this.#pending) {
      // Unfinished watches are re-added at the end of the set. They wait for the next delivery.
      if (left-- === 0 || this.#work >= DELIVERY_WORK) break;
      this.#pending.delete(watcher);
      this.#work++;
      this.#runSlice(watcher);
    }
    this.#cleanUp();
    return this.#pending.size + this.#ended.length > 0 || this.#marked < this.#base.revision;
  }

  /**
   * Cleans up ended watches, using the rest of this delivery's work budget. Cleanup always gets at
   * least a quarter of the full budget.
   */
  #cleanUp(): void {
    const until = Math.max(DELIVERY_WORK, this.#work + DELIVERY_WORK / 4);
    for (; this.#work < until && this.#ended.length > 0; this.#work += END_WORK)
      this.#unregister(this.#ended.pop() as Watcher);
  }

  /**
   * Ends paused watches whose undelivered changes were compacted. This cannot wait until they
   * resume, which may never happen.
   */
  #endCompacted(): void {
    const { compactRevision, watchableFrom } = this.#base.versions;
    // Neither value ever decreases, so an unchanged sum means that nothing more was compacted.
    // Watches that paused since the last call were checked when they paused.
    if (compactRevision + watchableFrom === this.#checkedCompaction) return;
    this.#checkedCompaction = compactRevision + watchableFrom;
    for (const watcher of this.#paused) {
      if (watcher.behind && this.#hasMissedChanges(watcher))
        this.#end(watcher, compactedError(watcher, this.#base.compactRevision));
    }
  }

  /**
   * Reports whether the watch needs changes that were removed. Also returns true for a new watch
   * that starts below the compacted revision.
   */
  #hasMissedChanges(watcher: Watcher): boolean {
    const { compactRevision, watchableFrom } = this.#base.versions;
    return watcher.next < (watcher.hadValidStart ? watchableFrom : compactRevision);
  }

  #schedule(watcher: Watcher): void {
    if (watcher.ended) return;
    this.#pending.add(watcher);
    this.#wake();
  }

  #joinGroup({ key, end, without, prevKv, fragment }: WatchRequest): WatchGroup {
    const how = `${without ?? ""} ${prevKv === true} ${fragment === true}`;
    const name = `${how} ${end === undefined ? "" : `${end.length} ${end}`} ${key}`;
    const known = this.#groups.get(name) ?? { name, watchers: 0, cached: undefined };
    known.watchers++;
    this.#groups.set(name, known);
    return known;
  }

  #register(watcher: Watcher): void {
    this.#count++;
    const { request } = watcher;
    const same = request.end === undefined ? this.#byKey.get(request.key) : undefined;
    if (request.end !== undefined && request.hints === true) this.#hinted.add(watcher);
    if (request.end !== undefined) this.#ranges.add(watcher);
    else if (same === undefined) return void this.#byKey.set(request.key, watcher);
    else if (same instanceof Set) same.add(watcher);
    else {
      same.group = this.#joinGroup(same.request);
      this.#byKey.set(request.key, new Set([same, watcher]));
    }
    watcher.group = this.#joinGroup(request);
  }

  /** Returns all active watches, with range watches first. */
  #all(): readonly Watcher[] {
    const ofKeys = [...this.#byKey.values()].flatMap((same) => [...toIterable(same)]);
    return [...this.#ranges, ...ofKeys].filter(({ ended: over }) => !over);
  }

  #remove(watcher: Watcher): void {
    if (watcher.ended) return;
    watcher.ended = true;
    this.#count--;
    this.#pending.delete(watcher);
    this.#paused.delete(watcher);
    this.#ended.push(watcher);
    this.#wake();
  }

  #unregister(watcher: Watcher): void {
    const { group } = watcher;
    if (group !== undefined && --group.watchers === 0) this.#groups.delete(group.name);
    this.#ranges.delete(watcher);
    this.#hinted.delete(watcher);
    const { key } = watcher.request;
    const same = this.#byKey.get(key);
    const last = same instanceof Set ? same.delete(watcher) && same.size === 0 : same === watcher;
    if (last) this.#byKey.delete(key);
  }

  #end(watcher: Watcher, reason: Failure): void {
    this.#remove(watcher);
    watcher.sink.ended(reason);
  }

  /** Queues the watches that newly applied changes affect. Unaffected watches cost nothing. */
  #markTouched(): void {
    const { versions } = this.#base;
    if (versions.watchableFrom > this.#marked + 1) {
      this.#touchAll(this.#marked + 1);
      this.#marked = Math.max(this.#marked, versions.watchableFrom - 1);
    }
    const first = this.#base.changesFrom(this.#marked + 1);
    for (let at = first; ; at++) {
      const change = this.#base.change(at);
      if (change === undefined) break;
      if (at - first >= DELIVERY_MARKED && change.modRevision > this.#marked) return;
      this.#marked = change.modRevision;
      const same = this.#byKey.get(change.key);
      if (same !== undefined)
        for (const watcher of toIterable(same)) this.#touch(watcher, change.modRevision);
      this.#ranges.visit(change.key, (watcher) => this.#touch(watcher, change.modRevision));
    }
    this.#marked = this.#base.revision;
  }

  /**
   * Queues all watches for delivery. Used when changes were compacted before the hub could tell
   * which watches they affect.
   */
  #touchAll(revision: number): void {
    for (const watcher of this.#all()) {
      if (watcher.next <= this.#base.revision)
        this.#touch(watcher, Math.max(revision, watcher.next));
    }
  }

  #touch(watcher: Watcher, revision: number): void {
    if (watcher.ended || watcher.behind || revision < watcher.next) return;
    watcher.behind = true;
    watcher.next = revision;
    this.#pending.add(watcher);
  }

  #runSlice(watcher: Watcher): void {
    if (!watcher.started && !this.#start(watcher)) return;
    if (watcher.paused) return;
    if (watcher.sink.hasCapacity?.() === false) {
      if (watcher.behind && this.#hasMissedChanges(watcher))
        return this.#end(watcher, compactedError(watcher, this.#base.compactRevision));
      return this.#pause(watcher);
    }
    if (watcher.behind && !this.#catchUp(watcher)) return;
    if (watcher.wantsHint && !watcher.ended) watcher.sink.hint?.();
    watcher.wantsHint = false;
    if (watcher.wantsProgress && !watcher.behind && !watcher.ended) {
      if (this.#marked < this.#base.revision) {
        // The hub has not examined all changes yet, and some may affect this watch. Report progress
        // later.
        this.#pending.add(watcher);
        return;
      }
      watcher.wantsProgress = false;
      const { revision } = this.#base;
      // A watch that starts at a future revision has no progress to report.
      if (watcher.next > revision + 1) return;
      watcher.next = revision + 1;
      this.#send(watcher, { revision, events: [], partial: false });
    }
  }

  #start(watcher: Watcher): boolean {
    const reason = emptyRange(watcher.request);
    if (reason !== undefined) {
      this.#end(watcher, reason);
      return false;
    }
    watcher.started = true;
    this.#work += START_WORK;
    watcher.sink.started(this.#base.revision);
    return !watcher.ended;
  }

  /**
   * Delivers history to one watch. Returns false if the watch paused, ended or needs another slice.
   */
  #catchUp(watcher: Watcher): boolean {
    const compacted = this.#base.compactRevision;
    if (this.#hasMissedChanges(watcher)) {
      this.#end(watcher, compactedError(watcher, compacted));
      return false;
    }
    watcher.hadValidStart = true;
    const { group } = watcher;
    const cached = group?.cached;
    if (
      cached?.next === watcher.next &&
      cached.batch.revision === this.#base.revision &&
      cached.compacted === compacted &&
      watcher.sentOfNext === 0
    ) {
      this.#work += cached.bytes >> WORK_BYTES_BITS;
      return this.#caughtUp(watcher, cached.batch);
    }
    const from = watcher.sentOfNext === 0 ? watcher.next : undefined;
    const own = this.#ownChanges(watcher);
    const changeAt = (at: number): Version | undefined =>
      own === undefined ? this.#base.change(at) : own[at];
    const events: WatchEvent[] = [];
    let bytes = 0;
    let scanned = 0;
    /** The number of events of earlier revisions. */
    let earlier = 0;
    let at = own === undefined ? this.#base.changesFrom(watcher.next) : 0;
    for (let change = changeAt(at); change !== undefined; change = changeAt(++at)) {
      const opensRevision = change.modRevision !== changeAt(at - 1)?.modRevision;
      if (opensRevision && scanned >= SLICE_CHANGES)
        return this.#flush(watcher, events, change.modRevision - 1);
      if (opensRevision) earlier = events.length;
      scanned++;
      this.#work++;
      if (!matchesWatch(watcher.request, change)) continue;
      if (
        watcher.sentOfNext > 0 &&
        change.modRevision === watcher.next &&
        scanned <= watcher.sentOfNext
      )
        continue;
      const event = eventOf(watcher.request, change, compacted);
      const size = change.bytes + (event.prevKv?.value.length ?? 0);
      bytes += size;
      if (bytes > BATCH_BYTES && earlier > 0)
        return this.#flush(watcher, events.slice(0, earlier), change.modRevision - 1);
      if (bytes > BATCH_BYTES && events.length > 0 && watcher.request.fragment === true)
        return this.#fragment(watcher, events, change.modRevision, at);
      events.push(event);
      this.#work += size >> WORK_BYTES_BITS;
    }
    const batch: WatchBatch = { revision: this.#base.revision, events, partial: false };
    const isShared = group !== undefined && group.watchers > 1;
    if (from !== undefined && isShared && bytes <= SHARED_BYTES)
      group.cached = { next: from, compacted, bytes, batch };
    return this.#caughtUp(watcher, batch);
  }

  #caughtUp(watcher: Watcher, batch: WatchBatch): boolean {
    watcher.behind = false;
    watcher.sentOfNext = 0;
    if (watcher.next <= batch.revision) watcher.next = batch.revision + 1;
    return batch.events.length === 0 || this.#send(watcher, batch);
  }

  /**
   * Returns the undelivered changes of a single-key watch, oldest first. Reads the key's version
   * chain to avoid scanning the history. Returns undefined if the chain may be incomplete or is too
   * long.
   */
  #ownChanges(watcher: Watcher): readonly Version[] | undefined {
    const { request, next } = watcher;
    if (request.end !== undefined || request.fragment === true) return undefined;
    if (next <= this.#base.compactRevision) return undefined;
    const own: Version[] = [];
    let at = this.#base.versions.entry(request.key)?.newest;
    for (; at !== undefined && at.modRevision >= next; at = at.older) {
      if (own.length === SLICE_CHANGES) return undefined;
      own.push(at);
    }
    return own.reverse();
  }

  /**
   * Sends the events up to the end of `revision`, and queues the watch to receive the rest later.
   */
  #flush(watcher: Watcher, events: readonly WatchEvent[], revision: number): false {
    watcher.next = revision + 1;
    watcher.sentOfNext = 0;
    this.#pending.add(watcher);
    if (events.length > 0) this.#send(watcher, { revision, events, partial: false });
    return false;
  }

  /** Ends a batch before the change `at`, in the middle of a revision, for a watch that allows it. */
  #fragment(watcher: Watcher, events: readonly WatchEvent[], revision: number, at: number): false {
    watcher.next = revision;
    watcher.sentOfNext = at - this.#base.changesFrom(revision);
    this.#pending.add(watcher);
    this.#send(watcher, { revision, events, partial: true });
    return false;
  }

  #send(watcher: Watcher, batch: WatchBatch): boolean {
    if (watcher.sink.batch(batch)) return true;
    if (!watcher.ended) this.#pause(watcher);
    return false;
  }

  #pause(watcher: Watcher): void {
    watcher.paused = true;
    this.#paused.add(watcher);
    this.#pending.delete(watcher);
  }
}

function toIterable(same: Watcher | Set<Watcher>): Iterable<Watcher> {
  return same instanceof Set ? same : [same];
}
