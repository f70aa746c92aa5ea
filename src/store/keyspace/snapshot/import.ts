/**
 * Bulk-loads the state from the records of a snapshot.
 *
 * Invariants:
 * - I1 A stream is rejected if it has no end record, or if records are out of order, duplicated or
 *   missing.
 * - I2 Invalid input throws only `Malformed`.
 */
import { must } from "../../../base/assert.ts";
import type { Bytes } from "../../../base/bytes.ts";
import { ByteReader, Malformed, textCodec } from "../../../base/codec.ts";
import { Sequence } from "../../../base/sequence.ts";
import { decodeReply, requestKindCodec } from "../../../contract/request-codec.ts";
import { INITIAL_AUTH_STATE, roleCodec, userCodec } from "../auth/users.ts";
import { Base } from "../base.ts";
import type { StoredReply } from "../callers.ts";
import { NO_MEMBERS } from "../members.ts";
import { Version, type KeyEntry } from "../versions.ts";
import { decodeMeta, clusterMetadataOf, type SnapshotMeta } from "./meta.ts";
import { ORDER, readKey, RECORD, USERS } from "./records.ts";

/**
 * Rebuilds the committed state from the records of a snapshot, in order. Throws `Malformed` for
 * invalid records.
 */
export class Importer {
  readonly base: Base = new Base();
  #meta: SnapshotMeta | undefined;
  /** The keys and their entries, indexed by their position in the snapshot. */
  #keys = new Sequence<Bytes>();
  #entries = new Sequence<KeyEntry>();
  /** For each key, whether a version of it has been read. */
  #hasVersion: boolean[] = [];
  /** Number of user and role records still expected. */
  #usersLeft = 0;
  /** The keys that have at least one version attached to a lease. */
  readonly #leased = new Set<KeyEntry>();
  #lastKey: Bytes | undefined;
  #lastKind = 0;
  #lastRevision = 0;
  readonly #keepsKeys: boolean;

  /** With `verify`, the records are checked and then dropped, so they take almost no memory. */
  constructor(purpose: "load" | "verify" = "load") {
    this.#keepsKeys = purpose === "load";
  }

