/**
 * Reads the log of a document, and follows it. It writes nothing.
 *
 * Invariants:
 * - I1 All reads of one state use one revision, so a compaction cannot come between them. If the
 *   backend has dropped that revision, the read starts again.
 * - I2 Each entry begins where the one before it ended. A gap is an error, and is never skipped.
 * - I3 A follower gets each position once, in an update or in a snapshot.
 */
import { type Bytes, toArray } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions, WatchEvent } from "../../../contract/keyspace.ts";
import type { KeyValue, RangeRequest } from "../../../contract/requests.ts";
import { readAndWatch } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { isTemporary } from "../../kit/object/retry-waiting.ts";
import { readBlob } from "./blobs.ts";
import type { DocumentChange, DocumentPosition, LoadedDocument } from "./handle.ts";
import * as layout from "./layout.ts";
import { commit, damaged, keyOf, rangeOf } from "./requests.ts";

const ENTRIES_PER_READ = 1_000;
/** A page ends with the entry that reaches one of the last two limits. */
const PAGE = { entriesPerRead: 100, updates: 10_000, bytes: 1 << 20 };
const ATTEMPTS_MAX = 5;

export interface State {
  readonly revision: number;
  readonly generation: number;
  readonly head: layout.Head;
  readonly snapshot: layout.Snapshot | undefined;
  /** The revision that stored the snapshot, or 0. */
  readonly snapshotRevision: number;
}

/** Reads the records of a document, and `also`, at one revision. Cost: one round trip. */
export async function readState(
  on: PrimitiveObject,
  also: Omit<RangeRequest, "kind">,
  call: CallOptions,
): Promise<State & { readonly kvs: readonly KeyValue[]; readonly count: number }> {
  const own = [layout.DELETIONS, layout.HEAD, layout.SNAPSHOT].map((p) => ({ key: keyOf(on, p) }));
  const success = [...own, also].map((range) => ({ kind: "range", ...range }) as const);
  const { revision, responses } = await commit(on, { success }, call);
  const ranges = responses.filter((each) => each.kind === "range");
  const [deletions, head, snapshot] = ranges.map(({ kvs }) => kvs[0]);
  return {
    revision,
    generation: layout.generationOf(deletions),
    head: head === undefined ? layout.EMPTY_HEAD : layout.headRecord.decode(head),
    snapshot: snapshot && layout.snapshotRecord.decode(snapshot),
    snapshotRevision: snapshot?.modRevision ?? 0,
    kvs: ranges[3]?.kvs ?? [],
    count: ranges[3]?.count ?? 0,
  };
}

/** A deletion also ends the uploads of `generation`. That is a result, and not an error. */
export async function orDeleted<R>(
  on: PrimitiveObject,
  generation: number | undefined,
  call: CallOptions,
  storing: Promise<R>,
  refusal: (now: State) => R,
): Promise<R> {
  try {
    return await storing;
  } catch (error) {
    if (generation === undefined || !QuorateError.is(error, "CANCELLED")) throw error;
    const now = await readState(on, { key: keyOf(on, layout.HEAD) }, call).catch(() => undefined);
    if (now === undefined || now.generation === generation) throw error;
    return refusal(now);
  }
}

/** The updates that follow a position, collected entry by entry. */
class Tail {
  position: number;
  readonly updates: Uint8Array[] = [];
  /** The size of the entries, and the blobs that they refer to. */
  bytes = 0;
  readonly blobs: layout.Blob[] = [];
  /** The revision that stored the last entry. */
  lastRevision = 0;

  constructor(position: number) {
    this.position = position;
  }

  async add(on: PrimitiveObject, kv: KeyValue, revision: number, call: CallOptions): Promise<void> {
    const blob = kv.value.startsWith(layout.INLINE) ? undefined : layout.blobRecord.decode(kv);
    const packed = blob
      ? await readBlob(on, blob, revision, call)
      : toArray(kv.value.slice(1) as Bytes);
    const updates = layout.unpackUpdates(packed) ?? [];
    const wanted = layout.lastPositionOf(kv) - this.position;
    if (!(wanted >= 1 && wanted <= updates.length)) throw this.gap(on);
    for (const update of updates.slice(-wanted)) this.updates.push(update);
    this.position += wanted;
    this.lastRevision = kv.modRevision;
    this.bytes += packed.length;
    if (blob !== undefined) this.blobs.push(blob);
  }

  gap(on: PrimitiveObject): QuorateError {
    return damaged(on, `has no readable update at position ${this.position + 1}`);
  }
}

export interface Log extends State {
  readonly loaded: LoadedDocument;
  readonly tail: Pick<Tail, "bytes" | "blobs" | "lastRevision">;
}

interface Part {
  readonly after?: number | undefined;
  readonly blobsMax?: number;
  readonly isPage?: boolean;
}

/** Repeats `read` if the backend has dropped the revision that it was reading. */
export async function rereading<T>(read: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await read();
    } catch (error) {
      if (!isCompacted(error) || attempt === ATTEMPTS_MAX) throw error;
    }
  }
}

