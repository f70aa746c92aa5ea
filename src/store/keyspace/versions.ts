/**
 * In-memory multi-version storage for all keys, with the history of changes that watches read.
 *
 * Invariants:
 * - I1 A key's versions are linked from newest to oldest.
 * - I2 `history` holds every change since `watchableFrom`, ordered by revision and position in the
 *   transaction. It shares its objects with the version chains. After a compaction, `watchableFrom`
 *   ≤ `compactRevision`, so a watch can start at the compacted revision.
 * - I3 Only compaction removes a key from the index. It does so once the key is absent from every
 *   readable revision.
 * - I4 Live and deleted keys are in separate maps. Locks and queues leave thousands of deleted
 *   keys, and reads of the current revision must not scan them.
 *
 * Leases, callers, quotas and command evaluation are in other modules.
 *
 * Source: the data model of etcd v3 (mvcc).
 */
import { assert } from "../../base/assert.ts";
import { after, type Bytes } from "../../base/bytes.ts";
import { HashIndex } from "../../base/hash-index.ts";
import { OrderedMap, type AscendingBuilder } from "../../base/ordered-map.ts";
import { Sequence } from "../../base/sequence.ts";
import type { KeyValue } from "../../contract/requests.ts";

/**
 * Bytes counted per version in addition to its key and value. Covers the object and its slot in the
 * history.
 */
export const VERSION_OVERHEAD_BYTES = 96;
/** The further bytes of a version that has a lease, for the id and its place among the lease's keys. */
const LEASED_BYTES = 40;

/** Returns the bytes of quota that a version takes. */
export function versionBytes({
  key,
  value,
  lease,
}: Pick<KeyValue, "key" | "value" | "lease">): number {
  return key.length + value.length + VERSION_OVERHEAD_BYTES + (lease === 0n ? 0 : LEASED_BYTES);
}

/** One version of a key; `version` 0 marks a deletion. */
export class Version implements KeyValue {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: bigint;
  /** The previous version, until compaction removes it. */
  older: Version | undefined;

  constructor(kv: KeyValue, older: Version | undefined) {
    this.key = kv.key;
    this.value = kv.value;
    this.createRevision = kv.createRevision;
    this.modRevision = kv.modRevision;
    this.version = kv.version;
    this.lease = kv.lease;
    this.older = older;
  }

  get deleted(): boolean {
    return this.version === 0;
  }
  get bytes(): number {
    return versionBytes(this);
  }
}

/** A version that a move has brought from another store. It is not in the history. */
export class Adopted extends Version {
  /** Counts the adoptions of this process, from 1. */
  readonly ordinal: number;

  constructor(kv: KeyValue, older: Version | undefined, ordinal: number) {
    super(kv, older);
    this.ordinal = ordinal;
  }
}

/** A key and its newest version. */
export interface KeyEntry {
  newest: Version;
  /** A small integer below `Versions.slots` that is unique among the current entries. */
  readonly slot: number;
}

/** Number of entries and versions that `walk` visits in one step. */
const WORK_PER_STEP = 512;
/**
 * Number of changes that compaction visits in one step. Each change may require deleting a key from
 * both the hash index and the sorted index.
 */
const COMPACTED_PER_STEP = 256;

/**
 * Returns the newest version at or before `revision`, or undefined if the key did not exist then.
 */
export function visibleAt(entry: KeyEntry, revision: number): Version | undefined {
  let at: Version | undefined = entry.newest;
  while (at !== undefined && at.modRevision > revision) at = at.older;
  return at === undefined || at.deleted ? undefined : at;
}

/**
 * Like `visibleAt`, but runs in steps, because a key may have a million versions. The caller must
 * protect `revision` from compaction with `Base.pin`.
 */
export function* visibleWork(
  entry: KeyEntry | undefined,
  revision: number,
): Generator<undefined, Version | undefined> {
  let at = entry?.newest;
  for (let work = 0; at !== undefined && at.modRevision > revision; at = at.older)
    if (++work % WORK_PER_STEP === 0) yield;
  return at === undefined || at.deleted ? undefined : at;
}

