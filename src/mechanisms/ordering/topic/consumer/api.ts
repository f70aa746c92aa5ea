/** The public types of a topic's consumers. */
import type { CallOptions } from "../../../../contract/keyspace.ts";
import type { Transaction } from "../../../agreement/transact/transaction.ts";
import type { TransactOptions } from "../../../agreement/transact/transact.ts";
import type { Placement } from "../../../assignment/group/member.ts";
import type { Name } from "../../../kit/values/name.ts";
import type { Refused } from "../../../kit/object/object.ts";
import type { Accepted } from "../../../kit/object/results.ts";
import type { FencingToken } from "../../../kit/holds/token.ts";
import type { Instant } from "../../../kit/values/when.ts";
import type { WorkOptions } from "../../../kit/worker/worker.ts";
import type { TopicDefinition } from "../definition.ts";
import type { EventRouting, TopicEvent } from "../events.ts";

/** The oldest event that is kept, the next new event, or the first event since a time. */
export type GroupStart = "beginning" | "end" | Exclude<Instant, string>;

/**
 * - `stale-token`: a later owner has opened the partition.
 * - `reset`: the group was reset or deleted after the event was read.
 */
export type FenceRefusal = Refused<"stale-token" | "reset">;

/** The transaction of `q.transact`, which can also publish. */
export interface EventTransaction extends Transaction {
  /** Appends an event when the transaction commits. Does no I/O. */
  publish<In, Out>(
    topic: TopicDefinition<In, Out> | Name,
    payload: NoInfer<In>,
    options?: EventRouting,
  ): void;
}

/** With `duplicate`, the event was done already, and this call has written nothing. */
export type EventTransacted<T> =
  | { readonly ok: true; readonly duplicate: false; readonly value: T }
  | { readonly ok: true; readonly duplicate: true; readonly value?: undefined }
  | FenceRefusal;

export interface EventTransactOptions extends Pick<
  TransactOptions,
  "retry" | "signal" | "timeoutMs"
> {
  /**
   * In a batch: the transaction also stands for the earlier events. Without it, each of them must
   * have committed its own transaction. Otherwise the call throws CONTENTION (definite).
   */
  readonly includeEarlier?: boolean | undefined;
}

/** An event that was read for a group. */
export interface GroupEvent<T = unknown> extends TopicEvent<T> {
  /** The partition's fencing token. It is greater than that of every earlier owner. */
  readonly token: FencingToken;
  /**
   * Like `q.transact`. The keys, the published events and the group's position after this event
   * commit together, at most once. It is safe to call again after any error. In a handler, a call
   * without `timeoutMs` waits for room in a full store.
   *
   * Cost: one round trip per read, and one round trip and flush for the commit.
   */
  readonly transact: <R>(
    work: (tx: EventTransaction) => R | Promise<R>,
    options?: EventTransactOptions,
  ) => Promise<EventTransacted<R>>;
}

/** What `read` yields for a group. */
export interface ReadEvent<T = unknown> extends GroupEvent<T> {
  /** Stores that this event and all before it are done. Cost: one round trip and one flush. */
  readonly ack: (options?: CallOptions) => Promise<Accepted | FenceRefusal>;
}

/** What a handler receives. */
export interface RunningEvent<T = unknown> extends GroupEvent<T> {
  /** One more than the number of failed attempts. A repetition after a crash does not raise it. */
  readonly attempt: number;
  /**
   * Aborts after `timeoutMs` (TIMEOUT), if the partition is lost (LOST, EXPIRED), and `drainMs` after
   * it was revoked (REVOKED) or the worker was stopped (SHUTDOWN). A handler that
   * has seen the abort has not succeeded, even if it returns.
   */
  readonly signal: AbortSignal;
}

/** Names an owned partition. The argument of a group's callback fits. */
export interface OwnerOptions {
  /** The partition, from 0. */
  readonly partition: number;
  /** A fencing token that is greater than that of every earlier owner. */
  readonly token: number;
  /** Where a new group starts. Default: `beginning`. */
  readonly from?: GroupStart | undefined;
}

export interface GroupReadOptions extends OwnerOptions {
  /**
   * The group whose position is read and moved. Default: the group in which this connection owns
   * the partition with `token`.
   */
  readonly group?: string | undefined;
  /** Ends the loop. */
  readonly signal?: AbortSignal | undefined;
}

/** `concurrency` counts partitions, because each has one handler at a time. */
export interface TopicWorkOptions<J = unknown> extends WorkOptions<J>, Placement {
  /** Each group gets every event. The workers of one group share the partitions. */
  readonly group: string;
  /** Where a new group starts. Default: `beginning`. */
  readonly from?: GroupStart | undefined;
}

export interface TopicBatchOptions<T = unknown> extends TopicWorkOptions<
  readonly RunningEvent<T | undefined>[]
> {
  /** The maximum number of events in a batch. */
  readonly size: number;
  /** How long to wait for a batch to fill after its first event arrives. Default: 50. */
  readonly waitMs?: number | undefined;
}
