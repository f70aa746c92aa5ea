/** The public types of `q.topic`. */
export type {
  EventTransaction,
  GroupReadOptions,
  ReadEvent,
  RunningEvent,
  TopicBatchOptions,
  TopicWorkOptions,
} from "./consumer/api.ts";
export type { FailingEvent, GroupLag, PartitionLag } from "./consumer/lag.ts";
export type { DeadLetter } from "./consumer/operations.ts";
export type { RetentionOptions, TopicDefinition, TopicOptions } from "./definition.ts";
export type { TopicEvent } from "./events.ts";
export type { PartitionInfo } from "./explanation.ts";
export type { ListEventsOptions, ListedEvent } from "./pages.ts";
export type { EventToPublish, TopicProducer, TopicPublishOptions } from "./producer.ts";
export type { Published } from "./publisher.ts";
export type { ReplayOptions } from "./replay.ts";
export type { TopicExplanation, TopicHandle } from "./topic.ts";
