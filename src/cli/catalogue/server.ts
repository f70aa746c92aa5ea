/** The commands that run a server and maintain its data. */
import { ADVISE } from "./advise.ts";
import { LAB } from "./lab.ts";
import type { CommandSpec, FlagSpec } from "./catalogue.ts";
import { MESH_KEY_FILE } from "./mesh.ts";
import { ETCD_FLAGS, type EtcdFlag } from "../etcd/flags.ts";
import { flagOf, SETTINGS, variableOf } from "../settings.ts";

const serveFlags: readonly FlagSpec[] = [
  ...SETTINGS.map((setting) => ({
    usage: `${flagOf(setting.key)}${setting.operand === undefined ? "" : ` <${setting.operand}>`}`,
    meaning: `${setting.meaning} (default ${setting.defaultValue}; ${variableOf(setting.key)}; file: ${setting.key})`,
  })),
  { usage: "--config <FILE>", meaning: "a JSON file with these settings (QUORATE_CONFIG)" },
  { usage: "--demo", meaning: "run a small shop on a temporary store, to try the console" },
];

const etcdFlags: readonly FlagSpec[] = [
  ...ETCD_FLAGS.filter(({ rule }) => rule.kind !== "ignored").map(etcdFlag),
  ...ETCD_FLAGS.filter(({ rule }) => rule.kind === "ignored").map(etcdFlag),
  { usage: "--version", meaning: "print the versions and exit" },
];

function etcdFlag({ name, operand, defaultValue, rule }: EtcdFlag): FlagSpec {
  const what = {
    setting: `default ${defaultValue}`,
    ignored: "accepted and ignored",
    only: defaultValue === "" ? "cannot be set" : `can only be ${defaultValue}`,
  }[rule.kind];
  const why = rule.kind === "setting" ? "" : `: ${rule.why}`;
  return {
    usage: `--${name} ${operand === undefined ? "[bool]" : `<${operand}>`}`,
    meaning: `${what}${why}`,
  };
}

const DATA_DIR: FlagSpec = {
  usage: "--data-dir <DIR>",
  meaning: "the data directory (default ./.quorate)",
};

const UNDER_SYSTEMD = `Under systemd, use Type=notify, and NotifyAccess=all if the unit has User=.`;

