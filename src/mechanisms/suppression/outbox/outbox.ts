/**
 * Outbox: sends published messages to another system. It is a queue with its own key prefix.
 *
 * Invariants:
 * - I1 A message is deleted only after `send` has succeeded, or after it is cancelled or runs out
 *   of attempts.
 * - I2 A message is not sent until all earlier messages with its key have ended.
 * - I3 A replaced relay cannot mark a message as delivered, and its successor has a higher token.
 *
 * Source: Richardson, Microservices Patterns (2018), §3.3.7.
 */
import {
  requireCallOptions,
  requireKnownOptions,
  requireCallback,
} from "../../../contract/call-options.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { ClaimOptions, JobClaim, Settled } from "../../assignment/queue/claim-types.ts";
import type { QueueExplanation } from "../../assignment/queue/explain.ts";
import { fromName } from "../../assignment/queue/policy.ts";
import type { JobPolicy } from "../../assignment/queue/producer.ts";
import { type Added, Queue, type QueueHandle } from "../../assignment/queue/queue.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import type { JobFacts, RunningJob } from "../../assignment/queue/running-job.ts";
import { type Work, WORK_OPTIONS, type WorkOptions } from "../../kit/worker/worker.ts";
import { requireSuccess } from "./response.ts";
import type { BulkOptions } from "../../kit/object/bulk.ts";
import type { Name } from "../../kit/values/name.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { isDefinition } from "../../kit/object/definition.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { defineOutbox, OUTBOX, type OutboxDefinition, type OutboxOptions } from "./definition.ts";
import type { Define, PolicyMethods } from "../../assignment/queue/policy-calls.ts";

/** `id` is identical for all attempts. Send it with the message so the receiver can deduplicate. */
export type Message<T> = JobFacts & Pick<RunningJob<T>, "payload" | "signal">;

export interface OutboxPublishOptions extends TxOptions, Pick<JobPolicy, "attemptTimeoutMs"> {
  /** The ordering key of this message. Default: that of the definition. */
  readonly key?: string | number | undefined;
  /** The retry policy of this message. Default: that of the outbox. */
  readonly retry?: JobPolicy["retry"];
  /**
   * The id that receivers use to deduplicate. Default: a random id. Set it to retry `publish`
   * safely after an indefinite error.
   */
  readonly id?: string | undefined;
}

type Shared =
  | "name"
  | "get"
  | "list"
  | "retry"
  | "cancel"
  | "delete"
  | "stats"
  | "lastEnded"
  | "follow"
  | "pause"
  | "resume"
  | "extend"
  | "fail"
  | "snooze"
  | "release";

export type OutboxExplanation = QueueExplanation<"outbox">;

const PUBLISH_OPTIONS = { id: true, tx: true, key: true, retry: true, attemptTimeoutMs: true };

