/**
 * What a backend provides so that its clients can run procedures and share one executor. Nothing
 * here is specific to SQL.
 *
 * A backend must keep these rules:
 * - B1 A snapshot shows one revision, which was current at some time during the request.
 * - B2 A round commits atomically, and only if all its conditions hold.
 * - B3 An answer is as durable as the writes of its round. Posts and the term may be lost at any time.
 * - B4 A message is identified by its caller and sequence number. It is answered at most once, and
 *   never after it was withdrawn or after its `until`. A client has at most one post and one round
 *   whose outcomes it still needs.
 *
 * Notifications are hints. They may be lost, late or repeated, but never forged.
 */
import type { Bytes } from "../../base/bytes.ts";
import type { Purpose } from "../../contract/quota-tx.ts";
import type { Skips } from "../../contract/epoch.ts";
import type { KeyValue } from "../../contract/requests.ts";

/** A backend ignores a term that has not been renewed for this long, times its `slowness`. */
export const TERM_MS = 1_000;

export interface ExecutorBackend {
  /** A random id of this client. */
  readonly caller: string;
  /** False while this client may neither post nor be the executor. */
  readonly canUseExecutor: boolean;
  /** False while notifications do not reach this client. It then polls for answers and posts. */
  readonly isNotified: boolean;
  readonly tokenBase: number;
  /** The skipped revisions that this client knows of. A round is refused if they are outdated. */
  readonly skips: Skips;
  readonly keyBytesMax: number;
  /** Selects the keys that change without a revision. A mirror cannot follow them. */
  readonly isUnversioned?: ((key: Bytes) => boolean) | undefined;
  /**
   * The primitives that may bypass the executor, as prefixes of their procedures' names. A backend
   * that sets it must implement `Round.headroom`.
   */
  readonly bypassing?: readonly string[] | undefined;
  /** True if the executor learns of each post from a notification or from its next snapshot. */
  readonly announcesPosts?: boolean;
  /** Estimates the store's time, in ms since 1970. */
  now(): number;
  /** Throws a definite error if this client may only read. */
  requireWritable?(): void;
  /** Set while the store is full. It throws QUOTA unless a step with this purpose may add data. */
  readonly requireRoom?: ((purpose: Purpose) => void) | undefined;
  /** Reports whether `key` stands for a row outside the keyspace, which a call can delete once. */
  isExternal(key: Bytes): boolean;
  /** Waits for a connection and lends it to `work` alone. Afterwards it releases the commit lock. */
  withLink<R>(work: (link: Link) => Promise<R>): Promise<R>;
}

/**
 * Each method is one round trip, and is never repeated. It rejects with `Interrupted`, or with a
 * definite `QuorateError` if another attempt would fail too.
 */
export interface Link {
  /**
   * With `takesLock`, other clients wait until this link commits or ends. The lock is best effort,
   * so another client may still commit first.
   */
  sync(request: SyncRequest, takesLock: boolean): Promise<Snapshot>;
  /** The snapshot has the keys as of before the round, and the posts that still wait after it. */
  commit(request: SyncRequest, round: Round): Promise<Snapshot & { readonly verdict: Verdict }>;
  /** Stores a post for the executor. If there is no term, stores nothing. */
  post(post: Post): Promise<Term | undefined>;
  /** Looks for the answer to a message of this client. */
  inquire(message: Message): Promise<Inquiry>;
  /**
   * Returns the answer to a message of this client. If it has none, it will never get one. Rejects
   * if the message is so old that its answer may have been deleted.
   */
  withdraw(message: Message): Promise<string | undefined>;
  /** Ends this client's term, and notifies the callers whose posts are waiting. */
  resign(): Promise<void>;
}

/** A request failed because of the network or a stall. A later request may succeed. */
export class Interrupted extends Error {
  /** False if the request certainly had no effect. */
  readonly mayTakeEffect: boolean;

  constructor(mayTakeEffect: boolean, cause?: unknown) {
    super("the request was interrupted", { cause });
    this.mayTakeEffect = mayTakeEffect;
  }
}

/** A post, or a round that has calls of its own client. */
export interface Message {
  readonly sequence: number;
  /** The store's time after which the message must not take effect. */
  readonly until: number;
}

/** Calls that a client has handed to the executor. A client waits for one post at a time. */
export interface Post extends Message {
  readonly caller: string;
  /** ASCII text. */
  readonly calls: string;
}

