/**
 * The catalogue of CLI commands: the arguments and help of each, and a function that loads its
 * code.
 *
 * Invariants:
 * - I1 A command's code is loaded only when the command runs, so that `quorate --help` stays fast.
 * - I2 A command's examples work when pasted in order, given a server started by `quorate serve` or
 *   `quorate up`.
 */
import type { CommandHandler } from "../context.ts";
import { AUTH } from "./auth.ts";
import { CLUSTER, UP } from "./cluster.ts";
import { MESH } from "./mesh.ts";
import { MOVING } from "./moving.ts";
import { POSTGRES } from "./postgres.ts";
import { REDIS } from "./redis.ts";
import { SERVING } from "./server.ts";

/** The syntax and help text of a flag. */
export interface FlagSpec {
  readonly usage: string;
  readonly meaning: string;
  readonly required?: boolean | undefined;
  /** The values of a repeated flag are joined with commas. */
  readonly repeatable?: boolean | undefined;
}

/** The syntax, help text and handler of a command. */
export interface CommandSpec {
  /** The full command name, such as `log inspect`. */
  readonly path: string;
  /** The arguments in commander's syntax, such as `<key> [value]`. */
  readonly operands: string;
  readonly summary: string;
  /** Help text that follows the summary. */
  readonly details?: string | undefined;
  readonly flags: readonly FlagSpec[];
  readonly examples: readonly string[];
  /** For the command of a primitive: selects its section of the help. */
  readonly mechanism?: string | undefined;
  readonly load: () => Promise<CommandHandler>;
}

export const NAMESPACE: FlagSpec = {
  usage: "--namespace <name>",
  meaning: "work in this namespace; repeat the flag for a namespace inside it",
};

const LIST_FLAGS: readonly FlagSpec[] = [
  { usage: "--starts-with <text>", meaning: "with list: only names that start with this text" },
  { usage: "--limit <n>", meaning: "with list: at most this many; default 100" },
  { usage: "--after <cursor>", meaning: "with list: continue after this cursor" },
];

const ESCAPES: FlagSpec = {
  usage: "-x, --escapes",
  meaning: "read \\xNN in arguments as a byte and \\\\ as a backslash",
};
const PREFIX: FlagSpec = { usage: "-p, --prefix", meaning: "all keys that begin with KEY" };
const RANGE_END: FlagSpec = {
  usage: "--range-end <key>",
  meaning: "all keys from KEY up to, but not including, this key",
};
const PREV_KV: FlagSpec = { usage: "--prev-kv", meaning: "also print the previous value" };

const READ_FLAGS: readonly FlagSpec[] = [
  { usage: "--rev <revision>", meaning: "read the keys as they were at this revision" },
  { usage: "--limit <n>", meaning: "print at most this many keys" },
  { usage: "--keys-only", meaning: "print keys without values" },
  { usage: "--count-only", meaning: "print only the number of keys" },
  { usage: "--raw", meaning: "print only the values, byte for byte" },
  { usage: "--serializable", meaning: "read from any member, which may return stale data" },
];

const TTL: FlagSpec = {
  usage: "--ttl-ms <ms>",
  meaning: "session TTL: how long this process may be unresponsive (default 10000)",
};

const WAIT_FLAGS: readonly FlagSpec[] = [
  {
    usage: "--wait-ms <ms>",
    meaning: "wait at most this long; 0 does not wait (default: no limit)",
  },
  {
    usage: "--kill-after-ms <ms>",
    meaning: "time between SIGTERM and SIGKILL if the lock or permit is lost (default 1000)",
  },
  { usage: "--slow-ms <ms>", meaning: "a longer wait shows as trouble (default 5 minutes)" },
  {
    usage: "--label <text>",
    meaning: "a description that others see in quorate explain (default: the program)",
  },
];

const HOLD: FlagSpec = {
  usage: "--hold <duration>",
  meaning:
    "hold the lock for exactly this time, such as 10m or 1h, even after COMMAND has ended; does not wait",
};

