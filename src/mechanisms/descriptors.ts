/** Registers the primitives, in display order. Run `npm run lists` after you change it. */
import type { CounterExplanation } from "./aggregation/counter/counter.ts";
import { counterDescriptor } from "./aggregation/counter/descriptor.ts";
import { limitDescriptor } from "./aggregation/limit/descriptor.ts";
import type { LimitExplanation } from "./aggregation/limit/explanation.ts";
import { windowsDescriptor } from "./aggregation/windows/descriptor.ts";
import type { WindowsExplanation } from "./aggregation/windows/explanation.ts";
import { configDescriptor } from "./agreement/config/descriptor.ts";
import type { ConfigExplanation } from "./agreement/config/document.ts";
import { sagaDescriptor } from "./agreement/saga/descriptor.ts";
import type { SagaExplanation } from "./agreement/saga/explanation.ts";
import { twoPhaseDescriptor } from "./agreement/two-phase/descriptor.ts";
import type { TwoPhaseExplanation } from "./agreement/two-phase/in-doubt.ts";
import { groupDescriptor } from "./assignment/group/descriptor.ts";
import type { GroupExplanation } from "./assignment/group/explanation.ts";
import { queueDescriptor } from "./assignment/queue/descriptor.ts";
import type { QueueExplanation } from "./assignment/queue/explain.ts";
import { scheduleDescriptor } from "./assignment/schedule/descriptor.ts";
import type { ScheduleExplanation } from "./assignment/schedule/explanation.ts";
import { shardsDescriptor } from "./assignment/shards/descriptor.ts";
import type { ShardsExplanation } from "./assignment/shards/explanation.ts";
import { documentDescriptor } from "./convergence/document/descriptor.ts";
import type { DocumentExplanation } from "./convergence/document/handle.ts";
import type { Descriptor } from "./kit/methods/descriptor.ts";
import { registryDescriptor } from "./membership/registry/descriptor.ts";
import type { RegistryExplanation } from "./membership/registry/views.ts";
import type { BlockSequenceExplanation } from "./ordering/block-sequence/block-sequence.ts";
import { blockSequenceDescriptor } from "./ordering/block-sequence/descriptor.ts";
import { sequenceDescriptor } from "./ordering/sequence/descriptor.ts";
import type { SequenceExplanation } from "./ordering/sequence/sequence.ts";
import { snowflakeDescriptor } from "./ordering/snowflake/descriptor.ts";
import type { SnowflakeExplanation } from "./ordering/snowflake/machines.ts";
import { topicDescriptor } from "./ordering/topic/descriptor.ts";
import type { TopicExplanation } from "./ordering/topic/topic.ts";
import type { BarrierExplanation } from "./selection/barrier/arrival.ts";
import { barrierDescriptor } from "./selection/barrier/descriptor.ts";
import type { LockExplanation } from "./selection/contention/explain.ts";
import { dispatchDescriptor } from "./selection/dispatch/descriptor.ts";
import type { DispatchExplanation } from "./selection/dispatch/dispatch.ts";
import { doubleBarrierDescriptor } from "./selection/double-barrier/descriptor.ts";
import { electionDescriptor } from "./selection/election/descriptor.ts";
import { guardDescriptor } from "./selection/guard/descriptor.ts";
import type { GuardExplanation } from "./selection/guard/stored-guard.ts";
import { inventoryDescriptor } from "./selection/inventory/descriptor.ts";
import type { InventoryExplanation } from "./selection/inventory/handle.ts";
import { latchDescriptor } from "./selection/latch/descriptor.ts";
import type { LatchExplanation } from "./selection/latch/latch.ts";
import { lockDescriptor } from "./selection/lock/descriptor.ts";
import { locksDescriptor } from "./selection/locks/descriptor.ts";
import { rwlockDescriptor } from "./selection/rwlock/descriptor.ts";
import { semaphoreDescriptor } from "./selection/semaphore/descriptor.ts";
import { waitingRoomDescriptor } from "./selection/waiting-room/descriptor.ts";
import type { WaitingRoomExplanation } from "./selection/waiting-room/waiting-room.ts";
import { onceDescriptor } from "./suppression/once/descriptor.ts";
import type { OnceExplanation } from "./suppression/once/once.ts";
import { outboxDescriptor } from "./suppression/outbox/descriptor.ts";

export const descriptors: readonly Descriptor[] = [
  lockDescriptor,
  locksDescriptor,
  rwlockDescriptor,
  semaphoreDescriptor,
  electionDescriptor,
  guardDescriptor,
  inventoryDescriptor,
  latchDescriptor,
  barrierDescriptor,
  doubleBarrierDescriptor,
  waitingRoomDescriptor,
  dispatchDescriptor,
  sagaDescriptor,
  twoPhaseDescriptor,
  queueDescriptor,
  scheduleDescriptor,
  topicDescriptor,
  groupDescriptor,
  shardsDescriptor,
  limitDescriptor,
  counterDescriptor,
  windowsDescriptor,
  configDescriptor,
  registryDescriptor,
  sequenceDescriptor,
  blockSequenceDescriptor,
  snowflakeDescriptor,
  onceDescriptor,
  outboxDescriptor,
  documentDescriptor,
];

export type AnyExplanation =
  | LockExplanation
  | GuardExplanation
  | InventoryExplanation
  | LatchExplanation
  | BarrierExplanation
  | WaitingRoomExplanation
  | DispatchExplanation
  | SagaExplanation
  | TwoPhaseExplanation
  | QueueExplanation<"queue" | "outbox">
  | ScheduleExplanation
  | TopicExplanation
  | GroupExplanation
  | ShardsExplanation
  | LimitExplanation
  | CounterExplanation
  | WindowsExplanation
  | ConfigExplanation
  | RegistryExplanation
  | SequenceExplanation
  | BlockSequenceExplanation
  | SnowflakeExplanation
  | OnceExplanation
  | DocumentExplanation;
