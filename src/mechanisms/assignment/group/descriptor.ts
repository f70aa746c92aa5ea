/** Describes the group for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import type { GroupExplanation } from "./explanation.ts";
import { group } from "./group.ts";
import { GROUP } from "./partitions.ts";

const METRICS: readonly Metric<GroupExplanation>[] = [
  {
    name: "quorate_group_members",
    help: "Members of a group.",
    read: ({ members }) => members.length,
  },
  {
    name: "quorate_group_partitions",
    help: "Partitions of a group, by state.",
    read: ({ assignment }) => {
      const counts = { owned: 0, moving: 0, stuck: 0, failing: 0, unowned: 0 };
      for (const { state } of assignment) counts[state]++;
      return counts;
    },
  },
];

export const groupDescriptor: Descriptor = {
  ...GROUP,
  mechanism: "assignment",
  layer: "commitment",
  summary: "Shares partitions among its members, with one owner for each",
  answers: {
    who: "all processes that can serve the partitions",
    shape: "centralised: one record for each member in the backend, and no coordinator",
    what: "which member owns each partition",
    how: "every member computes the same balanced target from the records, releases what it must, and claims what is free",
    failure:
      "the end of a member's session frees its partitions, and the others claim them with higher tokens",
    speed:
      "a partition is idle for about two flushes while it moves; partitions that stay are not interrupted",
  },
  guarantee:
    "a partition has at most one owner by the backend's order, and its token grows with every owner. A change of members moves the fewest partitions that restore the balance",
  failureModes: [
    "a paused owner can act after its session has ended: guard its writes with the token",
    "the partitions of a killed member are idle until its session expires: lower sessionTtlMs",
    "a callback that ignores its signal keeps its partition: explain names it, and stopping its process frees it",
    "members that state another number of partitions than the newest member get none",
    "a group without members has no keys, so nothing reports it: alert on the absence of its metrics",
  ],
  layout: [
    "group/<name>/members/<id>",
    'value: JSON {"layout":1,"who","weight","zone","partitions","drainMs","since","tokenBase","holds","isLeaving","error","expiresAt"}',
  ],
  examples: ["mailboxes lease --partitions 4 --ttl-ms 30000", "mailboxes explain"],
  handle: group,
  inspectOptions: {},
  metrics: METRICS,
};
