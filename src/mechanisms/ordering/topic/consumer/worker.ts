/**
 * `work` and `workBatches`: a member of the topic's group, with a `PartitionWorker` for each partition
 * that it owns. The group's member loop decides when a partition begins and ends, and the kit's
 * `Attempt` runs each handler.
 *
 * Invariant: a worker that gets a partition back after an outage first stores what it had finished.
 */
import { QuorateError } from "../../../../base/errors.ts";
import { requireKnownOptions } from "../../../../contract/call-options.ts";
import { isDuration } from "../../../../contract/retry-options.ts";
import {
  type OwnedPartition,
  type Partitioning,
  workPartitions,
} from "../../../assignment/group/partitions.ts";
import { callBatch, isError } from "../../../kit/worker/batch-results.ts";
import type { PrimitiveObject } from "../../../kit/object/object.ts";
import { readDrainMs, type Work, WORK_OPTIONS } from "../../../kit/worker/worker.ts";
import type { TopicDefinition } from "../definition.ts";
import { followGroup } from "./cursor.ts";
import { firstOf, prepareDelivery } from "./delivery.ts";
import { failurePolicyOf } from "./failures.ts";
import { PartitionWorker, type WorkerContext } from "./partition-worker.ts";
import { Slots } from "./slots.ts";
import { startSubscription, subscriptionOf } from "./start.ts";
import type { RunningEvent, TopicBatchOptions, TopicWorkOptions } from "./api.ts";

const OPTIONS = { ...WORK_OPTIONS, group: true, from: true, weight: true, zone: true };

type Handling<T> = Pick<WorkerContext<T>, "handler" | "onError" | "size" | "waitMs">;

/** See `work` in `ConsumerMethods`. */
export function work<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  handler: (event: RunningEvent<T>) => unknown,
  options: TopicWorkOptions<RunningEvent<T | undefined>>,
): Work {
  requireKnownOptions(on.object, options, OPTIONS);
  readDrainMs(on, handler, options);
  const { onError } = options;
  return startWorker(on, definition, options, {
    size: 1,
    waitMs: 0,
    handler: (events) => handler(firstOf(events)),
    onError: onError && ((error, events, details) => onError(error, firstOf(events), details)),
  });
}

/** See `workBatches` in `ConsumerMethods`. */
export function workBatches<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  handler: (events: readonly RunningEvent<T>[]) => unknown,
  options: TopicBatchOptions<T>,
): Work {
  requireKnownOptions(on.object, options, { ...OPTIONS, size: true, waitMs: true });
  readDrainMs(on, handler, options);
  const { size, waitMs = 50, onError } = options;
  on.requireCount("size", size);
  if (!isDuration(waitMs)) throw on.invalidValue("waitMs", waitMs, "Give milliseconds, 0 or more.");
  const handleBatch: Handling<T>["handler"] = async (events, onPartly) => {
    const results = await Promise.all(await callBatch(handler, events));
    const index = results.findIndex(isError);
    if (index < 0) return;
    onPartly(index);
    throw results[index];
  };
  return startWorker(on, definition, options, { size, waitMs, handler: handleBatch, onError });
}

function startWorker<T>(
  on: PrimitiveObject,
  definition: TopicDefinition<unknown, T>,
  options: Omit<TopicWorkOptions, "onError">,
  handling: Handling<T>,
): Work {
  const { group, concurrency = 1, signal, drainMs, weight, zone } = options;
  on.requireCount("concurrency", concurrency);
  const subscription = subscriptionOf(on, definition, group, options.from);
  const context: WorkerContext<T> = {
    ...handling,
    subscription,
    policy: failurePolicyOf(on, definition),
    slots: new Slots(on.layer.clock, concurrency),
    source: { prepare: (delivery, aborting) => prepareDelivery(definition, delivery, aborting) },
  };
  const running = new Map<number, { worker: PartitionWorker<T>; ended: Promise<void> }>();
  const runPartition = async (owned: OwnedPartition, overdue: AbortSignal): Promise<void> => {
    const earlier = running.get(owned.partition);
    // The member has waited `drainMs` for an earlier handler. One that still runs may never end.
    if (earlier?.worker.isInHandler === false) await earlier.ended.catch(() => {});
    const worker = new PartitionWorker(context, owned, overdue);
    const ended = worker.run().finally(() => {
      if (running.get(owned.partition)?.worker === worker) running.delete(owned.partition);
    });
    running.set(owned.partition, { worker, ended });
    await ended.catch((error: unknown) => {
      // The member's next step gets the same error, and reports it once for all partitions.
      if (!QuorateError.is(error, "MOVED")) throw error;
    });
  };
  const explainDelay = (partition: string): string | undefined =>
    running.get(Number(partition))?.worker.isInHandler === false
      ? "still waits for the backend to store its position"
      : undefined;
  const count: Partitioning["count"] = (call) => startSubscription(subscription, call);
  const { done } = workPartitions(
    { commitment: on.layer },
    { group, topic: on.name, count, followsTopic: true, explainDelay },
    runPartition,
    { signal, drainMs, weight, zone },
  );
  const following = new AbortController();
  void followGroup(subscription, following.signal, (version) => {
    for (const { worker } of running.values()) worker.cursor.notice(version);
  });
  return { done: done.finally(() => following.abort()) };
}
