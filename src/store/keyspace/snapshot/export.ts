/**
 * Exports the state as a stream of records while the store keeps running. The history is included,
 * so a watch can start from the same revisions after an import.
 *
 * The records come in this order:
 * - Metadata.
 * - Every key in order, with its version at the compacted revision, if any.
 * - The changes of the compacted revision (the edge of the history).
 * - All later changes, which refer to keys by ordinal.
 * - Leases, then callers. A caller with large replies has several records.
 * - Users and roles, if the store ever had any.
 * - The end record.
 *
 * Invariants:
 * - I1 The stream reflects one revision and one applied index, even if entries are applied during
 *   the export.
 * - I2 Each step is short, regardless of value sizes and history length.
 */
import { assert } from "../../../base/assert.ts";
import { after, type Bytes } from "../../../base/bytes.ts";
import { ByteWriter, textCodec } from "../../../base/codec.ts";
import { encodeReply, requestKindCodec } from "../../../contract/request-codec.ts";
import {
  INITIAL_AUTH_STATE,
  roleCodec,
  userCodec,
  type AuthState,
  type Role,
  type User,
} from "../auth/users.ts";
import type { Base } from "../base.ts";
import type { Caller, StoredReply } from "../callers.ts";
import type { Lease } from "../leases.ts";
import { Adopted, type KeyEntry, type Version } from "../versions.ts";
import { encodeMeta, metaOf, type SnapshotMeta } from "./meta.ts";
import { encodeKey, RECORD, USERS } from "./records.ts";

/**
 * The approximate size limit of a record. A record also ends once the export has visited
 * `RECORD_VISITS` keys or changes for it. Both limits keep steps short.
 */
const RECORD_BYTES: number = 128 << 10;
const RECORD_VISITS = 1_024;
/** Number of keys fetched at a time. */
const PAGE = 256;
const LEASES_PER_RECORD = 4_096;

/**
 * Yields the snapshot records of the current state. Log entries may be applied to `base` between
 * steps.
 */
export function* exportWork(base: Base): Generator<Uint8Array, undefined> {
  assert(base.isLoaded, "only a loaded state is exported");
  const meta = metaOf(base);
  const first = encodeMeta(meta, base.timeline.instants);
  const leases = [...base.leases.all()];
  const fenced = new Set(base.leases.fenced());
  const edge: Version[] = [];
  for (
    let at = base.changesFrom(meta.compactRevision), change = base.change(at);
    ;
    change = base.change(++at)
  ) {
    if (change?.modRevision !== meta.compactRevision) break;
    edge.push(change);
  }
  const callers = [...base.callers.all()].map((caller) => ({
    ...caller,
    replies: caller.replies.copy(),
  }));
  const { state } = base.users;
  const [users, roles] = [[...base.users.users()], [...base.users.roles()]];
  const { adoptions } = base.versions;
  const release = base.pin(meta.compactRevision);
  try {
    yield record(RECORD.meta, (writer) => writer.bytes(first));
    // Indexed by each key's slot number, which does not change during the export. A Map would pause
    // to rehash as it grows.
    const ordinals: Ordinals = new Uint32Array(base.versions.slots);
    yield* exportKeys(base, meta, ordinals, adoptions);
    for (const change of edge) yield record(RECORD.edge, (writer) => encodeEdge(writer, change));
    yield* exportChanges(base, meta, ordinals);
    for (let at = 0; at < leases.length; at += LEASES_PER_RECORD) {
      const some = leases.slice(at, at + LEASES_PER_RECORD);
      yield record(RECORD.leases, (writer) => encodeLeases(writer, some, fenced));
    }
    for (const caller of callers)
      for (const replies of splitReplies(caller))
        yield record(RECORD.callers, (writer) => encodeCaller(writer, caller, replies));
    if (state !== INITIAL_AUTH_STATE) yield* exportAuth(state, users, roles);
    yield record(RECORD.end, () => {});
  } finally {
    release();
  }
  return undefined;
}

/**
 * Maps a key's slot number (`KeyEntry.slot`) to its position in the snapshot, counted from 1. A
 * value of 0 means that no exported change refers to the key.
 */
type Ordinals = Uint32Array;

function record(kind: number, fill: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter(4_096);
  writer.u8(kind);
  fill(writer);
  return writer.take();
}

function* exportAuth(
  { enabled, revision }: AuthState,
  users: readonly User[],
  roles: readonly Role[],
): Generator<Uint8Array, undefined> {
  yield record(RECORD.auth, (writer) => {
    writer.u8(USERS.state);
    writer.u8(enabled ? 1 : 0);
    writer.uint(revision);
    writer.uint(users.length + roles.length);
  });
  for (const role of roles) {
    yield record(RECORD.auth, (writer) => {
      writer.u8(USERS.role);
      roleCodec.encode(writer, role);
    });
  }
  for (const user of users) {
    yield record(RECORD.auth, (writer) => {
      writer.u8(USERS.user);
      userCodec.encode(writer, user);
    });
  }
  return undefined;
}

