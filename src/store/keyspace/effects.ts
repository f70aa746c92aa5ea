/**
 * The effects of a transaction, as plain data. The leader computes them once and writes them to the
 * log. Every replica applies them to its committed state with the same code. Followers never run
 * procedures.
 *
 * Invariants:
 * - I1 Each transaction with changes gets the next revision. A transaction without changes has
 *   revision 0.
 * - I2 A reply that is stored for retries is logged in the same entry as the writes of its command.
 * - I3 An entry is applied atomically.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { MoveState } from "../../contract/move.ts";
import type { AlarmKind, KeyValue, Reply, Request, Response } from "../../contract/requests.ts";
import type { Role, User } from "./auth/users.ts";
import type { MemberRecord, Membership } from "./members.ts";

export type Change =
  | { readonly kind: "put"; readonly key: Bytes; readonly value: Bytes; readonly lease: bigint }
  | { readonly kind: "delete"; readonly key: Bytes };

export type MetaChange =
  | { readonly kind: "leaseGranted"; readonly id: bigint; readonly ttlMs: number }
  | { readonly kind: "leaseRevoked"; readonly id: bigint }
  /**
   * Starts revoking a lease that has too many keys to delete in one transaction. The keys are
   * deleted in batches, and no new key may be attached meanwhile.
   */
  | { readonly kind: "leaseFenced"; readonly id: bigint }
  | { readonly kind: "callerOpened"; readonly id: bigint }
  | { readonly kind: "callerClosed"; readonly id: bigint }
  | {
      readonly kind: "replied";
      readonly id: bigint;
      readonly sequence: number;
      readonly firstUnacked: number;
      readonly request: Request["kind"];
      readonly reply: Reply;
    }
  /** Drops the caller's replies up to the sequence number `through`, to make room. */
  | { readonly kind: "repliesTrimmed"; readonly id: bigint; readonly through: number }
  | { readonly kind: "compacted"; readonly revision: number }
  /**
   * The store was restored from a snapshot. The original store may have issued more revisions and
   * fencing tokens after that snapshot. Both therefore jump far ahead, so that no value is reused.
   */
  | { readonly kind: "restored"; readonly revision: number }
  | { readonly kind: "alarmed"; readonly alarm: AlarmKind; readonly on: boolean }
  /**
   * Registers a caller id, which deduplicates a client's retries. Only the user `owner` may use it.
   */
  | { readonly kind: "callerOwned"; readonly id: bigint; readonly owner: string }
  | { readonly kind: "authSet"; readonly enabled: boolean; readonly revision: number }
  | { readonly kind: "userSet"; readonly user: User }
  | { readonly kind: "userGone"; readonly name: string }
  | { readonly kind: "roleSet"; readonly role: Role }
  | { readonly kind: "roleGone"; readonly name: string }
  /** Sets a member's name, addresses and directory identity. */
  | { readonly kind: "memberSet"; readonly member: MemberRecord }
  /** The keys have been upgraded to this store format. */
  | { readonly kind: "formatRaised"; readonly format: number }
  /** Initializes a new store. Its fencing tokens are the revision plus `base`. */
  | { readonly kind: "tokensBegun"; readonly base: number }
  | { readonly kind: "moveSet"; readonly state: MoveState }
  /** Makes an empty store continue at `revision`, without history. */
  | { readonly kind: "loadBegun"; readonly revision: number; readonly tokenBase: number }
  /** Adds keys that do not exist, with the revisions that they had in another store. */
  | { readonly kind: "keysLoaded"; readonly kvs: readonly KeyValue[] }
  /** Marks a learner for promotion. Any leader promotes it once it has caught up. */
  | { readonly kind: "voteDue"; readonly id: number }
  /**
   * Records that a token was issued to the user. `digest` is the token's SHA-256 hash, and
   * `revision` is the auth revision at that time.
   */
  | {
      readonly kind: "tokenGiven";
      readonly name: string;
      readonly digest: Bytes;
      readonly revision: number;
    };

export type MoveMeta = Extract<
  MetaChange,
  { readonly kind: "moveSet" | "loadBegun" | "keysLoaded" }
>;

/** One transaction's effects, in order. */
export interface Effects {
  readonly revision: number;
  readonly changes: readonly Change[];
  readonly meta: readonly MetaChange[];
}

/** The response and metadata changes of a command, before they are added to the next log entry. */
export interface Outcome {
  readonly response: Response;
  readonly meta?: readonly MetaChange[];
}

/** The payload of a log entry. The log stores the index and term separately. */
export interface EntryPayload {
  /** The store's clock reading when the entry was completed, in ms since 1970. */
  readonly time: number;
  readonly transactions: readonly Effects[];
}

/** A log entry. Its transactions share one flush. */
export interface Entry extends EntryPayload {
  readonly index: number;
  readonly term: number;
  /** The new cluster configuration, if this entry changes it. */
  readonly membership?: Membership | undefined;
}
