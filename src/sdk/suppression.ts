/** The entry point `quorate/suppression`. */
export { once } from "../mechanisms/suppression/once/once.ts";
export type {
  OnceExplanation,
  OnceHandle,
  OnceOptions,
  OnceRecord,
  OnceResult,
  OnceRunOptions,
  OnceAttempt,
  Resolved,
} from "../mechanisms/suppression/once/once.ts";
export type { BeginOptions } from "../mechanisms/suppression/once/begin.ts";
export type { Begun, OnceClaim } from "../mechanisms/suppression/once/claims.ts";
export type { Key } from "../structures/hash.ts";
export { blockedBloomFilter, bloomFilter } from "../structures/suppression/bloom.ts";
export type { BloomFilter, FilterOptions } from "../structures/suppression/bloom.ts";
export { cuckooFilter } from "../structures/suppression/cuckoo.ts";
export type { CuckooFilter } from "../structures/suppression/cuckoo.ts";
export { scalableBloomFilter } from "../structures/suppression/scalable-bloom.ts";
export type {
  ScalableBloomFilter,
  ScalableBloomOptions,
} from "../structures/suppression/scalable-bloom.ts";
export { inbox } from "../mechanisms/suppression/inbox/inbox.ts";
export type { InboxHandle, InboxOptions } from "../mechanisms/suppression/inbox/inbox.ts";
export { outbox } from "../mechanisms/suppression/outbox/outbox.ts";
export type {
  Message,
  OutboxExplanation,
  OutboxHandle,
  PublishOptions,
} from "../mechanisms/suppression/outbox/outbox.ts";
export type {
  OutboxDefinition,
  OutboxOptions,
} from "../mechanisms/suppression/outbox/definition.ts";