function* exportKeys(
  base: Base,
  meta: SnapshotMeta,
  ordinals: Ordinals,
  adoptions: number,
): Generator<Uint8Array, undefined> {
  // A key that a move loads during the export has old revisions, but is not part of this state.
  const isLate = (at: Version): boolean => at instanceof Adopted && at.ordinal > adoptions;
  const writer = new ByteWriter(4_096);
  let ordinal = 0;
  let visits = 0;
  /** Finishes and returns the current record if it has reached the size or work limit. */
  const takeIfFull = (): Uint8Array | undefined => {
    if (writer.length <= RECORD_BYTES && visits < RECORD_VISITS) return undefined;
    visits = 0;
    const taken = writer.take();
    writer.reset();
    writer.u8(RECORD.keys);
    return taken;
  };
  writer.u8(RECORD.keys);
  for (let from: Bytes | undefined = "" as Bytes; from !== undefined;) {
    const page: readonly KeyEntry[] = base.versions.page(from, undefined, PAGE);
    for (const entry of page) {
      let at: Version | undefined = entry.newest;
      const { key } = at;
      let changed = false;
      for (
        ;
        at !== undefined && (at.modRevision > meta.compactRevision || isLate(at));
        at = at.older
      ) {
        changed ||= at.modRevision <= meta.revision && !isLate(at);
        visits++;
        // Check the limit even within one key, because a key may have a million versions.
        const taken = takeIfFull();
        if (taken !== undefined) yield taken;
      }
      visits++;
      const version = at === undefined || at.deleted ? undefined : at;
      // Omit keys that were deleted before the snapshot's history begins.
      if (version !== undefined || changed) {
        ordinal++;
        if (changed) ordinals[entry.slot] = ordinal;
        encodeKey(writer, key, version);
      }
      const taken = takeIfFull();
      if (taken !== undefined) yield taken;
    }
    from = page.length < PAGE ? undefined : after((page.at(-1) as KeyEntry).newest.key);
  }
  yield writer.take();
  return undefined;
}

function* exportChanges(
  base: Base,
  meta: SnapshotMeta,
  ordinals: Ordinals,
): Generator<Uint8Array, undefined> {
  const writer = new ByteWriter(4_096);
  const end = base.changesFrom(meta.revision + 1);
  for (let at = base.changesFrom(meta.compactRevision + 1); ;) {
    writer.reset();
    writer.u8(RECORD.changes);
    const until = Math.min(end, at + RECORD_VISITS);
    for (; at < until && writer.length <= RECORD_BYTES; at++) {
      const change = base.change(at);
      assert(change !== undefined, "snapshot: pinned history was removed");
      encodeChange(writer, base, change, ordinals);
    }
    yield writer.take();
    if (at === end) return undefined;
  }
}

function encodeChange(writer: ByteWriter, base: Base, change: Version, ordinals: Ordinals): void {
  const entry = base.versions.entry(change.key);
  const ordinal = entry === undefined ? 0 : (ordinals[entry.slot] ?? 0);
  assert(ordinal > 0, "snapshot: a change refers to a key that was not exported");
  writer.uint(ordinal - 1);
  writer.uint(change.modRevision);
  writer.uint(change.version);
  if (change.deleted) return;
  writer.uint(change.createRevision);
  writer.bytes(change.value);
  writer.int64(change.lease);
}

function encodeEdge(writer: ByteWriter, change: Version): void {
  encodeKey(writer, change.key, change.deleted ? undefined : change);
}

/**
 * Writes each lease's id, its TTL and whether it is being revoked. The remaining time is omitted,
 * because it is not replicated.
 */
function encodeLeases(
  writer: ByteWriter,
  leases: readonly Lease[],
  fenced: ReadonlySet<bigint>,
): void {
  writer.uint(leases.length);
  for (const { id, ttlMs } of leases) {
    writer.int64(id);
    writer.uint(ttlMs);
    writer.u8(fenced.has(id) ? 1 : 0);
  }
}

type Replies = readonly (readonly [sequence: number, kept: StoredReply])[];

/** Yields at least one list. A caller's replies together can exceed the size of any record. */
function* splitReplies({ replies }: Caller): Generator<Replies> {
  let [some, bytes]: [Replies[number][], number] = [[], 0];
  for (const entry of replies.entries()) {
    if (bytes >= RECORD_BYTES) {
      yield some;
      [some, bytes] = [[], 0];
    }
    some.push(entry);
    bytes += entry[1].bytes;
  }
  yield some;
}

function encodeCaller(writer: ByteWriter, caller: Caller, replies: Replies): void {
  writer.int64(caller.id);
  writer.uint(caller.firstUnacked);
  writer.uint(Math.round(caller.lastTime * 1_000));
  writer.uint(replies.length);
  for (const [sequence, kept] of replies) {
    writer.uint(sequence);
    requestKindCodec.encode(writer, kept.request);
    encodeReply(writer, kept.request, kept.reply);
  }
  if (caller.owner !== "" || caller.trimmedBelow > 0) textCodec.encode(writer, caller.owner);
  if (caller.trimmedBelow > 0) writer.uint(caller.trimmedBelow - 1);
}
