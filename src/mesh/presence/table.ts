/**
 * The presence entries of all members. Each start of a member numbers its **slots**. A slot holds one
 * entry or is free, and only its owner writes it, each time with a higher version.
 *
 * Invariants:
 * - I1 The table has only slots of the starts that are in this member's view. So an entry goes with
 *   its member, and no message brings back an entry of an earlier start.
 * - I2 The higher version of a slot wins. A late message cannot undo a change.
 * - I3 An owner uses its free slots again, so it has as many slots as it ever had entries at once.
 * - I4 Others never change this member's own slots. When they have taken it for dead and see it
 *   again, anti-entropy gives the slots back to them.
 *
 * Source: the behaviour of Phoenix Tracker. Single-writer slots replace its OR-set.
 */
import { Malformed, optional, struct, textCodec, uintCodec, type Codec } from "../../base/codec.ts";
import { fail } from "../../base/errors.ts";
import { MerkleTree } from "../anti-entropy/merkle-tree.ts";
import type { Entry } from "../anti-entropy/messages.ts";
import { decode, encode } from "../codec.ts";
import { Replicator, type ReplicatedKeys } from "../anti-entropy/replicator.ts";
import type { MeshMember } from "../member.ts";
import type { Peers } from "../peers.ts";

export const SLOTS_MAX = 250_000;
export const META_LENGTH_MAX = 4_096;
const SLOT_BYTES_MAX = 16 * 1024;

export interface Content {
  readonly room: string;
  readonly key: string;
  /** The version at which the entry was first written. */
  readonly serial: number;
  /** JSON text. */
  readonly meta: string;
}
interface Slot {
  readonly version: number;
  readonly content?: Content | undefined;
}
/** An entry with its owner. A change of the entry gives a new object. */
export interface Stored extends Content {
  readonly owner: Pick<MeshMember, "name" | "startId">;
}
interface Owner extends Pick<MeshMember, "name" | "startId"> {
  readonly slots: Map<number, { readonly version: number; readonly content: Stored | undefined }>;
}

export type Listener = (left: Stored | undefined, joined: Stored | undefined) => void;
export interface Room {
  readonly byKey: Map<string, Set<Stored>>;
  readonly listeners: Set<Listener>;
}

const slotCodec: Codec<Slot> = struct<Slot>({
  version: uintCodec,
  content: optional(
    struct<Content>({ room: textCodec, key: textCodec, serial: uintCodec, meta: textCodec }),
  ),
});

export class PresenceTable implements ReplicatedKeys {
  readonly tree: MerkleTree = new MerkleTree();
  readonly replicator: Replicator;
  /** How many slots from other members were malformed. */
  refused = 0;
  readonly #rooms = new Map<string, Room>();
  /** By `idOf`. */
  readonly #owners = new Map<string, Owner>();
  readonly #me: Owner;
  readonly #peers: Peers;
  readonly #free: number[] = [];
  readonly #unsent = new Set<number>();
  #version = 0;

