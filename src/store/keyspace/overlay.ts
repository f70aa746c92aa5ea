/**
 * The overlay holds evaluated but uncommitted effects, in order and grouped by log entry. It is a
 * layer over the committed state (the base).
 *
 * Invariants:
 * - I1 Only command evaluation reads through the overlay.
 * - I2 Dropping the overlay leaves no trace in the base.
 * - I3 Once an entry is applied to the base, its effects leave the overlay. Later effects stay.
 */
import { assert } from "../../base/assert.ts";
import type { Bytes } from "../../base/bytes.ts";
import { KEY_STEPS, spend } from "../../contract/budget.ts";
import type { MoveState } from "../../contract/move.ts";
import type { AlarmKind, KeyValue } from "../../contract/requests.ts";
import {
  roleBytes,
  userBytes,
  type AuthState,
  type AuthView,
  type Role,
  type User,
} from "./auth/users.ts";
import type { Base } from "./base.ts";
import type { Change, Effects, MetaChange, MoveMeta } from "./effects.ts";
import { Layer } from "./layer.ts";
import type { RangeSource } from "../../contract/range.ts";
import type { StoredReply } from "./callers.ts";
import { replyBytes } from "./reply-bytes.ts";
import { VERSION_OVERHEAD_BYTES, versionBytes } from "./versions.ts";

/** The state of a lease, including uncommitted changes. */
export interface HeadLease {
  readonly ttlMs: number;
  readonly fenced: boolean;
}

interface PendingEntry {
  readonly keys: KeyValue[];
  readonly meta: MetaChange[];
  bytes: number;
  growth: number;
}

/**
 * The latest uncommitted value for each key. Each value is stored with the change that set it. The
 * value is dropped only when that same change is committed.
 */
