/**
 * Replicated cluster membership: the configuration, member addresses, removed members and pending
 * promotions.
 *
 * Invariants:
 * - I1 The configuration comes from the newest applied entry that contains one.
 * - I2 Only members in the configuration have a record. A new configuration deletes all other
 *   records.
 * - I3 Once known, the identity of a member's data directory never changes.
 * - I4 A removed member never rejoins. The newest `REMOVED_MAX` removed ids are remembered.
 * - I5 Only learners can be marked for promotion.
 * - I6 The format never decreases.
 *
 * Raft tracks separately which configuration is in force. It uses a configuration as soon as it is
 * logged.
 */
import { listOf, struct, textCodec, uintCodec, type Codec } from "../../base/codec.ts";
import { STORE_FORMAT } from "../../contract/formats.ts";

/** The Raft configuration. */
export interface Membership {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
}

/** A member's addresses and the identity of its data directory. */
export interface MemberRecord {
  readonly id: number;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /** The identity of the member's data directory, in decimal. Empty while unknown. */
  readonly identity: string;
}

/** The configuration of a member that has not received one yet. */
export const NO_MEMBERS: Membership = { voters: [], learners: [] };

/** Number of removed ids to remember. An older id is treated like any unknown id. */
const REMOVED_MAX = 1_024;

/** Replicated cluster state other than the configuration and member records. */
export interface ClusterMetadata {
  /** The store format of the data, or 0 if it is not known yet. */
  readonly format: number;
  /** The ids of removed members, oldest first. */
  readonly removed: readonly number[];
  /** Learners to promote once they have caught up, sorted by id. */
  readonly toVote: readonly number[];
}

export const memberCodec: Codec<MemberRecord> = struct<MemberRecord>({
  id: uintCodec,
  name: textCodec,
  peerUrls: listOf(textCodec),
  clientUrls: listOf(textCodec),
  identity: textCodec,
});

export function hasMember({ voters, learners }: Membership, id: number): boolean {
  return voters.includes(id) || learners.includes(id);
}

export class Members {
  #membership: Membership = NO_MEMBERS;
  readonly #records = new Map<number, MemberRecord>();
  #format = 0;
  #removed: number[] = [];
  readonly #toVote = new Set<number>();
  /** Incremented on every change. */
  version = 0;

  get membership(): Membership {
    return this.#membership;
  }
  record(id: number): MemberRecord | undefined {
    return this.#records.get(id);
  }
  /** Returns all member records, sorted by id. */
  records(): readonly MemberRecord[] {
    return [...this.#records.values()].sort((a, b) => a.id - b.id);
  }

  get format(): number {
    return this.#format;
  }
  /** Whether the keys are those of an earlier release. Only their upgrade may then run. */
  get needsUpgrade(): boolean {
    return this.#format !== 0 && this.#format < STORE_FORMAT;
  }
  get metadata(): ClusterMetadata {
    const toVote = [...this.#toVote].sort((a, b) => a - b);
    return { format: this.#format, removed: this.#removed, toVote };
  }
  wasRemoved(id: number): boolean {
    return this.#removed.includes(id);
  }

  /** Records the format of a new store, or the end of an upgrade. */
  raiseFormat(format: number): void {
    this.version++;
    this.#format = Math.max(this.#format, format);
  }

  configure(membership: Membership): void {
    this.version++;
    const { voters, learners } = this.#membership;
    this.#membership = membership;
    for (const id of this.#records.keys()) if (!hasMember(membership, id)) this.#records.delete(id);
    for (const id of this.#toVote) if (!membership.learners.includes(id)) this.#toVote.delete(id);
    const before = [...voters, ...learners].sort((a, b) => a - b);
    const gone = before.filter((id) => !hasMember(membership, id));
    if (gone.length > 0) this.#removed = [...this.#removed, ...gone].slice(-REMOVED_MAX);
  }

  /**
   * Marks learner `id` for promotion once it has caught up. Does nothing if `id` is not a learner.
   */
  markForPromotion(id: number): void {
    if (!this.#membership.learners.includes(id)) return;
    this.version++;
    this.#toVote.add(id);
  }

  /** Loads the metadata from a snapshot. */
  load({ format, removed, toVote }: ClusterMetadata): void {
    this.version++;
    this.#format = format;
    this.#removed = [...removed];
    for (const id of toVote) this.markForPromotion(id);
  }

  /** Clears the removed ids. A restored store is a new cluster, so they no longer apply. */
  forgetRemoved(): void {
    this.#removed = [];
  }

  /** Stores a member's record. Ignores ids that are not in the configuration. */
  set({ id, name, peerUrls, clientUrls, identity: reported }: MemberRecord): void {
    if (!hasMember(this.#membership, id)) return;
    const known = this.#records.get(id)?.identity ?? "";
    const identity = known === "" ? reported : known;
    this.version++;
    // Use a fixed field order, so that all members write identical snapshots.
    this.#records.set(id, { id, name, peerUrls, clientUrls, identity });
  }
}