export interface Inquiry {
  readonly answer: string | undefined;
  /** True if the post is still stored for the executor. */
  readonly isWaiting: boolean;
  readonly term: Term | undefined;
}

/** Says who the executor is. */
export interface Term {
  readonly holder: string;
  /** The time since the holder last renewed the term. */
  readonly silentMs: number;
  /** How late the holder's event loop runs its timers. */
  readonly lagMs: number;
  /**
   * An integer that multiplies the term's timeouts. It is 1 unless the holder has slow commits, is
   * short of CPU, or has seen several take-overs in quick succession.
   */
  readonly slowness: number;
}

/**
 * Starts or renews a term. It succeeds if there is no term, or if the holder is `replaces` and has
 * been silent for at least `ifSilentMs`.
 */
export interface Claim extends Pick<Term, "lagMs" | "slowness"> {
  readonly replaces: string;
  readonly ifSilentMs: number;
}

/** The keys in [from, to). */
export interface Range {
  readonly from: Bytes;
  readonly to: Bytes;
}

/** Asks for the first keys of a range, or for the last ones. A backend may return fewer. */
export interface Scan extends Range {
  readonly limit: number | undefined;
  readonly reverse: boolean;
  /**
   * The keys that are fetched only in case they are needed: those after `from`, or all. The page ends before the first of
   * them that has a large value.
   */
  readonly readsAhead?: "next" | "all";
}

/** All keys of a range, in key order. */
export interface Page extends Range {
  readonly kvs: readonly KeyValue[];
}

export interface SyncRequest {
  /** The revision of the client's mirror. For one that it has not reached, a backend lists no changes. */
  readonly since: number;
  readonly scans: readonly Scan[];
  /** More scans, which the backend runs only if it returns no `changes`. */
  readonly rescans: readonly Scan[];
  readonly claim: Claim | undefined;
}

export interface Snapshot {
  readonly revision: number;
  /** The changes after `since`, in order. A backend may leave them out at any time. */
  readonly changes: readonly (Change | Omission)[] | undefined;
  readonly pages: readonly Page[];
  readonly term: Term | undefined;
  /** Only the holder of the term gets posts. The most urgent come first. */
  readonly posts: readonly Post[];
  /** True if the request waited for the commit lock. */
  readonly hasWaited: boolean;
}

export interface Change {
  readonly key: Bytes;
  /** Undefined if the key was deleted. */
  readonly kv: KeyValue | undefined;
}

/** A change whose value the backend has left out. */
export interface Omission {
  readonly key: Bytes;
  readonly kv: "omitted";
}

/** A change by a round. Its revisions assume that the round follows `since` and its headroom. */
export interface Write extends Change {
  readonly revision: number;
}

/** Holds if each range has exactly `count` keys, and each key still has its `modRevision`. */
export interface Expectation {
  readonly ranges: readonly (Range & { readonly count: number })[];
  readonly keys: readonly KeyValue[];
}

/**
 * The effect of several calls, with one revision for each call that writes.
 *
 * A round commits only if `guesses` holds, its leases and external rows exist, and each of its posts
 * is still waiting. If the store has moved past `since`, `reads` must be set and hold too. The
 * backend then raises every revision above `since` by the distance that the store has moved.
 */
export interface Round extends Message {
  /**
   * The number of revisions after `since` that the round reserves for other commits. If it is above
   * 0, the backend never raises the round's revisions. It refuses the round if other commits have
   * used more revisions, and otherwise leaves the unused ones empty. It is 0 for a round without
   * writes.
   */
  readonly headroom: number;
  readonly guesses: Expectation;
  readonly reads: Expectation | undefined;
  readonly writes: readonly Write[];
  readonly leases: readonly bigint[];
  readonly external: readonly Bytes[];
  /** Each answer is ASCII text. The backend stores it and sends it to the post's caller. */
  readonly answers: readonly { readonly post: Post; readonly answer: string }[];
  /** If true, the round's own answer is stored too: the snapshot's revision, in decimal. */
  readonly isAnswered: boolean;
}

/** `missing` means that all other conditions held. */
export type Verdict =
  | { readonly kind: "committed" | "refused" }
  | {
      readonly kind: "missing";
      readonly leases: readonly bigint[];
      readonly external: readonly Bytes[];
    };
