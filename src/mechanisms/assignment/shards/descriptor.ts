/** Describes shards for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import type { ShardsExplanation } from "./explanation.ts";
import { SHARDS } from "./map.ts";
import { shards } from "./shards.ts";

const BY_STATE: Metric<ShardsExplanation> = {
  name: "quorate_shards",
  help: "Shards by state. Only those that are serving accept requests.",
  read: ({ unowned, loading, serving, releasing }) => ({ unowned, loading, serving, releasing }),
};

export const shardsDescriptor: Descriptor = {
  ...SHARDS,
  mechanism: "assignment",
  layer: "commitment",
  session: true,
  summary: "Divides keys into ranges with one owner each, which split, merge and move",
  answers: {
    who: "members, which own ranges; routers, which send them requests; operators",
    shape: "centralised: one map and one record for each member. Requests do not pass the backend",
    what: "which process serves a key",
    how: "every member computes the same assignment, and claims a shard when no member holds any of its keys",
    failure: "when a member's session ends, the others claim its shards with higher tokens",
    speed:
      "routing and the owner's check do no I/O. A move costs five flushes and the time to load",
  },
  guarantee:
    "at most one member serves a key at a time, and each owner of a key has a higher token than the last, across splits and merges too",
  failureModes: [
    "a shard accepts no requests while it moves: the sender must retry",
    "during an outage of the backend, owners serve only until their sessions end: raise sessionTtlMs",
    "Quorate moves the ownership, not the data: the new owner must load it, and storage should check the token",
    "a callback that does not return keeps its shard, and blocks the shards that replace it",
    "the map stays in the store until you delete it",
  ],
  layout: [
    "shards/<name>/map",
    'value: JSON {"layout":1,"by","lastId","epoch","shards","retired","served","drained"}',
    "shards/<name>/members/<id>, attached to the session, with the value of a group's member",
  ],
  examples: ["users create --by hash --count 4", "users split 1", "users list", "users locate ann"],
  handle: shards,
  inspectOptions: {},
  metrics: [BY_STATE],
};