class Latest<K, V> {
  readonly #values = new Map<K, { readonly value: V; readonly by: object }>();
  get(key: K): { readonly value: V } | undefined {
    return this.#values.get(key);
  }
  set(key: K, value: V, by: object): void {
    this.#values.set(key, { value, by });
  }
  drop(key: K, by: object): void {
    if (this.#values.get(key)?.by === by) this.#values.delete(key);
  }
  /**
   * Yields the values of `below`, with this map's additions, replacements and deletions applied.
   */
  *over<T extends V>(below: Iterable<T>, keyOf: (value: T) => K): Iterable<NonNullable<V>> {
    for (const each of below) if (!this.#values.has(keyOf(each))) yield each as NonNullable<V>;
    for (const { value } of this.#values.values())
      if (value !== undefined && value !== null) yield value;
  }
}

export class Overlay {
  readonly #base: Base;
  readonly layer: Layer;
  readonly #leases = new Latest<bigint, HeadLease | undefined>();
  /** Maps a caller id to the user that registered it, or to undefined if the caller was closed. */
  readonly #callers = new Latest<bigint, string | undefined>();
  readonly #users = new Latest<string, User | undefined>();
  readonly #roles = new Latest<string, Role | undefined>();
  readonly #auth = new Latest<"state", AuthState>();
  /** The users and roles, including uncommitted changes. */
  readonly users: AuthView;
  readonly #alarms = new Latest<AlarmKind, boolean>();
  /** The number of uncommitted changes that trim replies. */
  #replyTrims = 0;
  #compact = 0;
  #tokenBase: number | undefined;
  readonly #move = new Latest<"state", MoveState>();
  #sealed: { readonly index: number; readonly mark: PendingEntry }[] = [];
  #open: PendingEntry = { keys: [], meta: [], bytes: 0, growth: 0 };
  #transactions: Effects[] = [];
  #bytes = 0;
  #growth = 0;
  revision: number;

  constructor(base: Base) {
    this.#base = base;
    this.layer = new Layer(base);
    this.revision = base.revision;
    this.users = this.#usersOver(base);
  }

  #usersOver({ users: below }: Base): AuthView {
    const [auth, users, roles] = [this.#auth, this.#users, this.#roles];
    const latest = <T>(own: { readonly value: T } | undefined, other: T): T =>
      own === undefined ? other : own.value;
    return {
      get state() {
        return latest(auth.get("state"), below.state);
      },
      user: (name) => latest(users.get(name), below.user(name)),
      role: (name) => latest(roles.get(name), below.role(name)),
      users: () => users.over(below.users(), ({ name }) => name),
      roles: () => roles.over(below.roles(), ({ name }) => name),
    };
  }

  get bytes(): number {
    return this.#bytes;
  }
  /** The bytes by which the live data will have grown once everything is committed. */
  get growth(): number {
    return this.#growth;
  }
  get isTrimmingReplies(): boolean {
    return this.#replyTrims > 0;
  }
  get openCount(): number {
    return this.#transactions.length;
  }

  lease(id: bigint): HeadLease | undefined {
    const own = this.#leases.get(id);
    return own === undefined ? this.#base.leases.get(id) : own.value;
  }
  /** Reports whether the latest change of the lease is a grant that is not committed yet. */
  isGranting(id: bigint): boolean {
    return this.#leases.get(id)?.value?.fenced === false;
  }
  /** Yields the keys that are attached to a lease, taking uncommitted changes into account. */
  *leaseKeys(id: bigint): Generator<Bytes> {
    for (const key of this.#base.leases.get(id)?.keys ?? [])
      if (this.layer.own(key) === undefined) yield key;
    for (const kv of this.layer.all()) if (kv.lease === id) yield kv.key;
  }
  /** Returns the user that registered the caller id, or undefined if the id is not registered. */
  caller(id: bigint): string | undefined {
    const own = this.#callers.get(id);
    return own === undefined ? this.#base.callers.get(id)?.owner : own.value;
  }
  /**
   * Finds a stored reply. This scans all uncommitted effects, but only retried commands need it.
   */
  reply(id: bigint, sequence: number): StoredReply | undefined {
    for (const mark of [this.#open, ...this.#sealed.map((sealed) => sealed.mark)]) {
      for (const meta of mark.meta) {
        if (meta.kind === "replied" && meta.sequence === sequence && meta.id === id) return meta;
      }
    }
    return this.#base.callers.get(id)?.replies.get(sequence);
  }
  alarm(kind: AlarmKind): boolean {
    return this.#alarms.get(kind)?.value ?? this.#base.alarms.has(kind);
  }
  get compactRevision(): number {
    return Math.max(this.#compact, this.#base.compactRevision);
  }

  get tokenBase(): number {
    return this.#tokenBase ?? this.#base.tokenBase;
  }
  get move(): MoveState {
    return this.#move.get("state")?.value ?? this.#base.move;
  }

  /** Returns the state at an uncommitted revision. */
  at(revision: number): RangeSource {
    const past = new Layer(this.#base);
    for (const mark of [...this.#sealed.map((sealed) => sealed.mark), this.#open]) {
      spend(KEY_STEPS * mark.keys.length);
      for (const kv of mark.keys) if (kv.modRevision <= revision) past.set(kv);
    }
    return past;
  }

  /**
   * Adds one transaction's effects. `states` are the final versions of its keys, and `bytes` is its
   * size. `growth` is what it adds to the live data.
   */
  add(effects: Effects, states: readonly KeyValue[], bytes: number, growth: number): void {
    assert(
      effects.changes.length === 0 || effects.revision === this.revision + 1,
      "head revisions grow by one",
    );
    if (effects.changes.length > 0) this.revision = effects.revision;
    for (const kv of states) this.layer.set(kv);
    this.#open.keys.push(...states);
    for (const meta of effects.meta) this.#addMeta(meta);
    this.#open.bytes += bytes;
    this.#bytes += bytes;
    this.#open.growth += growth;
    this.#growth += growth;
    this.#transactions.push(effects);
  }

  #addMeta(meta: MetaChange): void {
    this.#open.meta.push(meta);
    switch (meta.kind) {
      case "leaseGranted":
        return this.#leases.set(meta.id, { ttlMs: meta.ttlMs, fenced: false }, meta);
      case "leaseFenced":
        return this.#leases.set(
          meta.id,
          { ttlMs: this.lease(meta.id)?.ttlMs ?? 0, fenced: true },
          meta,
        );
      case "leaseRevoked":
        return this.#leases.set(meta.id, undefined, meta);
      case "callerOpened":
        return this.#callers.set(meta.id, "", meta);
      case "callerOwned":
        return this.#callers.set(meta.id, meta.owner, meta);
      case "callerClosed":
        return this.#callers.set(meta.id, undefined, meta);
      case "repliesTrimmed":
        return void this.#replyTrims++;
      case "replied":
      case "memberSet":
      case "formatRaised":
      case "voteDue":
      case "tokenGiven":
        return;
      case "alarmed":
        return this.#alarms.set(meta.alarm, meta.on, meta);
      case "tokensBegun":
        this.#tokenBase = meta.base;
        return;
      case "compacted":
        this.#compact = Math.max(this.#compact, meta.revision);
        return;
      case "restored":
        this.revision = meta.revision;
        return;
      case "moveSet":
      case "loadBegun":
      case "keysLoaded":
        return this.#addMove(meta);
      default:
        return this.#addAuth(meta);
    }
  }

  #addMove(meta: MoveMeta): void {
    switch (meta.kind) {
      case "moveSet":
        return this.#move.set("state", meta.state, meta);
      case "loadBegun":
        this.revision = this.#compact = meta.revision;
        this.#tokenBase = meta.tokenBase;
        return;
      case "keysLoaded":
        for (const kv of meta.kvs) this.layer.set(kv);
        this.#open.keys.push(...meta.kvs);
    }
  }

  #addAuth(meta: AuthMeta): void {
    switch (meta.kind) {
      case "authSet":
        return this.#auth.set("state", { enabled: meta.enabled, revision: meta.revision }, meta);
      case "userSet":
        return this.#users.set(meta.user.name, meta.user, meta);
      case "userGone":
        return this.#users.set(meta.name, undefined, meta);
      case "roleSet":
        return this.#roles.set(meta.role.name, meta.role, meta);
      case "roleGone":
        return this.#roles.set(meta.name, undefined, meta);
    }
  }

  /** Finishes the log entry being built, assigns it `index` and returns its transactions. */
  seal(index: number): readonly Effects[] {
    const transactions = this.#transactions;
    this.#sealed.push({ index, mark: this.#open });
    this.#open = { keys: [], meta: [], bytes: 0, growth: 0 };
    this.#transactions = [];
    return transactions;
  }

  /** Drops the entries up to `index`, which are now part of the committed state. */
  committed(index: number): void {
    while ((this.#sealed[0]?.index ?? Infinity) <= index) {
      const { mark } = this.#sealed.shift() as { mark: PendingEntry };
      this.#bytes -= mark.bytes;
      this.#growth -= mark.growth;
      for (const kv of mark.keys) if (this.layer.own(kv.key) === kv) this.layer.drop(kv.key);
      for (const meta of mark.meta) this.#dropMeta(meta);
    }
  }

  #dropMeta(meta: MetaChange): void {
    switch (meta.kind) {
      case "leaseGranted":
      case "leaseFenced":
      case "leaseRevoked":
        return this.#leases.drop(meta.id, meta);
      case "callerOpened":
      case "callerOwned":
      case "callerClosed":
        return this.#callers.drop(meta.id, meta);
      case "alarmed":
        return this.#alarms.drop(meta.alarm, meta);
      case "repliesTrimmed":
        return void this.#replyTrims--;
      case "replied":
      case "compacted":
      case "restored":
      case "memberSet":
      case "formatRaised":
      case "voteDue":
      case "tokenGiven":
      case "tokensBegun":
      case "loadBegun":
      case "keysLoaded":
        return;
      case "moveSet":
        return this.#move.drop("state", meta);
      case "authSet":
        return this.#auth.drop("state", meta);
      case "userSet":
        return this.#users.drop(meta.user.name, meta);
      case "userGone":
        return this.#users.drop(meta.name, meta);
      case "roleSet":
        return this.#roles.drop(meta.role.name, meta);
      case "roleGone":
        return this.#roles.drop(meta.name, meta);
    }
  }
}

/** A change to users or roles. */
type AuthMeta = Extract<
  MetaChange,
  { readonly kind: "authSet" | "userSet" | "userGone" | "roleSet" | "roleGone" }
>;

/** Fixed overhead per transaction. */
export const TRANSACTION_BYTES = 64;

/**
 * Returns the bytes of quota to charge for an uncommitted metadata change. This is an upper bound
 * on the space that the change uses after it is committed.
 */
export function metaBytes(meta: MetaChange): number {
  switch (meta.kind) {
    case "replied":
      return 64 + replyBytes(meta.reply);
    case "callerOpened":
      return 192;
    case "callerOwned":
      return 192 + 4 * meta.owner.length;
    case "userSet":
      return 64 + userBytes(meta.user);
    case "roleSet":
      return 64 + roleBytes(meta.role);
    case "userGone":
    case "roleGone":
      return 64 + 4 * meta.name.length;
    case "memberSet":
      return 1_024;
    case "moveSet":
      return 2_048;
    case "keysLoaded":
      return meta.kvs.reduce((sum, kv) => sum + liveBytes(kv), 0);
    default:
      return 64;
  }
}

/** Returns the bytes of quota that a key takes, or 0 if it does not exist. */
export function liveBytes(kv: KeyValue | undefined): number {
  return kv === undefined ? 0 : versionBytes(kv);
}

export function changeBytes(change: Change): number {
  return change.kind === "put" ? versionBytes(change) : change.key.length + VERSION_OVERHEAD_BYTES;
}
