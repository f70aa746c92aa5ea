/**
 * Reads a topic from the client. It reads pages until it has caught up. Then one watch delivers the
 * new segments, so a waiting reader gets an event without another round trip. It writes nothing.
 *
 * Invariants:
 * - I1 The events of a partition come in the order of their positions, each at most once.
 * - I2 An event is skipped only if retention has removed it, or if it cannot be read.
 * - I3 Once its first read has succeeded, `fetchEvents` outlasts outages of the backend.
 * - I4 If the store has lost events that a reader has passed, new events take their positions. The
 *   reader then goes back to the first of these. This is the only exception to I1.
 */
import { type Bytes, text } from "../../../base/bytes.ts";
import { fail, type QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions, WatchEvent } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import type { CallTime } from "../../kit/object/call-time.ts";
import { keepingAlive, limitWait, readAndWatch } from "../../kit/object/follow.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { type PrimitiveObject, withObjectName } from "../../kit/object/object.ts";
import { interruptionError, isTemporary } from "../../kit/object/retry-waiting.ts";
import * as layout from "./layout.ts";
import { decodeSegment, lastTimeOf, type StoredEvent } from "./segment.ts";

/** A page ends with the segment that reaches one of these limits. */
const PAGE_BYTES = 512 << 10;
const PAGE_SEGMENTS = 32;

export interface TopicState {
  readonly revision: number;
  /** Undefined if the topic does not exist. */
  readonly settings: layout.Settings | undefined;
  /** The revision that created the topic, or 0. */
  readonly created: number;
  /** A partition without a head has had no event. */
  readonly heads: ReadonlyMap<number, layout.Head>;
}

/** Consecutive events of one partition. */
export interface Fetched {
  readonly partition: number;
  /** It is empty if retention has removed all events before `next`. */
  readonly events: readonly StoredEvent[];
  /** The position that was requested. If the first event is later, the others are gone. */
  readonly from: number;
  /** The position at which the reader continues. */
  readonly next: number;
  /** True if the partition had no further event when it was read. */
  readonly isAtEnd: boolean;
  /** The revision at which the events were read. */
  readonly revision: number;
}

export interface FetchOptions extends CallOptions {
  /** Default: all partitions. */
  readonly partition?: number | undefined;
  /** The position at which to start, by partition. Default: 0. */
  readonly positions?: ReadonlyMap<number, number> | undefined;
  /** If false, it ends at the events that existed when it began. Default: true. */
  readonly follow?: boolean | undefined;
  /** The number of events that the caller wants. A page has no more segments than that. */
  readonly wanted?: number | undefined;
}

/** Reads the settings, and the heads of all partitions or of one. Cost: one round trip. */
export async function readState(
  on: PrimitiveObject,
  { signal, timeoutMs, partition }: CallOptions & Pick<FetchOptions, "partition"> = {},
): Promise<TopicState> {
  const prefix = on.withNamespace(on.prefix);
  const all = layout.headsPrefix(prefix);
  const success: RangeRequest[] = [
    { kind: "range", key: layout.settingsKey(prefix) },
    partition === undefined
      ? { kind: "range", key: all, end: prefixEnd(all), limit: layout.PARTITIONS_MAX }
      : { kind: "range", key: layout.headKey(prefix, partition) },
  ];
  const request = { kind: "txn", compare: [], success, failure: [] } as const;
  const reply = await on.call(request, { signal, timeoutMs });
  const [[stored] = [], kvs = []] = reply.responses.map((each) => ("kvs" in each ? each.kvs : []));
  const heads = new Map<number, layout.Head>();
  for (const kv of kvs) {
    const number = layout.partitionNumber.read(layout.partitionOfHead(kv));
    if (number !== undefined) heads.set(number, layout.headRecord.decode(kv));
  }
  const settings = stored && layout.settingsRecord.decode(stored);
  return { revision: reply.revision, settings, created: stored?.createRevision ?? 0, heads };
}

