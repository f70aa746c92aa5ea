/** The public types that locks, semaphores and elections share. */
export type {
  Acquirable,
  AcquireOptions,
  ContenderOptions,
  LockRunResult,
  NotHeld,
  LockWaitOptions,
} from "./api.ts";
export type { ContenderInfo, LockExplanation, LockKind, LockParty, Waiter } from "./explain.ts";
export type { HandoverOptions, HandedOver, HeldExclusive } from "./held-exclusive.ts";
export type {
  ExtendLeaseResult,
  Leasable,
  LeaseOptions,
  LockLease,
  ReleaseLeaseResult,
} from "./lease.ts";
export type { LockEvent, QueueEntry } from "./watch.ts";
