/**
 * The base is the committed state. It changes only by applying a committed entry, with the same
 * code on every replica.
 *
 * Invariants:
 * - I1 Revisions and indexes increase by one, and time never decreases.
 * - I2 Ranges, watches, hashes and snapshots read the base, so they never expose uncommitted
 *   changes.
 * - I3 A key is attached to the lease of its newest version.
 * - I4 A pinned revision stays readable until it is released.
 *
 * Commands are evaluated in `head.ts`. The replica proposes compaction and lease expiry.
 */
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { crc32c } from "../../base/crc32c.ts";
import { sortWork } from "../../base/incremental-sort.ts";
import { spendOnKey } from "../../contract/budget.ts";
import { isServing, NO_MOVE, type MoveState } from "../../contract/move.ts";
import type {
  AlarmKind,
  HashResponse,
  KeyValue,
  LeasesResponse,
  LeaseTimeToLiveResponse,
  RangeRequest,
  RangeResponse,
} from "../../contract/requests.ts";
import { Authority } from "./auth/authority.ts";
import { userHash } from "./auth/show.ts";
import { Users } from "./auth/users.ts";
import { Callers } from "./callers.ts";
import type { Change, Effects, Entry, MetaChange, MoveMeta } from "./effects.ts";
import { Leases, type Lease } from "./leases.ts";
import { Members } from "./members.ts";
import { rangeWork, checkRevision, type RangeSource } from "../../contract/range.ts";
import { Timeline } from "./timeline.ts";
import { Versions, visibleAt, visibleWork, type Version } from "./versions.ts";

/** Bytes of storage quota charged for each lease and for each registered caller id. */
export const LEASE_BYTES = 384;
export const CALLER_BYTES = 768;
/** Hashing 256 bytes counts as the same work as visiting one key. */
const HASHED_BITS = 8;

export class Base {
  versions: Versions = new Versions();
  leases: Leases = new Leases();
  callers: Callers = new Callers();
  readonly users: Users = new Users();
  /** Checks permissions against the committed state. */
  readonly authority: Authority = new Authority(
    this.users,
    (id) => this.leases.get(id)?.keys ?? [],
  );
  readonly members: Members = new Members();
  readonly alarms: Set<AlarmKind> = new Set();
  readonly timeline: Timeline = new Timeline();
  readonly #pins = new Map<number, number>();
  /** Called when the last reader of a pinned revision releases it. Compaction can then continue. */
  onReleased: () => void = () => {};
  /** If false, the keys, leases and callers are absent, and must not be read. */
  isLoaded = true;
  appliedIndex = 0;
  term = 0;
  /** The timestamp of the last applied entry, in ms since 1970. */
  time = 0;
  /**
   * The offset that is added to a revision to get a fencing token. It is 0 if the store was created
   * without one.
   */
  tokenBase = 0;
  move: MoveState = NO_MOVE;

  get revision(): number {
    return this.versions.revision;
  }
  get compactRevision(): number {
    return this.versions.compactRevision;
  }
  get bytes(): number {
    const { versions, users, leases, callers } = this;
    const leaseBytes = leases.count * LEASE_BYTES;
    return versions.bytes + users.bytes + leaseBytes + this.callerBytes + callers.replyBytes;
  }
  get callerBytes(): number {
    return this.callers.count * CALLER_BYTES;
  }

  get(key: Bytes): KeyValue | undefined {
    return this.versions.get(key);
  }

  /** Visits the live keys in [from, end) in order. An undefined `end` means no upper bound. */
  scan(from: Bytes, end: Bytes | undefined, visit: (kv: KeyValue) => boolean): boolean {
    return this.versions.scanLive(from, end, ({ newest }) => {
      spendOnKey(newest);
      return visit(newest);
    });
  }

  /** Applies a committed entry. `nowMs` is this process's monotonic clock, used for leases. */
  apply(entry: Entry, nowMs: number): void {
    assert(entry.index === this.appliedIndex + 1, "apply: indexes grow by one");
    assert(entry.term >= this.term, "apply: terms never decrease");
    assert(entry.time >= this.time, "apply: keyspace time never decreases");
    if (entry.membership !== undefined) this.members.configure(entry.membership);
    for (const effects of entry.transactions) this.#applyEffects(effects, entry.time, nowMs);
    this.appliedIndex = entry.index;
    this.term = entry.term;
    this.time = entry.time;
    // In a new cluster, the time is 0 until the first leader sets it.
    if (this.time > 0) this.timeline.record(this.time, this.revision);
  }