/** Reads segments from the one that holds `from`. Cost: one round trip. */
async function readSegments(
  on: PrimitiveObject,
  partition: number,
  from: number,
  limit: number,
  { signal, timeoutMs }: CallOptions,
): Promise<{
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly revision: number;
}> {
  const prefix = on.withNamespace(on.prefix);
  const key = layout.segmentKey(prefix, partition, from);
  const end = prefixEnd(layout.segmentsPrefix(prefix, partition));
  const request = {
    kind: "range",
    key,
    end,
    limit,
    pageBytes: PAGE_BYTES,
    skipCount: true,
  } as const;
  return await withObjectName(on, on.layer.keyspace.call(request, { signal, timeoutMs }));
}

/** Returns when the first event from `position` on was appended, if any. Cost: one round trip. */
export async function timeAt(
  on: PrimitiveObject,
  partition: number,
  position: number,
  options: CallOptions,
): Promise<number | undefined> {
  const [kv] = (await readSegments(on, partition, position, 1, options)).kvs;
  return kv && decodeSegment(kv.value, position, layout.endOfSegment(kv))[0]?.timeMs;
}

/**
 * Returns the position of the first event that was appended at `atMs` or later, or else the next
 * position. An event that was stored after the revision `storedAfter` counts as later, whatever its
 * time is. Cost: a binary search, with one round trip per step.
 */
export async function positionAt(
  on: PrimitiveObject,
  partition: number,
  head: layout.Head,
  atMs: number,
  options: CallOptions = {},
  storedAfter = Infinity,
): Promise<number> {
  // All events before `low` are earlier. No event in [high, found) exists, and `found` is not earlier.
  let low = head.first;
  let high = head.next;
  let found = head.next;
  const mayExist = atMs <= head.lastMs || storedAfter < Infinity;
  for (let middle = low; low < high && mayExist; middle = Math.floor((low + high) / 2)) {
    const [kv] = (await readSegments(on, partition, middle, 1, options)).kvs;
    const end = kv === undefined ? NaN : layout.endOfSegment(kv);
    const isNew = (kv?.createRevision ?? 0) > storedAfter;
    if (kv !== undefined && end > middle && !isNew && lastTimeOf(kv.value) < atMs) {
      low = end;
      continue;
    }
    const events = decodeSegment(kv?.value ?? "", low, end);
    let at = events.findIndex(({ timeMs }) => timeMs >= atMs);
    // Only a merge puts earlier events into a new segment.
    if (isNew && (kv?.version === 1 || at < 0)) at = 0;
    found = Math.min(found, events[at]?.position ?? found);
    if (at > 0) break;
    high = Math.min(middle, found);
  }
  return found;
}

/**
 * Yields the events of a topic, and waits for new ones until `signal` aborts. Partitions take
 * turns. Throws CANCELLED if it finds that the topic was deleted. Cost: two round trips per page
 * while it is behind, and then one watch.
 */
export async function* fetchEvents(
  on: PrimitiveObject,
  options: FetchOptions = {},
): AsyncGenerator<Fetched, void> {
  const reader = new Reader(on, options);
  const backoff = new Backoff(on.layer);
  const isStopped = (): boolean => options.signal?.aborted === true;
  while (!isStopped()) {
    try {
      const { revision, isBehind } = yield* reader.readPages();
      backoff.reset();
      if (isBehind) continue;
      if (options.follow === false) return;
      yield* reader.watch(revision);
    } catch (error) {
      if (isStopped()) return;
      if (!reader.hasBegun || on.layer.closing.aborted || !isTemporary(error)) throw error;
      await backoff.pause(options.signal);
    }
  }
}

type CallRead = Omit<FetchOptions, "follow">;

/** Yields the events that exist now. Unlike `fetchEvents`, it throws every error of the backend. */
export async function* fetchExisting(
  on: PrimitiveObject,
  options: CallRead,
): AsyncGenerator<Fetched, void> {
  const reader = new Reader(on, { ...options, follow: false });
  for (let isBehind = true; isBehind;) ({ isBehind } = yield* reader.readPages());
}