const isCompacted = (error: unknown): boolean => QuorateError.is(error, "COMPACTED");

/**
 * Reads what follows the position `after`. It leaves out a snapshot that is not later. It stops
 * early once it has read `blobsMax` large entries, or with `isPage` at the end of a page.
 */
export function readLog(
  on: PrimitiveObject,
  { signal, timeoutMs }: CallOptions,
  { after = 0, blobsMax = Infinity, isPage = false }: Part = {},
): Promise<Log> {
  const call = { signal, timeoutMs };
  const entries = { ...rangeOf(on, layout.ENTRIES), key: keyOf(on, layout.entryPart(after + 1)) };
  const limit = isPage ? PAGE.entriesPerRead : ENTRIES_PER_READ;
  return rereading(async () => {
    const first = { ...entries, limit, skipCount: true };
    const { kvs, ...state } = await readState(on, first, call);
    const { revision, generation, head, snapshot: stored } = state;
    if (head.position === 0 && (stored ?? kvs[0]) !== undefined) throw damaged(on, "has no head");
    const snapshot =
      stored !== undefined && stored.position > after
        ? { position: stored.position, bytes: await readBlob(on, stored.blob, revision, call) }
        : undefined;
    const tail = new Tail(snapshot?.position ?? after);
    const isDone = (): boolean =>
      tail.position >= head.position ||
      tail.blobs.length >= blobsMax ||
      (isPage && (tail.updates.length >= PAGE.updates || tail.bytes >= PAGE.bytes));
    const add = async (page: readonly KeyValue[]): Promise<void> => {
      for (const kv of page) if (!isDone()) await tail.add(on, kv, revision, call);
    };
    await add(kvs);
    if (!isDone()) {
      const paging = { limit, isSnapshot: true, revision };
      const last = layout.entryPart(tail.position);
      for await (const page of readPages(on, layout.ENTRIES, call, paging, last)) {
        await add(page.kvs);
        if (isDone()) break;
      }
    }
    if (!isDone()) throw tail.gap(on);
    const loaded = { generation, position: tail.position, snapshot, updates: tail.updates };
    return { ...state, tail, loaded };
  });
}

/** Yields what follows `from`, until `signal` aborts or the document is deleted. */
export async function* followLog(
  on: PrimitiveObject,
  from: DocumentPosition | undefined,
  call: CallOptions,
): AsyncGenerator<DocumentChange, void> {
  const { signal } = call;
  const isStopped = (): boolean => signal?.aborted === true;
  const backoff = new Backoff(on.layer);
  const deletions = keyOf(on, layout.DELETIONS);
  const range = { ...rangeOf(on, layout.ENTRIES), key: deletions, without: "delete" } as const;
  let [generation, position] = [from?.generation, from?.position ?? 0];
  const read = (): Promise<Log> => readLog(on, call, { after: position });
  const epoch = epochOf(on.layer);
  while (!isStopped()) {
    try {
      for await (const update of readAndWatch(on, read, range, { signal })) {
        let tail: Pick<LoadedDocument, "position" | "updates">;
        let isDeleted = false;
        if (epoch !== epochOf(on.layer)) return yield { kind: "lost" };
        if (update.kind === "current") {
          tail = update.loaded;
          const { snapshot } = update.loaded;
          generation ??= update.generation;
          if (update.generation > generation) return yield { kind: "deleted" };
          // The follower's position is from before a loss that this connection has not seen.
          if (update.generation < generation || update.head.position < position)
            return yield { kind: "lost" };
          if (snapshot !== undefined) yield { kind: "snapshot", ...snapshot };
        } else {
          const deletion = update.events.find(({ kv }) => kv.key === deletions);
          isDeleted = deletion !== undefined;
          tail = await tailOf(on, position, update.events, deletion?.kv.modRevision, call);
        }
        ({ position } = tail);
        if (tail.updates.length > 0) yield { kind: "updates", position, updates: tail.updates };
        if (isDeleted) return yield { kind: "deleted" };
        backoff.reset();
      }
    } catch (error) {
      if (isStopped()) return;
      const canGoOn = generation !== undefined && (isTemporary(error) || isCompacted(error));
      if (!canGoOn || on.layer.closing.aborted) throw error;
      await backoff.pause(signal);
    }
  }
}

/** Returns the updates of the entries that were stored before the revision `deletedAt`. */
async function tailOf(
  on: PrimitiveObject,
  position: number,
  events: readonly WatchEvent[],
  deletedAt: number | undefined,
  { signal, timeoutMs }: CallOptions,
): Promise<Tail> {
  const tail = new Tail(position);
  const kvs = events.map(({ kv }) => kv).filter((kv) => kv.modRevision < (deletedAt ?? Infinity));
  // The changes of one revision come in any order.
  kvs.sort((a, b) => layout.lastPositionOf(a) - layout.lastPositionOf(b));
  for (const kv of kvs) await tail.add(on, kv, kv.modRevision, { signal, timeoutMs });
  return tail;
}
