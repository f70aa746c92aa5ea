/** The name and policy of an outbox: a plain value that publishers and relays share. */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { JsonOf } from "../../../contract/json-data.ts";
import {
  requirePolicy,
  QUEUE,
  type QueueDefinition,
  type QueueOptions,
} from "../../assignment/queue/definition.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import type { Kind } from "../../kit/object/object.ts";
import type { StandardSchema } from "../../kit/values/standard-schema.ts";
import { OUTBOX_PREFIX } from "../../assignment/queue/policy.ts";

export const OUTBOX: Kind & { readonly name: "outbox" } = {
  name: "outbox",
  keyPrefix: OUTBOX_PREFIX,
  itemName: "message",
  isStaged: true,
  requires: QUEUE.requires,
};

export interface OutboxOptions<T> {
  /**
   * Messages with the same key are sent one at a time, in publish order. Without this option,
   * messages are unordered.
   */
  readonly key?: ((payload: T) => string | number) | undefined;
  /**
   * The retry policy. Later messages with the same key wait for a message that is retried. If
   * `attempts` is set and all attempts fail, the relay moves on to the next message. The failed
   * message is kept for 14 days. The delay between attempts doubles from `minMs` up to `maxMs`.
   * Default: `{ minMs: 1000, maxMs: 60000 }`, until the message is delivered.
   */
  readonly retry?: QueueOptions<T>["retry"];
  /** The timeout of one attempt. Default: 30,000. */
  readonly timeoutMs?: number | undefined;
  /**
   * How long a relay may be unresponsive before other relays take its messages. Default: 30,000.
   */
  readonly claimMs?: number | undefined;
  /** If a due message waits for longer, `explain` reports trouble. Default: 15 minutes. */
  readonly slowMs?: number | undefined;
}

/** `In` is the payload type that `publish` accepts. `Out` is the type that the relay receives. */
export interface OutboxDefinition<In = unknown, Out = In> {
  readonly kind: "outbox";
  readonly name: string;
  /** The underlying queue, which holds the undelivered messages. */
  readonly queue: QueueDefinition<In, Out>;
}

/** Defines an outbox. Throws INVALID for an invalid name or option. */
export function defineOutbox<In, Out = In>(
  name: Name,
  options: OutboxOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): OutboxDefinition<In, Out>;
export function defineOutbox<T = unknown>(
  name: Name,
  options?: OutboxOptions<JsonOf<T>>,
): OutboxDefinition<T, JsonOf<T>>;
export function defineOutbox(given: Name, options: OutboxOptions<never> = {}): object {
  const name = nameText(given, "outbox");
  const names = { payload: 0, key: 0, retry: 0, timeoutMs: 0, claimMs: 0, slowMs: 0 };
  requireKnownOptions(`outbox ${name}`, options, names);
  requirePolicy(`outbox ${name}`, options);
  return { kind: "outbox", name, queue: { ...options, kind: "queue", name } };
}
