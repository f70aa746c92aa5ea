/** Describes the topic for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import { GROUP_METRICS } from "./consumer/lag.ts";
import { groupTables } from "./consumer/tables.ts";
import { TOPIC } from "./definition.ts";
import { topic, type TopicExplanation } from "./topic.ts";

const METRICS: readonly Metric<TopicExplanation>[] = [
  {
    name: "quorate_topic_published_events",
    help: "Events that were ever published to a topic.",
    read: ({ published }) => published,
  },
  {
    name: "quorate_topic_bytes",
    help: "Size of the events that a topic keeps.",
    read: ({ bytes }) => bytes,
  },
];

export const topicDescriptor: Descriptor = {
  ...TOPIC,
  mechanism: "ordering",
  layer: "commitment",
  summary: "A log of events that many readers can follow and replay",
  answers: {
    who: "producers that publish events, and any number of readers",
    shape: "centralised: each partition is a list of segments, and a segment holds many events",
    what: "the order of the events in each partition",
    how: "a procedure gives each event the next position of its partition",
    failure: "a producer repeats a request that had no reply, and the topic drops the repetition",
    speed: "concurrent calls share one round trip and flush; one watch delivers new events",
  },
  guarantee:
    "a publish that returns has appended its event exactly once, and every reader sees a partition in the same order",
  failureModes: [
    "after an indefinite error the event may be stored, so publishing it again can store it twice",
    "retention does not wait for readers: a reader that is too slow gets the next event that exists, with the number that it missed",
    "a worker that crashes repeats up to 1,000 events per partition; only transact makes an effect happen once",
    "an event that keeps failing stops its partition until it succeeds or you skip it, unless onFailure is dead-letter",
    "the number of partitions cannot change",
    "a Quorate server keeps all events in memory: bytes × rate × retention must fit its quota",
  ],
  layout: [
    "t/<name>/m: JSON with the stored policy",
    "h/<partition>: JSON with the next position; w/<producer>: JSON with its last request",
    "s/<partition>/<last position>: lines of <key JSON><tab><payload JSON>, after a line @<position> <time>",
    "g<group>/: JSON with the start of each partition; g<group>/<partition>: JSON with the position and the highest token",
    "d<group>/<partition>/<position>: JSON with a dead letter; the same key with r asks for another attempt",
  ],
  examples: [
    "orders create --partitions 4",
    "orders publish '{\"id\":7}' --event-key ann",
    "orders events --limit 20",
    "orders reset billing beginning --create --yes",
  ],
  handle: topic,
  inspectOptions: {},
  tables: groupTables,
  metrics: [...METRICS, ...GROUP_METRICS],
};
