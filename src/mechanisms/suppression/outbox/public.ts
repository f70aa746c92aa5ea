/** The public types of `q.outbox`. */
export type { OutboxDefinition, OutboxOptions } from "./definition.ts";
export type { Message, OutboxExplanation, OutboxHandle, OutboxPublishOptions } from "./outbox.ts";