const KEYS: readonly CommandSpec[] = [
  {
    path: "put",
    operands: "<key> <value>",
    summary: "Write a key",
    details: "If VALUE is -, the value is read from standard input.",
    flags: [
      {
        usage: "--lease <id>",
        meaning: "delete the key when this lease ends (hexadecimal id)",
      },
      PREV_KV,
      ESCAPES,
    ],
    examples: [
      "quorate put greeting hello",
      'echo "from a pipe" | quorate put greeting -',
      "quorate put config/limit 10 --prev-kv",
    ],
    load: async () => (await import("../commands/put.ts")).run,
  },
  {
    path: "get",
    operands: "<key>",
    summary: "Read one key, or several",
    details: "Exit code 1 if there is no such key.",
    flags: [PREFIX, RANGE_END, ...READ_FLAGS, ESCAPES],
    examples: [
      "quorate put greeting hello",
      "quorate get greeting",
      "quorate get greet --prefix --output json",
    ],
    load: async () => (await import("../commands/get.ts")).run,
  },
  {
    path: "range",
    operands: "[from] [to]",
    summary: "Read a range of keys, sorted or filtered",
    details: `The range begins with the key FROM and ends before the key TO. Without TO it ends with the last key. Without
FROM it is all keys. Exit code 1 if there are none.`,
    flags: [
      { usage: "--sort-by <what>", meaning: "key, version, create, mod or value (default key)" },
      { usage: "--descend", meaning: "sort in descending order" },
      { usage: "--min-mod-rev <revision>", meaning: "only keys last changed at or after this" },
      { usage: "--max-mod-rev <revision>", meaning: "only keys last changed at or before this" },
      { usage: "--min-create-rev <revision>", meaning: "only keys created at or after this" },
      { usage: "--max-create-rev <revision>", meaning: "only keys created at or before this" },
      ...READ_FLAGS,
      ESCAPES,
    ],
    examples: [
      "quorate put config/limit 10",
      "quorate range config/ config0 --sort-by mod --descend",
      "quorate range --keys-only --limit 10",
    ],
    load: async () => (await import("../commands/get.ts")).range,
  },
  {
    path: "watch",
    operands: "<key>",
    summary: "Print each change of a key until ^C",
    flags: [
      PREFIX,
      RANGE_END,
      {
        usage: "--rev <revision>",
        meaning: "begin with the changes of this revision (default: only new changes)",
      },
      { usage: "--events <n>", meaning: "exit after this many changes" },
      PREV_KV,
      ESCAPES,
    ],
    examples: ["quorate watch config/ --prefix", "quorate watch greeting --prev-kv"],
    load: async () => (await import("../commands/watch.ts")).run,
  },
  {
    path: "del",
    operands: "<key>",
    summary: "Delete one key, or several",
    details: "Exit code 1 if there was no such key.",
    flags: [PREFIX, RANGE_END, PREV_KV, ESCAPES],
    examples: [
      "quorate put draft/1 hello",
      "quorate put draft/2 hello",
      "quorate del draft/1",
      "quorate del draft/ --prefix --prev-kv",
    ],
    load: async () => (await import("../commands/del.ts")).run,
  },
  {
    path: "lease grant",
    operands: "<ttl-s>",
    summary: "Create a lease that ends after TTL-S seconds",
    details:
      "Keys that were written with the lease are deleted when it ends. This command does not renew it.",
    flags: [
      { usage: "--id <id>", meaning: "the id, hexadecimal (default: the server chooses one)" },
    ],
    examples: ["quorate lease grant 60 --id 1000", "quorate put session/a here --lease 1000"],
    load: async () => (await import("../commands/lease.ts")).grant,
  },
  {
    path: "lease show",
    operands: "<id>",
    summary: "Show the remaining time and the keys of a lease",
    details: "Exit code 1 if there is no such lease.",
    flags: [],
    examples: ["quorate lease grant 60 --id 1001", "quorate lease show 1001"],
    load: async () => (await import("../commands/lease.ts")).show,
  },
  {
    path: "lease list",
    operands: "",
    summary: "List the ids of all leases",
    flags: [],
    examples: ["quorate lease list", "quorate lease list --output json"],
    load: async () => (await import("../commands/lease.ts")).list,
  },
  {
    path: "lease revoke",
    operands: "<id>",
    summary: "End a lease now and delete its keys",
    flags: [],
    examples: ["quorate lease grant 60 --id 1002", "quorate lease revoke 1002"],
    load: async () => (await import("../commands/lease.ts")).revoke,
  },
];