export class Versions {
  readonly #index = new HashIndex<KeyEntry>((entry) => entry.newest.key);
  #live: OrderedMap<KeyEntry> = new OrderedMap();
  /** Keys whose newest version is a deletion. */
  readonly #deleted: OrderedMap<KeyEntry> = new OrderedMap();
  #loading: AscendingBuilder<KeyEntry> | undefined;
  /** The log of changes. */
  readonly #history = new Sequence<Version>();
  /**
   * The position in `#history` at which compaction continues. Compaction has already removed the
   * versions that earlier changes replaced. Never less than `#history.start`.
   */
  #compactPosition = 0;
  readonly #freeSlots = new Sequence<number>();
  #slots = 0;
  #watchableFrom = 0;
  #bytes = 0;
  #liveBytes = 0;
  #liveKeys = 0;
  /** Maps a deletion that awaits compaction to the adopted version that follows it. */
  readonly #adoptedAfter = new Map<Version, Adopted>();
  adoptions = 0;
  revision = 1;
  compactRevision = 0;

  /** Bytes of all versions kept, with their overhead. */
  get bytes(): number {
    return this.#bytes;
  }
  get liveKeys(): number {
    return this.#liveKeys;
  }
  /** Bytes of superseded versions and deletions, which compaction can free. */
  get historyBytes(): number {
    return this.#bytes - this.#liveBytes;
  }
  /** The history holds every change from this revision on. */
  get watchableFrom(): number {
    return this.#watchableFrom;
  }
  /** How many changes can be watched. */
  get historyLength(): number {
    return this.#history.end - this.#history.start;
  }

  /** The length needed for an array that is indexed by `KeyEntry.slot`. */
  get slots(): number {
    return this.#slots;
  }

  get(key: Bytes): Version | undefined {
    const newest = this.#index.get(key)?.newest;
    return newest === undefined || newest.deleted ? undefined : newest;
  }

  entry(key: Bytes): KeyEntry | undefined {
    return this.#index.get(key);
  }

  /** Visits the entries of the live keys in [from, end), in key order. */
  scanLive(from: Bytes, end: Bytes | undefined, visit: (entry: KeyEntry) => boolean): boolean {
    return this.#live.scan(from, end, (_key, entry) => visit(entry));
  }

  /** Like `scanLive`, but includes deleted keys. */
  scan(from: Bytes, end: Bytes | undefined, visit: (entry: KeyEntry) => boolean): boolean {
    const deleted = this.#deleted.cursor(from);
    const visitDeleted = (upTo: string | undefined): boolean => {
      for (; deleted.key !== undefined; deleted.next()) {
        if (upTo !== undefined && deleted.key >= upTo) return true;
        if (!visit(deleted.value as KeyEntry)) return false;
      }
      return true;
    };
    const passed = this.#live.scan(from, end, (key, entry) => visitDeleted(key) && visit(entry));
    return passed && visitDeleted(end);
  }

  /**
   * Returns the entries of the first `limit` keys in [from, end), in key order. To get the next
   * page, start after the last key returned.
   */
  page(from: Bytes, end: Bytes | undefined, limit: number): readonly KeyEntry[] {
    const entries: KeyEntry[] = [];
    this.scan(from, end, (entry) => entries.push(entry) < limit);
    return entries;
  }