/**
 * For a call that returns one page, and so ends the loop when it has events. Yields the events that
 * exist, and then waits as long as `time` allows. Throws ABORTED and TIMEOUT (both definite).
 */
export async function* fetchOrWait(
  on: PrimitiveObject,
  options: CallRead,
  time: CallTime,
): AsyncGenerator<Fetched, void> {
  const { signal } = options;
  yield* fetchExisting(on, options);
  const waiting = limitWait(on.layer, signal, time.waitMs);
  try {
    const pages = fetchEvents(on, { ...options, signal: waiting.signal });
    if (time.waitMs > 0) yield* keepingAlive(on.layer, pages);
  } finally {
    waiting.stop();
  }
  if (signal?.aborted === true) throw interruptionError(on, signal);
  if (time.hasTimedOut) throw time.timeoutError(on.object, "no event came", on.layer.keyspace);
}

class Reader {
  readonly #on: PrimitiveObject;
  readonly #options: FetchOptions;
  readonly #positions: Map<number, number>;
  #first: TopicState | undefined;
  /** A revision at which the topic existed, or 0. */
  #existedAt = 0;
  /** The revision of the latest page. The watch may repeat segments up to it. */
  #readAt = 0;
  #epoch: number;
  /** No event that the reader has passed is later than these. */
  #seen = { revision: 0, timeMs: 0 };

  constructor(on: PrimitiveObject, options: FetchOptions) {
    this.#on = on;
    this.#options = options;
    this.#positions = new Map(options.positions);
    this.#epoch = epochOf(on.layer);
  }

  get hasBegun(): boolean {
    return this.#first !== undefined;
  }