  constructor(peers: Peers) {
    this.#peers = peers;
    this.#me = { name: peers.me.name, startId: peers.me.startId, slots: new Map() };
    this.#owners.set(idOf(this.#me), this.#me);
    this.#follow(peers.view().members);
    peers.onView(({ members }) => this.#follow(members));
    this.replicator = new Replicator(peers, "quorate/presence", this);
  }

  entriesByKey(room: string): ReadonlyMap<string, ReadonlySet<Stored>> {
    return this.#rooms.get(room)?.byKey ?? new Map();
  }

  listen(name: string, listener: Listener): () => void {
    this.#inRoom(name, ({ listeners }) => listeners.add(listener));
    return () => this.#inRoom(name, ({ listeners }) => listeners.delete(listener));
  }

  /** Stores a new entry of this member. Returns its slot and its serial number. */
  add(object: string, content: Omit<Content, "serial">): { slot: number; serial: number } {
    const slot = this.#free.pop() ?? this.#me.slots.size;
    if (slot >= SLOTS_MAX) {
      const what = `this member already has ${SLOTS_MAX} entries`;
      throw fail("QUOTA", { object, what, remedy: "Call untrack() when a connection closes." });
    }
    const serial = this.#version + 1;
    this.write(slot, { ...content, serial });
    return { slot, serial };
  }

  /** Changes or frees one of this member's slots. */
  write(slot: number, content: Content | undefined): void {
    this.#put(this.#me, slot, { version: ++this.#version, content });
    if (content === undefined) this.#free.push(slot);
    this.#unsent.add(slot);
    this.replicator.changed();
  }

  takeChanges(): Entry[] {
    const slots = [...this.#unsent];
    this.#unsent.clear();
    return slots.map((slot) => ({
      key: keyOf(this.#me, slot),
      bytes: encode(slotCodec, this.#me.slots.get(slot) as Slot),
    }));
  }

  /** A member that is not in the view yet is refused, so that it sends its entries again. */
  accepts(from: string): boolean {
    return this.#peers.member(from) !== undefined;
  }

  read(key: string): Uint8Array | undefined {
    const { owner, slot } = this.#parse(key);
    const found = owner?.slots.get(slot);
    return found && encode(slotCodec, found);
  }

  merge(key: string, bytes: Uint8Array): void {
    try {
      const { owner, slot } = this.#parse(key);
      if (bytes.length > SLOT_BYTES_MAX) throw new Malformed("an entry is too large");
      const theirs = decode(slotCodec, bytes);
      if (owner === undefined || owner === this.#me) return;
      if (theirs.version > (owner.slots.get(slot)?.version ?? 0)) this.#put(owner, slot, theirs);
    } catch (error) {
      this.refused++;
      throw error;
    }
  }

  #parse(key: string): { readonly owner: Owner | undefined; readonly slot: number } {
    const [, slot, id = ""] = /^(\d{1,6}) (.*)$/s.exec(key) ?? [];
    if (!(Number(slot) < SLOTS_MAX)) throw new Malformed("not a slot");
    return { owner: this.#owners.get(id), slot: Number(slot) };
  }

  #follow(members: readonly MeshMember[]): void {
    const current = new Map(members.map((member) => [idOf(member), member]));
    for (const [id, owner] of this.#owners) {
      if (current.delete(id) || owner === this.#me) continue;
      this.#owners.delete(id);
      for (const [slot, { content }] of owner.slots) {
        this.tree.delete(keyOf(owner, slot));
        this.#index(content, undefined);
      }
    }
    for (const [id, { name, startId }] of current)
      this.#owners.set(id, { name, startId, slots: new Map() });
  }

  #put(owner: Owner, slot: number, { version, content }: Slot): void {
    const old = owner.slots.get(slot)?.content;
    const stored = content && { ...content, owner };
    owner.slots.set(slot, { version, content: stored });
    this.tree.set(keyOf(owner, slot), String(version));
    this.#index(old, stored);
    this.replicator.start();
  }

  #index(left: Stored | undefined, joined: Stored | undefined): void {
    if (left !== undefined)
      this.#inRoom(left.room, ({ byKey, listeners }) => {
        byKey.get(left.key)?.delete(left);
        if (byKey.get(left.key)?.size === 0) byKey.delete(left.key);
        for (const listener of listeners) listener(left, undefined);
      });
    if (joined !== undefined)
      this.#inRoom(joined.room, ({ byKey, listeners }) => {
        byKey.set(joined.key, (byKey.get(joined.key) ?? new Set<Stored>()).add(joined));
        for (const listener of listeners) listener(undefined, joined);
      });
  }

  /** Changes a room. A room exists only while it has entries or listeners. */
  #inRoom(name: string, change: (room: Room) => unknown): void {
    const room = this.#rooms.get(name) ?? { byKey: new Map(), listeners: new Set() };
    change(room);
    if (room.byKey.size + room.listeners.size === 0) this.#rooms.delete(name);
    else this.#rooms.set(name, room);
  }
}

function idOf({ name, startId }: Pick<MeshMember, "name" | "startId">): string {
  return `${startId} ${name}`;
}

function keyOf(owner: Owner, slot: number): string {
  return `${slot} ${idOf(owner)}`;
}