  #livePage(from: Bytes, end: Bytes | undefined, limit: number): readonly KeyEntry[] {
    const entries: KeyEntry[] = [];
    this.scanLive(from, end, (entry) => entries.push(entry) < limit);
    return entries;
  }

  /**
   * Visits each key in [from, end) in order, and passes its version at `revision` to `visit`. The
   * caller must protect the revision from compaction with `Base.pin`.
   *
   * Work is counted in units. Each key and each skipped version costs one unit, and `visit` returns
   * the cost of its own work, or undefined to stop. The generator pauses about every 512 units.
   */
  *walk(
    from: Bytes,
    end: Bytes | undefined,
    revision: number,
    visit: (version: Version) => number | undefined,
  ): Generator<undefined, undefined> {
    let work = 0;
    for (let next: Bytes | undefined = from; next !== undefined;) {
      const page: readonly KeyEntry[] =
        revision === this.revision
          ? this.#livePage(next, end, WORK_PER_STEP)
          : this.page(next, end, WORK_PER_STEP);
      for (const entry of page) {
        let at: Version | undefined = entry.newest;
        while (at !== undefined && at.modRevision > revision) {
          at = at.older;
          if (++work < WORK_PER_STEP) continue;
          work = 0;
          yield;
        }
        const cost = at === undefined || at.deleted ? 0 : visit(at);
        if (cost === undefined) return undefined;
        work += 1 + cost;
        if (work < WORK_PER_STEP) continue;
        work = 0;
        yield;
      }
      next = page.length < WORK_PER_STEP ? undefined : after((page.at(-1) as KeyEntry).newest.key);
    }
    return undefined;
  }

  put(key: Bytes, value: Bytes, lease: bigint, revision: number): Version {
    const entry = this.#index.get(key);
    const before = entry?.newest;
    const created = before === undefined || before.deleted;
    const version = new Version(
      {
        key: before?.key ?? key,
        value,
        createRevision: created ? revision : before.createRevision,
        modRevision: revision,
        version: created ? 1 : before.version + 1,
        lease,
      },
      before,
    );
    if (created) this.#liveKeys++;
    this.#append(version, entry);
    return version;
  }

  delete(key: Bytes, revision: number): Version {
    const entry = this.#index.get(key);
    assert(entry !== undefined && !entry.newest.deleted, "delete: the key must exist");
    const gone = {
      key: entry.newest.key,
      value: "" as Bytes,
      createRevision: 0,
      modRevision: revision,
      version: 0,
      lease: 0n,
    };
    const version = new Version(gone, entry.newest);
    this.#liveKeys--;
    this.#append(version, entry);
    return version;
  }

  /** Adds a key that does not exist. Its revisions must be below the compacted revision. */
  adopt(kv: KeyValue): void {
    const entry = this.#index.get(kv.key);
    assert(entry?.newest.deleted !== false, "adopt: the key must not exist");
    const version = new Adopted(kv, entry?.newest, ++this.adoptions);
    if (entry !== undefined) this.#adoptedAfter.set(entry.newest, version);
    this.#liveKeys++;
    this.#link(version, entry);
  }

  #append(version: Version, entry: KeyEntry | undefined): void {
    this.#history.push(version);
    this.#link(version, entry);
  }

  #link(version: Version, entry: KeyEntry | undefined): void {
    this.#account(version, entry?.newest);
    if (entry !== undefined) {
      this.#setNewest(entry, version, entry.newest.deleted);
      return;
    }
    const fresh: KeyEntry = { newest: version, slot: this.#freeSlots.pop() ?? this.#slots++ };
    this.#index.add(version.key, fresh);
    this.#live.set(version.key, fresh);
  }

  /**
   * Sets the entry's newest version, and moves the entry between the live and deleted maps if
   * needed.
   */
  #setNewest(entry: KeyEntry, version: Version, wasDeleted: boolean): void {
    entry.newest = version;
    if (wasDeleted === version.deleted) return;
    const [from, to] = version.deleted ? [this.#live, this.#deleted] : [this.#deleted, this.#live];
    from.delete(version.key);
    to.set(version.key, entry);
  }

  #account(version: Version, before: Version | undefined): void {
    this.#bytes += version.bytes;
    if (!version.deleted) this.#liveBytes += version.bytes;
    if (before !== undefined && !before.deleted) this.#liveBytes -= before.bytes;
  }

  /** Returns the history position of the first change at or after `revision`. */
  seek(revision: number): number {
    let low = this.#history.start;
    let high = this.#history.end;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      if ((this.#history.at(middle) as Version).modRevision < revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Returns the change at a position from `seek`, or undefined if the position is outside the
   * history.
   */
  change(position: number): Version | undefined {
    return this.#history.at(position);
  }

  /**
   * Removes the changes before revision `limit`. Also removes the versions that are not visible at
   * `limit` or later. The generator pauses after every 256 changes.
   *
   * `limit` must not exceed any revision that is still being read. Only one compaction may run at a
   * time.
   */
  *compactWork(limit: number): Generator<undefined, undefined> {
    assert(limit <= this.compactRevision, "compaction past the compacted revision");
    const history = this.#history;
    let steps = 0;
    for (;;) {
      const change = history.at(this.#compactPosition);
      const first = history.at(history.start);
      if (change !== undefined && change.modRevision <= limit) {
        this.#compactPosition++;
        this.#dropOlder(change);
      } else if (first === undefined || first.modRevision >= limit) {
        break;
      }
      if (first !== undefined && first.modRevision < limit) {
        history.dropFirst();
        this.#watchableFrom = first.modRevision + 1;
      }
      if (++steps % COMPACTED_PER_STEP === 0) yield;
    }
    this.#watchableFrom = Math.max(this.#watchableFrom, limit);
    return undefined;
  }

  /**
   * Removes the version that `change` replaced. Also removes the key itself if `change` deleted it
   * and there is no newer version.
   */
  #dropOlder(change: Version): void {
    if (change.older !== undefined) {
      this.#bytes -= change.older.bytes;
      change.older = undefined;
    }
    if (!change.deleted) return;
    const adopted = this.#adoptedAfter.get(change);
    if (adopted !== undefined) {
      this.#adoptedAfter.delete(change);
      return this.#dropOlder(adopted);
    }
    const entry = this.#index.get(change.key);
    if (entry?.newest !== change) return;
    this.#bytes -= change.bytes;
    this.#index.delete(change.key);
    this.#deleted.delete(change.key);
    this.#freeSlots.push(entry.slot);
  }

  /**
   * Loads one key of a snapshot. Keys must be loaded in order. `version` is the key's version at
   * the compacted revision. If the key did not exist then, `loadChange` supplies its first version
   * later.
   */
  loadKey(key: Bytes, version: Version | undefined): KeyEntry {
    this.#loading ??= OrderedMap.ascending();
    const entry: KeyEntry = { newest: version ?? NO_VERSION, slot: this.#slots++ };
    this.#index.add(key, entry);
    this.#loading.add(key, entry);
    if (version === undefined) return entry;
    this.#account(version, undefined);
    this.#liveKeys++;
    return entry;
  }

  /** Call after the last `loadKey`. */
  finishLoadingKeys(): void {
    if (this.#loading !== undefined) this.#live = this.#loading.build();
    this.#loading = undefined;
    this.#watchableFrom = this.compactRevision;
  }

  /**
   * Loads a change that was made exactly at the compacted revision, so that a watch can start
   * there. Only the history is updated, because `loadKey` has already loaded the key's state.
   */
  loadEdge(kv: KeyValue): void {
    this.#history.push(new Version(kv, undefined));
    this.#compactPosition = this.#history.end;
  }

  /** Appends a loaded change to the key at `entry`. */
  loadChange(entry: KeyEntry, kv: KeyValue): void {
    const before = entry.newest === NO_VERSION ? undefined : entry.newest;
    const version = new Version(kv, before);
    const wasLive = before !== undefined && !before.deleted;
    this.#liveKeys += (version.deleted ? 0 : 1) - (wasLive ? 1 : 0);
    this.#account(version, before);
    this.#history.push(version);
    // If the key had no version yet, it is in the live map. `loadKey` placed it there because a
    // key's first change is usually a put.
    this.#setNewest(entry, version, before?.deleted === true);
  }
}

const NO_VERSION = new Version(
  {
    key: "" as Bytes,
    value: "" as Bytes,
    createRevision: 0,
    modRevision: 0,
    version: 0,
    lease: 0n,
  },
  undefined,
);