/** The inherited methods behave as they do on a queue. */
export interface OutboxHandle<In = unknown, Out = In>
  extends Pick<QueueHandle<In, Out>, Shared>, PolicyMethods<OutboxOptions<never>> {
  /**
   * Publishes a message, unless an undelivered message has the same `id`. With `tx`, `duplicate` says
   * what the transaction sees, and the commit decides. Throws INVALID for an invalid payload.
   *
   * Cost: one statement in `tx` and up to two more with an `id`, or one round trip and flush.
   */
  publish(payload: In, options?: OutboxPublishOptions): Promise<Added>;
  /**
   * Calls `send` at least once for each message. Any number of processes may relay. A message is
   * sent again if `send` throws, or returns an HTTP response whose status is not 2xx.
   * `concurrency` is 16 by default.
   */
  relay(send: (message: Message<Out>) => unknown, options?: WorkOptions<Message<Out>>): Work;
  /** Claims messages to send, as `claim` does on a queue. Any process can then end each claim. */
  claim(
    options?: ClaimOptions,
  ): Promise<{ readonly ok: true; readonly messages: readonly JobClaim<Out>[] }>;
  /** Marks a claimed message as delivered, and deletes it. A repeated call gets "not-found". */
  complete(claimId: string, options?: CallOptions): Promise<Settled>;
  /**
   * Sends all failed messages again, and all that wait for a retry. Returns their count. Works page
   * by page, so it is not atomic.
   */
  retryAll(options?: BulkOptions): Promise<number>;
  /** Counts the messages in each state. Cost: one round trip, and up to seven with a backlog. */
  explain(options?: CallOptions): Promise<OutboxExplanation>;
  /** Yields the explanation now and after each change, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<OutboxExplanation, void>;
}

/** Returns the outbox with this name or definition. Does no I/O. */
export function outbox<In, Out = In>(
  on: OnCommitment,
  definition: OutboxDefinition<In, Out>,
): OutboxHandle<In, Out>;
export function outbox<In, Out = In>(
  on: OnCommitment,
  name: Name,
  options: OutboxOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): OutboxHandle<In, Out>;
export function outbox<T = unknown>(
  on: OnCommitment,
  name: Name,
  options?: OutboxOptions<JsonOf<T>>,
): OutboxHandle<T, JsonOf<T>>;
export function outbox(
  on: OnCommitment,
  given: OutboxDefinition | Name,
  policy?: OutboxOptions<unknown>,
): OutboxHandle {
  const definition = isDefinition("outbox", given, policy)
    ? (given as OutboxDefinition).queue
    : fromName(defineOutbox(given as Name, policy).queue);
  const define: Define = (name, options) => defineOutbox(name, options).queue;
  const messages = new Queue(on, definition, OUTBOX, define);
  const { name } = messages;
  return {
    name,
    publish: async (payload, options = {}) => {
      requireCallOptions(`outbox ${name}`, options, PUBLISH_OPTIONS);
      // The queue's default ids are not unique across outboxes and stores, so a receiver would drop
      // new messages as duplicates. Use a random id instead.
      const { id = randomId(on.commitment.entropy) } = options;
      return await messages.add(payload, { ...options, id });
    },
    relay: (send, options = {}) => {
      requireCallback(`outbox ${name}`, send);
      requireKnownOptions(`outbox ${name}`, options, WORK_OPTIONS);
      const { concurrency = 16 } = options;
      const deliver = async (job: Message<unknown>): Promise<void> =>
        await requireSuccess(on.commitment.clock, await send(job));
      return messages.work(deliver, { ...options, concurrency });
    },
    claim: async (options) => ({ ok: true, messages: (await messages.claim(options)).jobs }),
    extend: (claimId, options) => messages.extend(claimId, options),
    complete: async (claimId, options) => {
      requireCallOptions(`outbox ${name}`, options, {});
      return await messages.complete(claimId, options);
    },
    fail: (claimId, error, options) => messages.fail(claimId, error, options),
    snooze: (claimId, options) => messages.snooze(claimId, options),
    release: (claimId, options) => messages.release(claimId, options),
    get: (id, options) => messages.get(id, options),
    list: (options) => messages.list(options),
    retry: (id, options) => messages.retry(id, options),
    retryAll: async (options = {}) => {
      const delayed = await messages.retryDelayed(options);
      const onProgress = (failed: number): void => options.onProgress?.(delayed + failed);
      return delayed + (await messages.retryAll({ ...options, onProgress }));
    },
    pause: (options) => messages.pause(options),
    resume: (options) => messages.resume(options),
    setPolicy: (stored, options) => messages.setPolicy(stored, options),
    override: (limits, options) => messages.override(limits, options),
    clearOverride: (options) => messages.clearOverride(options),
    cancel: (id, options) => messages.cancel(id, options),
    delete: (...given) => messages.delete(...given),
    explain: (options) => messages.explain(options),
    stats: (options) => messages.stats(options),
    lastEnded: (options) => messages.lastEnded(options),
    follow: (id, options) => messages.follow(id, options),
    watch: (options) => messages.watch(options),
  };
}
