/** The name and policy of an outbox: a plain value that publishers and relays share. */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { QueueDefinition, QueueOptions } from "../../assignment/queue/definition.ts";
import { policyOf, QUEUE } from "../../assignment/queue/definition.ts";
import { type Name, nameText } from "../../kit/name.ts";
import type { Kind } from "../../kit/object.ts";
import type { StandardSchema } from "../../kit/standard-schema.ts";

export const OUTBOX: Kind = { name: "outbox", under: "outbox", requires: QUEUE.requires };

export interface OutboxOptions<T> {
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
export interface OutboxDefinition<In = unknown, Out = In> {
  readonly kind: "outbox";
  readonly name: string;
  /** How its messages wait for the relay. */
  readonly queue: QueueDefinition<In, Out>;
}

/** Defines an outbox. Throws INVALID for a name or option that cannot be used. */
export function defineOutbox<In, Out = In>(
  name: Name,
  options: OutboxOptions<Out> & { readonly payload: StandardSchema<In, Out> },
): OutboxDefinition<In, Out>;
export function defineOutbox<T = unknown>(
  name: Name,
  options?: OutboxOptions<T>,
): OutboxDefinition<T>;
export function defineOutbox(given: Name, options: OutboxOptions<never> = {}): object {
  const name = nameText(given, "outbox");
  const names = { payload: true, key: true, retry: true, timeoutMs: true, claimMs: true };
  requireKnownOptions(`outbox ${name}`, options, names);
  const { retry: wanted = {}, timeoutMs = 30_000 } = options;
  requireKnownOptions(`outbox ${name}, retry`, wanted, {
    attempts: true,
    minMs: true,
    maxMs: true,
  });
  const retry = { ...wanted, attempts: wanted.attempts ?? Number.MAX_SAFE_INTEGER };
  const queue = { ...options, kind: "queue", name, retry, timeoutMs };
  policyOf(queue, "outbox");
  return { kind: "outbox", name, queue };
}
