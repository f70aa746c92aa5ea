/** The commands that start a local cluster and manage cluster members. */
import type { CommandSpec } from "./catalogue.ts";

const MEMBER_HELP = `MEMBER is a member's name, id or URL, as printed by quorate cluster members.`;

export const UP: CommandSpec = {
  path: "up",
  operands: "",
  summary: "Run a cluster on this machine until ^C, to try things out",
  details: `Each member is a process. The data stays in --data-dir and is used again the next time. In a terminal, select a
member with its digit. Then k kills or restarts it, s pauses or resumes it. q stops everything. If the output is not a terminal,
or with --output json, it prints one line for each update.

With --chaos, it kills, pauses and partitions members while you run your own program against the cluster. It prints each fault,
each outage that a client saw, and a summary at the end.`,
  flags: [
    {
      usage: "--nodes <n>",
      meaning: "the number of members (default 3, or as before in this directory)",
    },
    { usage: "--data-dir <DIR>", meaning: "the directory for the data (default ./.quorate/up)" },
    {
      usage: "--every-ms <ms>",
      meaning: "time between two updates (default 500), or between two faults (default 3000)",
    },
    { usage: "--updates <n>", meaning: "exit after this many updates" },
    { usage: "--etcd-api", meaning: "let the members also serve the etcd v3 API" },
    { usage: "--chaos", meaning: "inject faults, and report them" },
    {
      usage: "--seed <n>",
      meaning: "with --chaos: repeat the faults of an earlier run (default: random)",
    },
    { usage: "--faults <n>", meaning: "with --chaos: exit after this many faults" },
  ],
  examples: [
    "quorate up --nodes 3",
    "quorate up --updates 2 --every-ms 100 --output json",
    "quorate up --nodes 3 --chaos",
  ],
  load: async () => (await import("../commands/up.ts")).run,
};

export const CLUSTER: readonly CommandSpec[] = [
  {
    path: "cluster members",
    operands: "",
    summary: "List the members, their addresses, and which one leads",
    flags: [],
    examples: ["quorate cluster members", "quorate cluster members --output json"],
    load: async () => (await import("../commands/cluster.ts")).members,
  },
  {
    path: "cluster add",
    operands: "<urls>",
    summary: "Add a member that you start afterwards",
    details: `URLS are the addresses at which the other members will reach the new member. Start it with quorate etcd
--initial-cluster-state existing. quorate serve --join does not need this command, because it adds the member itself. The new member
becomes a voter after it has copied the data.`,
    flags: [
      { usage: "--name <name>", meaning: "a name to show until the member has started" },
      { usage: "--learner", meaning: "add the member as a non-voting learner" },
    ],
    examples: ["quorate cluster add http://127.0.0.1:12380 --learner", "quorate cluster members"],
    load: async () => (await import("../commands/cluster.ts")).add,
  },
  {
    path: "cluster promote",
    operands: "<member>",
    summary: "Promote a learner to a voter",
    details: `${MEMBER_HELP} Exit code 1 if the learner has not copied all data yet.`,
    flags: [],
    examples: [
      "quorate cluster add http://127.0.0.1:12381 --learner",
      "quorate cluster promote http://127.0.0.1:12381",
    ],
    load: async () => (await import("../commands/cluster.ts")).promote,
  },
  {
    path: "cluster remove",
    operands: "<member>",
    summary: "Remove a member permanently",
    details: `${MEMBER_HELP} Its data directory cannot be used again. The command is refused if the remaining members could not form a
majority.`,
    flags: [],
    examples: [
      "quorate cluster add http://127.0.0.1:12382 --learner",
      "quorate cluster remove http://127.0.0.1:12382",
    ],
    load: async () => (await import("../commands/cluster.ts")).remove,
  },
  {
    path: "cluster transfer",
    operands: "<member>",
    summary: "Make another member the leader",
    details: MEMBER_HELP,
    flags: [],
    examples: ["quorate cluster transfer m1", "quorate cluster transfer m1 --output json"],
    load: async () => (await import("../commands/cluster.ts")).transfer,
  },
  {
    path: "cluster status",
    operands: "",
    summary: "Show the state of each member",
    details: "Exit code 1 if a member does not respond or there is no leader.",
    flags: [],
    examples: ["quorate cluster status", "quorate cluster status --output json"],
    load: async () => (await import("../commands/cluster.ts")).status,
  },
];
