/** Topic: messages that are published, usually inside a database transaction, and sent by the relay of its outbox. */
import { requireCallOptions, requireKnownOptions } from "../../../contract/call-options.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import type { QueueDefinition, QueueOptions } from "../../assignment/queue/definition.ts";
import { policyOf, QUEUE } from "../../assignment/queue/definition.ts";
import type { QueueHandle } from "../../assignment/queue/queue.ts";
import { Queue } from "../../assignment/queue/queue.ts";
import type { TxOptions } from "../../kit/sql-transaction.ts";
import { type Name, nameText } from "../../kit/name.ts";
import type { Kind } from "../../kit/object.ts";
import type { StandardSchema } from "../../kit/standard-schema.ts";

export const OUTBOX: Kind = { name: "outbox", under: "outbox", requires: QUEUE.requires };
const TOPIC: Kind = { ...OUTBOX, name: "topic" };

export interface TopicOptions<T> {
  /** Messages with an equal key are sent one after the other, in the order of publishing. Without it there is no order. */
  readonly key?: ((payload: T) => string) | undefined;
  /**
   * By default a message is tried until it is delivered, and later ones with its key wait. After `attempts` it is kept as failed
   * for 14 days, and the next one is sent. The delay doubles from `minMs` (default 1,000) up to `maxMs` (default 60,000).
   */
  readonly retry?: QueueOptions<T>["retry"];
  /** How long one attempt may take, ms; default 30,000. */
  readonly timeoutMs?: number | undefined;
  /** How long a relay may be silent before others send its messages, ms; default 10,000. */
  readonly claimMs?: number | undefined;
}

/** `In`: what `publish` takes. `Out`: what the relay gets. */
export interface TopicDefinition<In = unknown, Out = In> {
  readonly kind: "topic";
  readonly name: string;
  /** How its messages wait for the relay. */
  readonly outbox: QueueDefinition<In, Out>;
}

export interface PublishOptions extends TxOptions {
  /** What receivers deduplicate by; default a random one. Give your own to repeat a call safely after an indefinite error. */
  readonly id?: string | undefined;
}

export interface TopicHandle<In = unknown> {
  readonly name: string;
  /** Publishes a message. Throws INVALID for a payload that does not fit. Cost: one statement in `tx`, or one round trip and flush. */
  publish(payload: In, options?: PublishOptions): Promise<{ readonly id: string }>;
}

/** Defines a topic. Throws INVALID for a name or option that cannot be used. */
export function defineTopic<In, Out = In>(
  name: Name,
  options: TopicOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): TopicDefinition<In, Out>;
export function defineTopic<T = unknown>(name: Name, options?: TopicOptions<T>): TopicDefinition<T>;
export function defineTopic(given: Name, options: TopicOptions<never> = {}): object {
  const name = nameText(given, "topic");
  const names = { payload: true, key: true, retry: true, timeoutMs: true, claimMs: true };
  requireKnownOptions(`topic ${name}`, options, names);
  const { retry: wanted = {}, timeoutMs = 30_000 } = options;
  requireKnownOptions(`topic ${name}, retry`, wanted, { attempts: true, minMs: true, maxMs: true });
  const retry = { ...wanted, attempts: wanted.attempts ?? Number.MAX_SAFE_INTEGER };
  const outbox = { ...options, kind: "queue", name, retry, timeoutMs };
  policyOf(outbox, "topic");
  return { kind: "topic", name, outbox };
}

/** The topic of this name or definition. No I/O. */
export function topic<In, Out>(
  on: OnCommitment,
  given: TopicDefinition<In, Out> | Name,
): TopicHandle<In> {
  const messages = messagesOf(on, given, TOPIC);
  return {
    name: messages.name,
    publish: async (payload, options = {}) => {
      requireCallOptions(`topic ${messages.name}`, options, { id: true, tx: true });
      // Numbers of jobs would repeat in other topics and stores, and a receiver would drop those messages.
      const { id = randomId(on.commitment.entropy) } = options;
      await messages.add(payload, { ...options, id });
      return { id };
    },
  };
}

/** The messages of a topic that are not delivered yet. */
export function messagesOf<In, Out>(
  on: OnCommitment,
  given: TopicDefinition<In, Out> | Name,
  kind: Kind,
): QueueHandle<In, Out> {
  const isDefinition = (given as { readonly kind?: string } | undefined)?.kind === "topic";
  const definition = isDefinition ? given : defineTopic(given as Name);
  return new Queue(on, (definition as TopicDefinition<In, Out>).outbox, kind);
}