export const SERVING: {
  readonly start: readonly CommandSpec[];
  readonly maintenance: readonly CommandSpec[];
} = {
  start: [
    {
      path: "serve",
      operands: "",
      summary: "Run a server until ^C",
      details: `Each setting can be a flag, an environment variable or a key of the configuration file. A flag overrides a
variable, and a variable overrides the file.

The first SIGINT or SIGTERM finishes the requests in progress, then stops the server. The second one stops it at once. Confirmed
writes are never lost. ${UNDER_SYSTEMD}

The server logs to standard error: changes of the leader, lost sessions, slow disks, alarms. With --output json each line is JSON.

To start a new cluster, give each member its --name and --peer-listen, and all members the same --initial-cluster. To add a member
to a running cluster, start it with --join.

With --backend, the server stores nothing. It serves the HTTP protocol over your PostgreSQL, Redis or etcd, and you can run several.`,
      flags: serveFlags,
      examples: [
        "quorate serve",
        "quorate serve --listen 127.0.0.1:12378 --data-dir ./data --history-keep 1h",
        "quorate serve --backend postgres://app@127.0.0.1/app --token-file ./tokens.json",
        "quorate serve --name m4 --learner --join quorate://127.0.0.1:2379 --listen 127.0.0.1:2679 --peer-listen 127.0.0.1:2680 --data-dir ./m4",
      ],
      load: async () => (await import("../commands/serve.ts")).run,
    },
    {
      path: "console",
      operands: "",
      summary: "Serve the console for the backend at --url until ^C",
      details: `The console is a web page that shows what needs attention, who holds what, and why a job failed. A Quorate server
has it on its own port. This command is for PostgreSQL, Redis, etcd and data directories, and for a view that is read-only or hides fields.

Anyone who can reach the address acts with the permissions of this command. An address other than loopback needs TLS and tokens.`,
      flags: [
        { usage: "--listen <HOST:PORT>", meaning: "the address (default 127.0.0.1:2378)" },
        { usage: "--read-only", meaning: "refuse every change" },
        {
          usage: "--redact <FIELDS>",
          meaning: "hide limit keys, and these fields of payloads and results, separated by commas",
        },
        {
          usage: "--token-file <FILE>",
          meaning: "a JSON file of the bearer tokens that may sign in",
        },
        { usage: "--cert-file <FILE>", meaning: "the console's TLS certificate, PEM" },
        { usage: "--key-file <FILE>", meaning: "the private key of --cert-file, PEM" },
        {
          usage: "--allow-origins <ORIGINS>",
          meaning: "the origins under which a proxy serves the console",
        },
        {
          usage: "--base-path <PATH>",
          meaning: "also serve under this path, for a proxy that keeps it",
        },
        { usage: "--insecure-bind", meaning: "allow any address without TLS and tokens" },
        {
          usage: "--mesh <MESH@HOST:PORT>",
          meaning: "also show a mesh, as this member sees it; repeatable; works without --url",
          repeatable: true,
        },
        MESH_KEY_FILE,
      ],
      examples: [
        "quorate console",
        "quorate console --mesh web@127.0.0.1:7946",
        "quorate console --url postgres://reader@127.0.0.1/app --read-only --redact email,token",
      ],
      load: async () => (await import("../commands/console.ts")).run,
    },
    {
      path: "conformance",
      operands: "[url]",
      summary: "Check that a server implements the HTTP protocol",
      details: `Sends the requests of the specification, and compares the responses. The token must allow writing in the namespace
"conformance", where the cases leave their data. Give it in QUORATE_TOKEN, or give --user. Exit code 1 if a case fails.`,
      flags: [
        { usage: "--kind <KIND>", meaning: "run only the cases of this primitive" },
        { usage: "--print", meaning: "print the cases as JSON, and run none" },
      ],
      examples: [
        "quorate conformance http://127.0.0.1:2379",
        "quorate conformance --print --kind latch",
      ],
      load: async () => (await import("../commands/conformance.ts")).run,
    },
    {
      path: "etcd",
      operands: "",
      summary: "Run a server that takes the flags and variables of etcd",
      details: `Use it where a program starts etcd itself. Each flag can also be a variable: --data-dir is ETCD_DATA_DIR. A flag
overrides its variable. Flags that this server cannot honour are refused with the reason. The log has etcd's format.

It cannot read etcd's data directory. To copy data from etcd, use etcdctl make-mirror. ${UNDER_SYSTEMD}`,
      flags: etcdFlags,
      examples: [
        "quorate etcd --data-dir ./default.etcd",
        "quorate etcd --name m1 --quota-backend-bytes 1073741824 --auto-compaction-retention 1h",
      ],
      load: async () => (await import("../commands/etcd.ts")).run,
    },
  ],
  maintenance: [
    {
      path: "compact",
      operands: "[revision]",
      summary: "Delete the history before REVISION, or all of it",
      details: `Current keys and values stay. Older revisions can no longer be read or watched. The server deletes history by
itself (quorate serve --history-keep). Use this command only to free space at once.`,
      flags: [{ usage: "--all", meaning: "delete all history up to now" }],
      examples: ["quorate compact --all", "quorate status"],
      load: async () => (await import("../commands/maintenance.ts")).compact,
    },
    {
      path: "alarm list",
      operands: "",
      summary: "List the alarms that are raised",
      flags: [],
      examples: ["quorate alarm list", "quorate alarm list --output json"],
      load: async () => (await import("../commands/maintenance.ts")).list,
    },
    {
      path: "alarm clear",
      operands: "<kind>",
      summary: "Clear an alarm after you have removed its cause",
      details: `The alarm NOSPACE of a full Quorate store ends by itself when there is room. It needs clearing only if an
operator raised it, or if the backend is etcd.`,
      flags: [],
      examples: ["quorate alarm list", "quorate alarm clear NOSPACE"],
      load: async () => (await import("../commands/maintenance.ts")).clear,
    },
    {
      path: "snapshot save",
      operands: "<file>",
      summary: "Back up a server to a file",
      details: `The server keeps running meanwhile. To back up a server that is stopped, give its --data-dir. FILE must not exist
yet. The backup has every acknowledged write. In a cluster, the command fails unless a majority confirms that.`,
      flags: [
        { ...DATA_DIR, meaning: "the data directory of a stopped server" },
        { usage: "--allow-stale", meaning: "save a member's own copy, which may lack writes" },
      ],
      examples: [
        "quorate snapshot save backup.snap",
        'quorate snapshot save "backup-$(date +%F).snap"',
      ],
      load: async () => (await import("../commands/snapshot.ts")).save,
    },
    {
      path: "snapshot inspect",
      operands: "<file>",
      summary: "Check a backup file and show what it contains",
      flags: [],
      examples: ["quorate snapshot save check.snap", "quorate snapshot inspect check.snap"],
      load: async () => (await import("../commands/snapshot.ts")).inspect,
    },
    {
      path: "snapshot restore",
      operands: "<file>",
      summary: "Create a data directory from a backup file",
      details: `The directory must be empty or not exist yet. Revisions continue 2^40 above those in the backup, so that new
fencing tokens are higher than all earlier ones. History from before the backup is not restored.`,
      flags: [{ ...DATA_DIR, meaning: "the new data directory", required: true }],
      examples: [
        "quorate snapshot save move.snap",
        "quorate snapshot restore move.snap --data-dir ./restored",
      ],
      load: async () => (await import("../commands/snapshot.ts")).restore,
    },
    {
      path: "log inspect",
      operands: "<dir>",
      summary: "Check the log in a data directory for damage",
      details: `It changes nothing. Exit code 1 if there is damage. A torn last batch is not damage: a crash leaves one, and a
running server may be writing one. It contains no confirmed writes.`,
      flags: [],
      examples: ["quorate log inspect ./.quorate", "quorate log inspect ./.quorate --output json"],
      load: async () => (await import("../commands/log.ts")).inspect,
    },
    {
      path: "check",
      operands: "<file>",
      summary: "Check a recorded history for violations of consistency",
      details: `FILE contains the calls of clients and their results, one event per line.
For reads, writes and transactions, the command says which consistency models hold, and draws a counter-example for each of the
others. docs/guide/consistency.md describes the models and the format. Jepsen and porcupine logs are also accepted. If FILE is -,
standard input is read. Exit code 1 if any check fails, 6 if one reached the --steps limit or a named model does not apply.`,
      flags: [
        {
          usage: "--format <format>",
          meaning: "quorate, jepsen or porcupine (default: detected)",
        },
        {
          usage: "--model <names>",
          meaning:
            "check only these, separated by commas: linearizable, sequential, causal, read-your-writes, serializable, eventual; keyspace, register, lock, resource, watch, lease, state. Add kv for logs whose values are [key value]",
        },
        { usage: "--html <out>", meaning: "write a timeline of the violation to this HTML file" },
        {
          usage: "--steps <n>",
          meaning: "the maximum number of search steps (default 5000000, plus 8 per event)",
        },
      ],
      examples: [
        "quorate sim --seed 7 --history ./histories",
        "quorate check ./histories/seed-7.jsonl",
        "printf 'INFO jepsen.util - 0 :invoke :write 3\\nINFO jepsen.util - 0 :ok :write 3\\n' | quorate check -",
      ],
      load: async () => (await import("../commands/check.ts")).run,
    },
    {
      path: "raise-tokens",
      operands: "",
      summary: "Make new fencing tokens higher than those that a restore of etcd has lost",
      details: `Run it after each restore, before clients connect. Connected clients notice it within 5 s, and lose their locks.
The tokens of leases and claims that are held become invalid.`,
      flags: [],
      examples: [
        "quorate raise-tokens --url etcd://127.0.0.1:2379",
        "quorate raise-tokens --url etcd://127.0.0.1:2379 --output json",
      ],
      load: async () => (await import("../commands/etcd-restore.ts")).raise,
    },
    {
      path: "doctor",
      operands: "",
      summary: "Check whether this machine is fit to run a server",
      details: `It checks Node, memory, disk, clocks and the port. It deletes its test files. Exit code 1 if a check fails.
With the URL of etcd, it checks instead whether a restore needs raise-tokens.`,
      flags: [
        DATA_DIR,
        {
          usage: "--listen <HOST:PORT>",
          meaning: "the address that the server will use (default 127.0.0.1:2379)",
        },
      ],
      examples: ["quorate doctor", "quorate doctor --data-dir ./data --output json"],
      load: async () => (await import("../commands/doctor.ts")).run,
    },
    {
      path: "sim",
      operands: "",
      summary: "Simulate a cluster with failures and check what its clients see",
      details: `It needs no server. One seed gives one run, the same on every machine. The output lists what each client and server
did in virtual time; failures are marked with *. With --seeds it runs many seeds, prints a summary, and shows those that fail. Exit
code 1 if a guarantee was violated.`,
      flags: [
        {
          usage: "--seed <seed>",
          meaning: "the seed of the run, as a report prints it (default 1)",
        },
        { usage: "--seeds <n>", meaning: "run this many seeds, beginning with --seed" },
        {
          usage: "--servers <n>",
          meaning: "the number of servers (default: 3 or 5, chosen by the seed)",
        },
        {
          usage: "--jobs <n>",
          meaning: "with --seeds: the number of parallel runs (default: one per core)",
        },
        { usage: "--json <file>", meaning: "with --seeds: write the summary to this file" },
        {
          usage: "--history <folder>",
          meaning:
            "write a timeline and the history for quorate check to this folder; with --seeds, only for failed runs",
        },
      ],
      examples: ["quorate sim --seed 7", "quorate sim --seeds 5 --output json"],
      load: async () => (await import("../commands/sim.ts")).run,
    },
    LAB,
    ADVISE,
    {
      path: "completion",
      operands: "<shell>",
      summary: "Print a completion script for bash or zsh",
      details: "To use it in this shell: source <(quorate completion bash)",
      flags: [],
      examples: ["quorate completion bash", "quorate completion zsh"],
      load: async () => (await import("../commands/completion.ts")).run,
    },
    {
      path: "help",
      operands: "[subject...]",
      summary: "Show the help of a command or explain an error code",
      flags: [],
      examples: ["quorate help LOST", "quorate help lock"],
      load: async () => (await import("../commands/help.ts")).run,
    },
    {
      path: "version",
      operands: "",
      summary: "Print the version",
      flags: [],
      examples: ["quorate version", "quorate version --output json"],
      load: async () => (await import("../commands/version.ts")).run,
    },
  ],
};
