/** The methods of a topic's handle that deal with groups. Each takes the group's name. */
import type { CallOptions } from "../../../../contract/keyspace.ts";
import type { CheckedBatchHandler } from "../../../kit/worker/batch-results.ts";
import type { Listed } from "../../../kit/object/list.ts";
import type { PrimitiveObject, Refused } from "../../../kit/object/object.ts";
import type { Accepted, Deleted } from "../../../kit/object/results.ts";
import type { Work } from "../../../kit/worker/worker.ts";
import type { PeriodStats } from "../../../kit/records/stats.ts";
import type { TopicDefinition } from "../definition.ts";
import { typedEvents } from "../events.ts";
import * as operations from "./operations.ts";
import {
  type AckOptions,
  ackPosition,
  type Consumed,
  type ConsumeOptions,
  consumePage,
} from "./read.ts";
import type {
  FenceRefusal,
  GroupStart,
  RunningEvent,
  TopicBatchOptions,
  TopicWorkOptions,
} from "./api.ts";
import { work, workBatches } from "./worker.ts";
import { topicStats, type TopicStatsOptions } from "./counts.ts";

export type ConsumerChanged = Promise<Accepted | Refused<"not-found" | "not-failing">>;

export interface ConsumerMethods<T> {
  /**
   * Joins a group, and calls `handler` for the events of the partitions that this worker gets. The
   * events of a partition are handled one at a time, in order, and at least once.
   *
   * A crash repeats what was finished in its last 50 ms plus one round trip, and never more than
   * 1,000 events per partition. A stop or a move of the partition repeats nothing.
   *
   * In `onError`, `payload` is undefined if the worker's schema refuses it.
   *
   * Throws INVALID. Cost: one watch per partition, and one flush for many events.
   */
  work(
    handler: (event: RunningEvent<T>) => unknown,
    options: TopicWorkOptions<RunningEvent<T | undefined>>,
  ): Work;
  /**
   * Like `work`, with consecutive events of one partition in each call. If `handler` throws, its
   * events are repeated one at a time, so that only the event at fault fails. It may also return an
   * array with one result per event. Only the events from the first Error on are then repeated.
   */
  workBatches<Returned, Reason>(
    handler: CheckedBatchHandler<RunningEvent<T>, Returned, Reason>,
    options: TopicBatchOptions<T>,
  ): Work;
  /**
   * Returns the events after the group's stored position in one partition, or waits for some. It
   * returns the same events until `ack` has passed them. It needs no session: take the token from a
   * group's lease. A page ends before an event that the schema refuses, and the call throws INVALID
   * if that event is the next. Cost: three round trips.
   */
  consume(group: string, options: ConsumeOptions): Promise<Consumed<T>>;
  /** Stores that an event from `consume` and all before it are done. Cost: one flush. */
  ack(group: string, options: AckOptions): Promise<Accepted | FenceRefusal | Refused<"not-found">>;
  /**
   * Moves the group in all partitions at once, or in one. Running members finish their current event
   * and continue there. A group that does not exist is `not-found`, unless you give `create`.
   */
  reset(
    group: string,
    to: GroupStart | number,
    options?: operations.ResetOptions,
  ): Promise<operations.ConsumerReset | Refused<"not-found">>;
  /**
   * Returns the counts of each minute or hour in which anything has happened, oldest first. `failed`
   * counts dead letters and skipped events. Only `work` and `workBatches` measure times. A group that
   * does not exist has no periods. Cost: one round trip.
   */
  stats(options?: TopicStatsOptions): Promise<PeriodStats[]>;
  /** Deletes the positions, counts and dead letters of a group that has no members. */
  deleteGroup(group: string, options?: CallOptions): Promise<Deleted | Refused<"in-use">>;
  /** Gives the event at which a partition waits all its attempts again, starting now. */
  retry(group: string, event: operations.EventOptions): ConsumerChanged;
  /** Lets a partition continue after the event at which it waits. That event is not handled. */
  skip(group: string, event: operations.EventOptions): ConsumerChanged;
  /** Lists the events that groups have given up, with their attempts. They stay until you act. */
  deadLetters(
    options?: operations.DeadLetterOptions,
  ): AsyncGenerator<Listed<operations.DeadLetter<T>>, void>;
  /**
   * Gives dead letters one more attempt in their own group, ahead of newer events. Other groups do
   * not get them again. A letter is deleted when its attempt succeeds.
   */
  redrive(
    group: string,
    options?: operations.RedriveOptions,
  ): Promise<operations.DeadLettersCounted>;
  /** Deletes dead letters. */
  discard(
    group: string,
    options?: operations.LetterOptions,
  ): Promise<operations.DeadLettersCounted>;
}

export function consumerMethods<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
): ConsumerMethods<T> {
  return {
    work: (handler, options) => work(on, definition, handler, options ?? {}),
    workBatches: (handler, options) => workBatches(on, definition, handler, options ?? {}),
    consume: (group, options) => consumePage(on, definition, group, options ?? {}),
    ack: (group, options) => ackPosition(on, group, options ?? {}),
    reset: (group, to, options) => operations.resetGroup(on, group, to, options),
    stats: (options) => topicStats(on, options),
    deleteGroup: (group, options) => operations.deleteGroup(on, group, options),
    retry: (group, event) => operations.retryOrSkip(on, "retry", group, event),
    skip: (group, event) => operations.retryOrSkip(on, "skip", group, event),
    deadLetters: (options) => typedEvents(definition, operations.listLetters(on, options)),
    redrive: (group, options) => operations.redrive(on, group, options),
    discard: (group, options) => operations.discard(on, group, options),
  };
}
