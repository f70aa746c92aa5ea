/**
 * The types of a recorded history. A history lists calls, results, watch events and reports from
 * members and resources, in the order in which a single observer saw them.
 *
 * Invariants:
 * - I1 Events are in real-time order, measured on one monotonic clock.
 * - I2 An operation that never returns may take effect at any time after its invocation, even after
 *   the last event.
 * - I3 An operation that failed with a definite error had no effect.
 *
 * Source: Herlihy and Wing, "Linearizability" (TOPLAS 1990), §2. The kinds of outcome follow
 * Jepsen's histories.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { WatchEvent } from "../../../contract/keyspace.ts";
import type { Answer, Call } from "./calls.ts";

/** A key range in which the history records every write. `end` works as in a range request. */
export interface Scope {
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
}

/** Settings that apply to the whole history. */
export interface Header {
  /** Milliseconds per unit of `at`. Default 1. */
  readonly unitMs: number;
  /**
   * The store's revision when recording began. The key ranges in `scope` must have been empty at
   * that revision. Default 1.
   */
  readonly since?: number | undefined;
  /** The key ranges in which the history records every write. Default: all keys. */
  readonly scope?: readonly Scope[] | undefined;
  /** Maximum clock drift over one lease TTL, in ms. */
  readonly marginMs: number;
}
export const DEFAULT_HEADER: Header = { unitMs: 1, marginMs: 0 };

interface Timed {
  /** The time of the event on the observer's monotonic clock, in the header's unit. */
  readonly at: number;
}
export interface Invoked extends Timed {
  readonly type: "invoke";
  readonly process: string;
  /** The operation's id, unique within the history. */
  readonly op: number;
  readonly call: Call;
}
export interface Answered extends Timed {
  readonly type: "answer";
  readonly op: number;
  readonly answer: Answer;
}
/**
 * An operation failed. If `definite`, it had no effect. If `indefinite`, it may have taken effect
 * or may do so later.
 */
export interface Failed extends Timed {
  readonly type: "definite" | "indefinite";
  readonly op: number;
  readonly code?: string | undefined;
}
export interface WatchRequested extends Timed {
  readonly type: "watch";
  readonly process: string;
  readonly watch: string;
  readonly key: Bytes;
  readonly end?: Bytes | undefined;
  /** The first revision requested. If absent, the watch starts with the next change. */
  readonly from?: number | undefined;
  readonly prevKv?: boolean | undefined;
  readonly without?: "put" | "delete" | undefined;
  readonly fragment?: boolean | undefined;
  /** The name of the earlier watch that this watch resumes. */
  readonly resumes?: string | undefined;
}
/** The backend confirmed the watch when the store was at `revision`. */
export interface WatchConfirmed extends Timed {
  readonly type: "watching";
  readonly watch: string;
  readonly revision: number;
}
export interface Delivered extends Timed {
  readonly type: "batch";
  readonly watch: string;
  /** All changes up to this revision have been delivered, unless `partial` is set. */
  readonly revision: number;
  readonly events: readonly WatchEvent[];
  readonly partial?: boolean | undefined;
}
export interface WatchEnded extends Timed {
  readonly type: "watch-ended";
  readonly watch: string;
  readonly code?: string | undefined;
}
/** A member's hash of its state at a revision. */
export interface StateHash extends Timed {
  readonly type: "state";
  readonly member: string;
  readonly revision: number;
  readonly compactRevision?: number | undefined;
  readonly hash: string;
}
/** A holder learnt that it had lost its lock or leadership. */
export interface Lost extends Timed {
  readonly type: "lost";
  readonly process: string;
  readonly name: string;
  readonly token: number;
}
/** A process observed the current leader of an election. */
export interface Observed extends Timed {
  readonly type: "observed";
  readonly process: string;
  /**
   * The name of the observer's stream. The order of observations is checked only within one stream.
   */
  readonly stream: string;
  readonly name: string;
  /** The leader's token, or null if there is no leader. */
  readonly token: number | null;
}
/** An injected fault. It is drawn in the HTML timeline and does not affect the checks. */
export interface Fault extends Timed {
  readonly type: "fault";
  readonly fault: string;
  readonly what: string;
  readonly phase: "begin" | "end" | "once";
}
export type HistoryEvent =
  | Invoked
  | Answered
  | Failed
  | WatchRequested
  | WatchConfirmed
  | Delivered
  | WatchEnded
  | StateHash
  | Lost
  | Observed
  | Fault;

export type OperationOutcome =
  | { readonly kind: "answer"; readonly answer: Answer }
  | { readonly kind: "definite" | "indefinite"; readonly code?: string | undefined };

/** One call, from invocation to return. `invoked`, `returned` and `failed` are event indices. */
export interface Operation {
  readonly id: number;
  /** Index in `History.operations`. */
  readonly index: number;
  readonly process: string;
  readonly call: Call;
  readonly invoked: number;
  readonly invokedAt: number;
  /** Infinity if the operation never returned or its outcome is indefinite. */
  readonly returned: number;
  readonly returnedAt: number;
  /**
   * The index of the error event, if any. After an indefinite error, `returned` is Infinity, so the
   * timeline uses this index to draw the operation.
   */
  readonly failed: number | undefined;
  readonly outcome: OperationOutcome;
}

/** An event with its index in the history (`place`). */
export type Indexed<E extends HistoryEvent> = E & { readonly place: number };

/** A watch and all of its events. */
export interface WatchStream {
  readonly requested: Indexed<WatchRequested>;
  readonly confirmed: Indexed<WatchConfirmed> | undefined;
  readonly batches: readonly Indexed<Delivered>[];
  readonly ended: Indexed<WatchEnded> | undefined;
}

/** A complete history, with its events grouped by type. */
export interface History {
  readonly header: Header;
  /** Number of events. */
  readonly events: number;
  /** All operations, in order of invocation. */
  readonly operations: readonly Operation[];
  readonly watches: readonly WatchStream[];
  readonly states: readonly Indexed<StateHash>[];
  readonly losses: readonly Indexed<Lost>[];
  readonly observations: readonly Indexed<Observed>[];
  readonly faults: readonly Indexed<Fault>[];
  /** The time of each event in ms, by event index. */
  readonly times: Float64Array;
}