  #applyEffects(effects: Effects, time: number, nowMs: number): void {
    if (effects.changes.length > 0) {
      assert(effects.revision > this.versions.revision, "apply: revisions grow");
      this.versions.revision = effects.revision;
      for (const change of effects.changes) this.#applyChange(change, effects.revision);
    } else {
      assert(effects.revision === 0, "apply: a transaction without changes has revision 0");
    }
    for (const meta of effects.meta) this.#applyMeta(meta, time, nowMs);
  }

  #applyChange(change: Change, revision: number): void {
    const { key, lease, older } =
      change.kind === "delete"
        ? this.versions.delete(change.key, revision)
        : this.versions.put(change.key, change.value, change.lease, revision);
    if (older !== undefined && older.lease !== 0n) this.leases.detach(older.lease, key);
    if (lease !== 0n) this.leases.attach(lease, key);
  }

  #applyMeta(meta: MetaChange, time: number, nowMs: number): void {
    switch (meta.kind) {
      case "leaseGranted":
        return this.leases.grant(meta.id, meta.ttlMs, nowMs);
      case "leaseRevoked":
        return this.leases.revoke(meta.id);
      case "leaseFenced":
        return this.leases.fence(meta.id);
      case "callerOpened":
        return void this.callers.open(meta.id, time);
      case "callerClosed":
        return this.callers.close(meta.id);
      case "replied":
        return this.callers.record(
          meta.id,
          meta.sequence,
          meta.firstUnacked,
          { request: meta.request, reply: meta.reply },
          time,
        );
      case "repliesTrimmed":
        return this.callers.trim(meta.id, meta.through);
      case "compacted":
        if (meta.revision > this.versions.compactRevision)
          this.versions.compactRevision = meta.revision;
        return;
      case "restored":
        this.versions.revision = meta.revision;
        this.versions.compactRevision = meta.revision;
        return this.members.forgetRemoved();
      case "alarmed":
        if (meta.on) this.alarms.add(meta.alarm);
        else this.alarms.delete(meta.alarm);
        return;
      case "callerOwned":
        return void this.callers.open(meta.id, time, meta.owner);
      case "authSet":
        this.users.state = { enabled: meta.enabled, revision: meta.revision };
        return;
      case "userSet":
        return this.users.setUser(meta.user);
      case "userGone":
        return this.users.deleteUser(meta.name);
      case "roleSet":
        return this.users.setRole(meta.role);
      case "roleGone":
        return this.users.deleteRole(meta.name);
      case "memberSet":
        return this.members.set(meta.member);
      case "formatRaised":
        return this.members.raiseFormat(meta.format);
      case "tokensBegun":
        this.tokenBase = meta.base;
        return;
      case "moveSet":
      case "loadBegun":
      case "keysLoaded":
        return this.#applyMove(meta, nowMs);
      case "voteDue":
        return this.members.markForPromotion(meta.id);
      case "tokenGiven": {
        const { name, revision } = meta;
        return this.users.addToken(meta.digest, { name, revision, time, atMs: nowMs });
      }
    }
  }

  #applyMove(meta: MoveMeta, nowMs: number): void {
    switch (meta.kind) {
      case "moveSet":
        this.move = meta.state;
        // Nobody could renew a lease during the move.
        if (isServing(meta.state)) this.leases.extendAll(nowMs);
        return;
      case "loadBegun":
        this.versions.revision = meta.revision;
        this.versions.compactRevision = meta.revision;
        this.tokenBase = meta.tokenBase;
        return;
      case "keysLoaded":
        for (const kv of meta.kvs) {
          this.versions.adopt(kv);
          if (kv.lease !== 0n) this.leases.attach(kv.lease, kv.key);
        }
    }
  }

  /**
   * Returns a generator that reads the range in steps. All steps read the same revision. Returns an
   * error if that revision is unreadable.
   */
  range(request: RangeRequest, bytesMax?: number): Generator<undefined, RangeResponse> | Failure {
    const refused = checkRevision(request.key, request.revision, this);
    if (refused !== undefined) return refused;
    const at =
      request.revision !== undefined && request.revision > 0 ? request.revision : this.revision;
    const work = rangeWork(this.at(at), request, this.revision, bytesMax, request.pageBytes);
    return this.#withPin(at, work);
  }

  /** Returns a view of the state at a readable revision. */
  at(revision: number): RangeSource {
    const versions = this.versions;
    return {
      get: (key) => {
        const entry = versions.entry(key);
        return entry === undefined ? undefined : visibleAt(entry, revision);
      },
      scan: (from, end, visit) => {
        if (revision === this.revision) return this.scan(from, end, visit);
        return versions.scan(from, end, (entry) => {
          const kv = visibleAt(entry, revision);
          return kv === undefined || visit(kv);
        });
      },
      find: (key) => visibleWork(versions.entry(key), revision),
      walk: (from, end, visit) => versions.walk(from, end, revision, visit),
    };
  }

  *#withPin<T>(revision: number, work: Generator<undefined, T>): Generator<undefined, T> {
    const release = this.pin(revision);
    try {
      return yield* work;
    } finally {
      release();
    }
  }

  /** Keeps `revision` readable until the returned function is called. */
  pin(revision: number): () => void {
    this.#pins.set(revision, (this.#pins.get(revision) ?? 0) + 1);
    return () => {
      const count = (this.#pins.get(revision) ?? 1) - 1;
      if (count > 0) return void this.#pins.set(revision, count);
      this.#pins.delete(revision);
      this.onReleased();
    };
  }

  /**
   * Frees the data of a replaced state once no revision is pinned, and then calls `done`. Remaining
   * references to this object then keep little memory alive.
   */
  unload(done: () => void): void {
    this.onReleased = (): void => {
      if (this.#pins.size > 0) return;
      this.isLoaded = false;
      this.versions = new Versions();
      this.leases = new Leases();
      this.callers = new Callers();
      for (const { name } of this.users.users()) this.users.deleteUser(name);
      for (const { name } of this.users.roles()) this.users.deleteRole(name);
      done();
    };
    this.onReleased();
  }

  /**
   * Whether all compacted versions have been removed from memory. A reader of an old revision can
   * delay the removal.
   */
  get isCompactionDone(): boolean {
    return this.versions.watchableFrom >= this.compactRevision;
  }

  /** Removes versions that can no longer be read. */
  compactWork(): Generator<undefined, undefined> {
    return this.versions.compactWork(Math.min(this.compactRevision, ...this.#pins.keys()));
  }

  /**
   * Computes a checksum of the state at `revision`. Replicas that applied the same entries get the
   * same checksum.
   */
  hash(
    revision: number | undefined,
    withAuth = false,
  ): Generator<undefined, HashResponse> | Failure {
    const refused = checkRevision("" as Bytes, revision, this);
    if (refused !== undefined) return refused;
    const at = revision !== undefined && revision > 0 ? revision : this.revision;
    return this.#withPin(at, this.#hashWork(at, withAuth ? userHash(this.users) : 0));
  }

  *#hashWork(at: number, begin: number): Generator<undefined, HashResponse> {
    const compactRevision = this.compactRevision;
    let hash = begin;
    yield* this.versions.walk("" as Bytes, undefined, at, (kv) => {
      const { key, value } = kv;
      hash = crc32c(value, crc32c(key, crc32c(describe(kv), hash)));
      return (key.length + value.length) >> HASHED_BITS;
    });
    return { revision: this.revision, hash, compactRevision };
  }

  /**
   * Returns a lease's remaining time and, if requested, its sorted keys. Runs in steps, because
   * there may be many keys.
   */
  *leaseTimeToLive(
    id: bigint,
    withKeys: boolean,
    nowMs: number,
  ): Generator<undefined, LeaseTimeToLiveResponse> {
    const lease = this.leases.get(id);
    const found = {
      revision: this.revision,
      ttlMs: this.leases.remainingMs(id, nowMs),
      grantedTtlMs: lease?.ttlMs ?? 0,
    };
    const keys = withKeys && lease !== undefined ? [...lease.keys] : [];
    return { ...found, keys: yield* sortWork(keys, ascending) };
  }

  /** Returns the ids of all leases, sorted by expiry time as in etcd. */
  *leaseIds(): Generator<undefined, LeasesResponse> {
    const revision = this.revision;
    const leases = yield* sortWork([...this.leases.all()], byExpiry);
    return { revision, ids: leases.map(({ id }) => id) };
  }

  /**
   * Returns the revision to compact to, or undefined if there is nothing to trim. The revision is
   * chosen to remove the history older than `keepMs`. If the history exceeds `keepBytes`, the
   * revision is also high enough to remove half of the changes.
   */
  trimTarget(keepMs: number, keepBytes: number): number | undefined {
    let target = this.timeline.dropBefore(this.time - keepMs) ?? 0;
    // Skip the size check until compacted versions are removed, because `historyBytes` still
    // includes them.
    if (this.isCompactionDone && this.versions.historyBytes > keepBytes)
      target = Math.max(target, this.historyMiddle);
    return target > this.compactRevision ? target : undefined;
  }

  /** The revision that divides the changes in the history into halves, or 0 if there are none. */
  get historyMiddle(): number {
    const first = this.versions.seek(this.compactRevision + 1);
    const middle = first + ((this.versions.seek(this.revision + 1) - first) >> 1);
    return this.versions.change(middle)?.modRevision ?? 0;
  }

  /** Returns the history position of the first change at or after `revision`. */
  changesFrom(revision: number): number {
    return this.versions.seek(revision);
  }
  change(position: number): Version | undefined {
    return this.versions.change(position);
  }
}

function describe(kv: KeyValue): Bytes {
  return `${kv.key.length},${kv.value.length},${kv.createRevision},${kv.modRevision},${kv.version},${kv.lease};` as Bytes;
}

function byExpiry(a: Lease, b: Lease): number {
  return a.endsAt - b.endsAt || ascending(a.id, b.id);
}

function ascending<T extends Bytes | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