  /** Reads one page of each partition that has new events. */
  async *readPages(): AsyncGenerator<Fetched, { revision: number; isBehind: boolean }> {
    const epoch = epochOf(this.#on.layer);
    const state = await readState(this.#on, this.#options);
    if (epoch !== this.#epoch) await this.#goBack(state, epoch);
    if (this.#isOutdated) return { revision: 0, isBehind: true };
    for (const { lastMs } of state.heads.values()) this.#saw(state.revision, lastMs);
    const isSame = state.created !== 0 && state.created <= this.#existedAt;
    if (this.#existedAt !== 0 && !isSame) throw this.#deleted();
    this.#existedAt = state.created;
    this.#first ??= state;
    const isBounded = this.#options.follow === false;
    const { heads } = isBounded ? this.#first : state;
    let isBehind = false;
    for (const [partition, head] of heads) {
      const from = this.#positions.get(partition) ?? 0;
      if (from >= head.next) continue;
      const limit = Math.min(segmentsInPage(head), this.#options.wanted ?? Infinity);
      const page = await readSegments(this.#on, partition, from, limit, this.#options);
      if (this.#isOutdated) return { revision: 0, isBehind: true };
      this.#readAt = page.revision;
      const fetched = this.#take(partition, page, isBounded ? head.next : Infinity);
      // If the page is the last, the positions up to the head have no events.
      const hasMore = page.more && fetched.next > from;
      const next = hasMore ? fetched.next : Math.max(fetched.next, head.next);
      this.#positions.set(partition, next);
      isBehind ||= next < head.next;
      yield { ...fetched, next, isAtEnd: !hasMore };
    }
    return { revision: state.revision, isBehind };
  }

  /** Yields the events after `revision`. Returns when the reader must read the state again. */
  async *watch(revision: number): AsyncGenerator<Fetched, void> {
    const on = this.#on;
    const { partition, signal } = this.#options;
    const key: Bytes = layout.segmentsPrefix(on.withNamespace(on.prefix), partition);
    const nothing = (): Promise<{ revision: number }> => Promise.resolve({ revision });
    const range = { key, end: prefixEnd(key) };
    for await (const update of readAndWatch(on, nothing, range, { signal, after: revision })) {
      if (update.kind === "current") return;
      this.#existedAt ||= update.events.find(({ kind }) => kind === "put")?.kv.modRevision ?? 0;
      if (this.#areSuspect(update.events)) return;
      const byPartition = new Map<number, KeyValue[]>();
      for (const { kind, kv } of update.events) {
        const number = layout.partitionNumber.read(layout.partitionOfSegment(kv));
        if (kind === "delete" || number === undefined) continue;
        if (byPartition.get(number)?.push(kv) === undefined) byPartition.set(number, [kv]);
      }
      for (const [number, kvs] of byPartition) {
        if (this.#isOutdated) return;
        // The changes of one revision come in any order.
        kvs.sort((a, b) => layout.endOfSegment(a) - layout.endOfSegment(b));
        const fetched = this.#take(number, { kvs, revision: update.revision }, Infinity);
        this.#positions.set(number, fetched.next);
        if (fetched.next > fetched.from) yield fetched;
      }
    }
  }

  /**
   * Reports whether changes may mean that the topic was deleted: the last segment of a partition is
   * gone, or a new segment has earlier positions.
   */
  #areSuspect(events: readonly WatchEvent[]): boolean {
    const lastEnds = new Map<number, number>();
    return events.some(({ kind, kv }) => {
      const partition = layout.partitionOfSegment(kv);
      const end = layout.endOfSegment(kv);
      const position = this.#positions.get(partition) ?? 0;
      if (kind === "delete") return end === position || end === lastEnds.get(partition);
      lastEnds.set(partition, Math.max(end, lastEnds.get(partition) ?? position));
      return kv.version === 1 && kv.modRevision > this.#readAt && startOf(kv) < position;
    });
  }

  get #isOutdated(): boolean {
    return this.#epoch !== epochOf(this.#on.layer);
  }

  #saw(revision: number, timeMs = 0): void {
    this.#seen.revision = Math.max(this.#seen.revision, revision);
    this.#seen.timeMs = Math.max(this.#seen.timeMs, timeMs);
  }

  /** Moves each position back to the first event that the store has got since it lost writes. */
  async #goBack(state: TopicState, epoch: number): Promise<void> {
    const { revision, timeMs } = this.#seen;
    for (const [partition, position] of this.hasBegun ? this.#positions : []) {
      const head = state.heads.get(partition) ?? layout.EMPTY_HEAD;
      const first = await positionAt(
        this.#on,
        partition,
        head,
        timeMs + 1,
        this.#options,
        revision,
      );
      this.#positions.set(partition, Math.min(position, first));
    }
    this.#first &&= state;
    this.#epoch = epoch;
    this.#existedAt = 0;
    this.#seen = { revision: 0, timeMs: 0 };
  }

  #take(
    partition: number,
    { kvs, revision }: { readonly kvs: readonly KeyValue[]; readonly revision: number },
    endMax: number,
  ): Fetched {
    const from = this.#positions.get(partition) ?? 0;
    const events: StoredEvent[] = [];
    let next = from;
    for (const kv of kvs) {
      const end = Math.min(layout.endOfSegment(kv), endMax);
      if (!(end > next)) continue;
      for (const event of decodeSegment(text(kv.value), next, end)) events.push(event);
      next = end;
    }
    this.#saw(revision, events.at(-1)?.timeMs);
    return { partition, events, from, next, isAtEnd: true, revision };
  }

  #deleted(): QuorateError {
    const remedy = "Start a new reader if the topic is used again.";
    return fail("CANCELLED", { object: this.#on.object, what: "was deleted", remedy });
  }
}

/** etcd cannot limit a page in bytes. So a partition with large events gets fewer segments in a page. */
function segmentsInPage({ bytes, first, next }: layout.Head): number {
  const eventBytes = bytes / Math.max(1, next - first);
  return Math.min(PAGE_SEGMENTS, Math.ceil(PAGE_BYTES / eventBytes));
}

/** Returns the position in the first mark of a segment. */
function startOf({ value }: KeyValue): number {
  return Number.parseInt(value.slice(1, 18), 10);
}