const COORDINATION: readonly CommandSpec[] = [
  {
    path: "lock",
    operands: "<name> [command...]",
    summary: "Run COMMAND while holding a lock",
    details: `Without COMMAND it holds the lock until ^C. The exit code is that of COMMAND, or 1 if the lock was not
acquired within --wait-ms.

If the lock is lost, COMMAND gets SIGTERM, then SIGKILL, and the exit code is 5. A process that was paused can still write
after that. To prevent it, pass the fencing token to the database or service that COMMAND writes to, and refuse lower tokens
there. COMMAND finds the token in the variable QUORATE_TOKEN and the name of the lock in QUORATE_LOCK.

COMMAND must follow --. A word before -- is a method: explain, watch, revoke --reason TEXT, lease --ttl-ms MS,
extend-lease ID TTL-MS or release-lease ID. explain shows the id of a lease. quorate lock list shows all locks.`,
    flags: [
      ...WAIT_FLAGS,
      HOLD,
      TTL,
      { usage: "--reason <text>", meaning: "with revoke: the reason that the holder sees" },
      { usage: "--if-token <n>", meaning: "with revoke: ask only the holder with this token" },
      ...LIST_FLAGS,
      NAMESPACE,
    ],
    examples: [
      "quorate lock deploy -- echo deploying",
      "quorate lock nightly-report --hold 1h -- echo 'runs on one host only'",
      "quorate lock orders/42",
    ],
    load: async () => (await import("../commands/lock.ts")).run,
  },
  {
    path: "semaphore",
    operands: "<name> [command...]",
    summary: "Run COMMAND while holding a permit of a semaphore",
    details: `At most --permits permits are held at a time. Otherwise it works like quorate lock, with the same variables and
exit codes. Its methods are explain, watch, lease --permits N --ttl-ms MS, extend-lease ID TTL-MS and release-lease ID.
quorate semaphore list shows all semaphores.`,
    flags: [
      { usage: "--permits <n>", meaning: "the number of permits (required to acquire or lease)" },
      { usage: "--weight <n>", meaning: "hold this many permits (default 1)" },
      ...WAIT_FLAGS,
      TTL,
      ...LIST_FLAGS,
      NAMESPACE,
    ],
    examples: [
      "quorate semaphore builds --permits 4 -- echo building",
      "quorate semaphore builds --permits 4 --weight 2 --wait-ms 0",
    ],
    load: async () => (await import("../commands/lock.ts")).semaphore,
  },
  {
    path: "elect",
    operands: "<name> [value]",
    summary: "Become the leader of an election and lead until ^C",
    details: `It waits until there is no other leader. Others can read VALUE, for example the leader's address. Exit code 5 if
leadership is lost.

The methods of quorate election, such as explain, leader and watch, work here too and do not campaign. To use such a word as
VALUE, put -- in front of it. quorate elect list shows all elections.`,
    flags: [
      {
        usage: "--observe",
        meaning: "do not take part; print the leader, and each new one, until ^C",
      },
      { usage: "--events <n>", meaning: "with --observe: exit after this many leaders" },
      TTL,
      ...LIST_FLAGS,
      NAMESPACE,
    ],
    examples: ["quorate elect poller pod-1", "quorate elect poller --observe"],
    load: async () => (await import("../commands/elect.ts")).run,
  },
  {
    path: "explain",
    operands: "[name]",
    summary: "List all queues, locks and other objects, or show the state of one",
    details: `Without NAME it lists the objects of all kinds and namespaces. Those that need attention come first, then the longest
held. quorate KIND list shows one kind, page by page.

NAME matches objects of every kind. To select one kind, use a prefix, as in lock/NAME or queue/NAME.
Exit code 1 if no object has that name.`,
    flags: [NAMESPACE],
    examples: [
      "quorate lock backup --hold 1m -- echo saving",
      "quorate explain",
      "quorate explain backup",
    ],
    load: async () => (await import("../commands/explain.ts")).run,
  },
  {
    path: "find",
    operands: "<id>",
    summary: "Show the jobs, runs, idempotency keys, holds and locks with one id",
    details: `It searches one namespace for exactly this id, and prints the oldest first. It names what it could not search.

If it finds nothing, the exit code is 1, or 3 if the search was incomplete.`,
    flags: [NAMESPACE],
    examples: ["quorate queue emails add receipt --id order-42", "quorate find order-42"],
    load: async () => (await import("../commands/find.ts")).run,
  },
  {
    path: "status",
    operands: "",
    summary: "Show version, size, revision and alarms of the server",
    details:
      "Exit code 1 if an alarm is raised, or a move has closed the store. PostgreSQL and Redis have no alarms. There it names the executor: the process that commits the calls of all.",
    flags: [],
    examples: ["quorate status", "quorate status --output json"],
    load: async () => (await import("../commands/status.ts")).run,
  },
  {
    path: "top",
    operands: "",
    summary: "Show the load of the server, updated until ^C",
    details:
      "If the output is not a terminal, or with --output json, it prints one line for each update.",
    flags: [
      { usage: "--every-ms <ms>", meaning: "time between two updates (default 1000)" },
      { usage: "--updates <n>", meaning: "exit after this many updates" },
    ],
    examples: ["quorate top --updates 2 --every-ms 100", "quorate top --updates 1 --output json"],
    load: async () => (await import("../commands/top.ts")).run,
  },
];

/** The hand-written commands. `commands.ts` adds those generated from the primitives' methods. */
export const FIXED_COMMANDS: readonly CommandSpec[] = [
  ...SERVING.start,
  UP,
  ...KEYS,
  ...COORDINATION,
  ...AUTH,
  ...CLUSTER,
  ...POSTGRES,
  ...REDIS,
  ...MOVING,
  ...MESH,
  ...SERVING.maintenance,
];

/** The help text of each command group, keyed by its last word: `user` for `auth user`. */
export const GROUPS: Readonly<Record<string, string>> = {
  lease: "Create, show and end leases",
  alarm: "List and clear alarms",
  cluster: "List, add and remove members of a cluster",
  auth: "Manage users, roles and permissions",
  user: "Manage users",
  role: "Manage roles and their permissions",
  postgres: "Set up and check PostgreSQL as the backend",
  redis: "Check Redis as the backend",
  mesh: "Show the members of a mesh, and make keys",
  snapshot: "Back up a server and restore it",
  log: "Inspect the log in a data directory",
};

/** The column at which the help wraps. */
export const HELP_WIDTH = 110;
