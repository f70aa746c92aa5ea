/** The public types of `q.topic`. */
export type {
  EventTransactOptions,
  EventTransaction,
  FenceRefusal,
  GroupReadOptions,
  GroupStart,
  OwnerOptions,
  ReadEvent,
  RunningEvent,
  TopicBatchOptions,
  TopicWorkOptions,
} from "./consumer/api.ts";
export type { FailingEvent, GroupLag, PartitionLag } from "./consumer/lag.ts";
export type {
  ConsumerReset,
  DeadLetter,
  DeadLetterOptions,
  DeadLettersCounted,
  EventOptions,
  LetterOptions,
  RedriveOptions,
  ResetOptions,
} from "./consumer/operations.ts";
export type {
  RetentionOptions,
  TopicDefinition,
  TopicOptions,
  TopicPolicy,
  TopicPolicyChange,
} from "./definition.ts";
export type { EventInfo, EventRouting, TopicEvent } from "./events.ts";
export type { PartitionInfo } from "./explanation.ts";
export type { ListEventsOptions, ListedEvent } from "./pages.ts";
export type { EventToPublish, Staged, TopicProducer, TopicPublishOptions } from "./producer.ts";
export type { Published } from "./publisher.ts";
export type { ReplayOptions } from "./replay.ts";
export type { InTransaction, TopicExplanation, TopicHandle } from "./topic.ts";
export type { AckOptions, ConsumeOptions, Consumed } from "./consumer/read.ts";
export type { ConsumerChanged } from "./consumer/consumer.ts";
export type { LetterFilter } from "./consumer/letters.ts";
export type { TopicStatsOptions } from "./consumer/counts.ts";