  get meta(): SnapshotMeta {
    if (this.#meta === undefined) throw new Malformed("a snapshot without its first record");
    return this.#meta;
  }

  add(record: Uint8Array): void {
    const reader = new ByteReader(record);
    const kind = reader.u8();
    const repeats = kind === this.#lastKind && kind !== RECORD.meta && kind !== RECORD.end;
    const [place, last] = [ORDER.indexOf(kind), ORDER.indexOf(this.#lastKind)];
    if ((place <= last && !repeats) || (kind === RECORD.meta) !== (this.#meta === undefined)) {
      throw new Malformed("records out of order");
    }
    if (kind > RECORD.keys && this.#lastKind <= RECORD.keys) this.base.versions.finishLoadingKeys();
    this.#lastKind = kind;
    switch (kind) {
      case RECORD.meta:
        this.#addMeta(reader.bytes());
        return;
      case RECORD.keys:
        while (!reader.done) this.#addKey(reader);
        return;
      case RECORD.edge:
        return this.#addEdge(reader);
      case RECORD.changes:
        while (!reader.done) this.#addChange(reader);
        return;
      case RECORD.leases:
        return this.#addLeases(reader);
      case RECORD.callers:
        return this.#addCaller(reader);
      case RECORD.auth:
        return this.#addAuth(reader);
      case RECORD.end:
        this.#finish();
        return;
      default:
        throw new Malformed("an unknown record");
    }
  }

  /** Whether the end record has been read. */
  get ended(): boolean {
    return this.#lastKind === RECORD.end;
  }

  /** Returns the imported state. Throws if the end record has not been read. */
  take(): Base {
    if (!this.ended) throw new Malformed("a snapshot without its end record");
    return this.base;
  }

  #addMeta(bytes: Bytes): void {
    const { meta, instants } = decodeMeta(bytes);
    this.#meta = meta;
    this.base.versions.compactRevision = meta.compactRevision;
    if (!this.base.timeline.load(instants)) throw new Malformed("a timeline out of order");
  }

  #addKey(reader: ByteReader): void {
    const key = reader.bytes();
    if (this.#lastKey !== undefined && this.#lastKey >= key)
      throw new Malformed("keys out of order");
    this.#lastKey = key;
    const kv = readKey(reader, key);
    if (kv !== undefined && kv.modRevision > this.meta.compactRevision)
      throw new Malformed("a base version newer than the compacted revision");
    this.#hasVersion.push(kv !== undefined);
    if (!this.#keepsKeys) return;
    const version = kv === undefined ? undefined : new Version(kv, undefined);
    const entry = this.base.versions.loadKey(key, version);
    this.#keys.push(key);
    this.#entries.push(entry);
    if (version !== undefined && version.lease !== 0n) this.#leased.add(entry);
  }

  #addEdge(reader: ByteReader): void {
    const key = reader.bytes();
    const gone = { key, value: "" as Bytes, createRevision: 0, version: 0, lease: 0n };
    const kv = { ...(readKey(reader, key) ?? gone), modRevision: this.meta.compactRevision };
    if (this.#keepsKeys) this.base.versions.loadEdge(kv);
  }

  #addChange(reader: ByteReader): void {
    const ordinal = reader.uint();
    if (ordinal >= this.#hasVersion.length) throw new Malformed("a change of an unknown key");
    const modRevision = reader.uint();
    const version = reader.uint();
    const { compactRevision, revision } = this.meta;
    if (
      modRevision < this.#lastRevision ||
      modRevision <= compactRevision ||
      modRevision > revision
    ) {
      throw new Malformed("changes out of order");
    }
    this.#lastRevision = modRevision;
    this.#hasVersion[ordinal] = true;
    const isDelete = version === 0;
    const createRevision = isDelete ? 0 : reader.uint();
    const value = isDelete ? ("" as Bytes) : reader.bytes();
    const lease = isDelete ? 0n : reader.int64();
    if (!this.#keepsKeys) return;
    const entry = must(this.#entries.at(ordinal), "every key has an entry");
    const key = must(this.#keys.at(ordinal), "every key was kept");
    const kv = { key, value, createRevision, modRevision, version, lease };
    this.base.versions.loadChange(entry, kv);
    if (lease !== 0n) this.#leased.add(entry);
  }

  #addLeases(reader: ByteReader): void {
    for (let left = reader.uint(); left > 0; left--) {
      const [id, ttlMs, isFenced] = [reader.int64(), reader.uint(), reader.u8() === 1];
      if (this.#keepsKeys) this.base.leases.grant(id, ttlMs, 0);
      if (isFenced) this.base.leases.fence(id);
    }
  }

  #addCaller(reader: ByteReader): void {
    const [id, firstUnacked, time] = [reader.int64(), reader.uint(), reader.uint() / 1_000];
    const kept: [number, StoredReply][] = [];
    for (let left = reader.uint(); left > 0; left--) {
      const sequence = reader.uint();
      const request = requestKindCodec.decode(reader);
      kept.push([sequence, { request, reply: decodeReply(reader) }]);
    }
    const owner = reader.done ? "" : textCodec.decode(reader);
    const trimmedThrough = reader.done ? undefined : reader.uint();
    if (!this.#keepsKeys) return;
    const { callers } = this.base;
    const caller = callers.get(id) ?? callers.open(id, time, owner);
    // A trim drops replies, so it belongs before those of the caller's first record.
    if (trimmedThrough !== undefined && caller.trimmedBelow === 0) callers.trim(id, trimmedThrough);
    for (const [sequence, reply] of kept) callers.record(id, sequence, firstUnacked, reply, time);
    caller.firstUnacked = firstUnacked;
  }

  #addAuth(reader: ByteReader): void {
    const { users } = this.base;
    const what = reader.u8();
    const hasState = users.state !== INITIAL_AUTH_STATE;
    if ((what === USERS.state) === hasState) throw new Malformed("users out of order");
    if (what === USERS.state) {
      users.state = { enabled: reader.u8() === 1, revision: reader.uint() };
      this.#usersLeft = reader.uint();
    } else if (what === USERS.user) users.setUser(userCodec.decode(reader));
    else if (what === USERS.role) users.setRole(roleCodec.decode(reader));
    else throw new Malformed("an unknown auth record");
    if (what !== USERS.state) this.#usersLeft--;
    if (!reader.done) throw new Malformed("bytes after an auth record");
  }

  #finish(): void {
    const { base } = this;
    const { meta } = this;
    if (this.#hasVersion.includes(false)) throw new Malformed("a key without a version");
    if (this.#usersLeft !== 0) throw new Malformed("missing or duplicate users");
    for (const { newest } of this.#leased)
      if (newest.lease !== 0n) base.leases.attach(newest.lease, newest.key);
    base.versions.revision = meta.revision;
    base.isLoaded = this.#keepsKeys;
    base.appliedIndex = meta.index;
    base.term = meta.term;
    base.time = meta.time;
    base.tokenBase = meta.tokenBase ?? 0;
    base.move = meta.move ?? base.move;
    for (const alarm of meta.alarms) base.alarms.add(alarm);
    base.members.configure(meta.membership ?? NO_MEMBERS);
    for (const member of meta.members ?? []) base.members.set(member);
    base.members.load(clusterMetadataOf(meta));
    this.#keys = new Sequence();
    this.#entries = new Sequence();
    this.#hasVersion = [];
    this.#leased.clear();
  }
}
