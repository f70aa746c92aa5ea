/**
 * The rules that choose a backend for a recipe, and the warnings that go with the choice.
 *
 * Source: docs/reference/backends.md and docs/reference/performance.md.
 */
import type { AllAnswers } from "./questions.ts";
import type { Recipe } from "./recipes/recipe.ts";
import type { RecipeName } from "./recipes/recipes.ts";
import { type Conditions, POSTGRES } from "./rules.ts";

export type BackendName =
  | "none"
  | "mesh"
  | "sql"
  | "memory"
  | "file"
  | "postgres"
  | "redis"
  | "durable-redis"
  | "etcd"
  | "server"
  | "cluster";

export interface Backend {
  readonly title: string;
  /** An example of the URL that the program reads from the environment. */
  readonly url?: string;
  /** The npm package that the backend needs. */
  readonly driver?: string;
}

export const BACKENDS: Readonly<Record<BackendName, Backend>> = {
  none: { title: "none" },
  mesh: { title: "none: your processes form a mesh" },
  sql: { title: "your SQL database", url: "postgres://user@host/db" },
  memory: { title: "the memory of the process", url: "memory:" },
  file: { title: "a folder on a local disk", url: "file:./data" },
  postgres: { title: "PostgreSQL", url: "postgres://user@host/db", driver: "pg" },
  redis: {
    title: "Redis, which can lose writes",
    url: "redis://host:6379?accept=best-effort",
    driver: "ioredis",
  },
  "durable-redis": {
    title: "Redis with appendfsync always",
    url: "redis://host:6379",
    driver: "ioredis",
  },
  etcd: { title: "etcd", url: "etcd://host:2379", driver: "@grpc/grpc-js" },
  server: { title: "one Quorate server", url: "quorate://host:2379" },
  cluster: { title: "three Quorate servers", url: "quorate://a:2379,b:2379,c:2379" },
};

export interface Facts extends AllAnswers {
  readonly state: Recipe["state"];
}

const ONE_MACHINE = ["process", "machine"] as const;
const FAST = ["high", "local"] as const;
const FAILOVER = ["failover", "continue"] as const;

/** The first row whose conditions all hold applies. */
export const BACKEND_RULES: readonly (readonly [Conditions<Facts>, BackendName, why: string])[] = [
  [{ state: "none" }, "none", "Nothing is shared through a store."],
  [{ state: "mesh" }, "mesh", "They must reach each other over UDP and TCP."],
  [{ state: "sql" }, "sql", "The program is for PostgreSQL. Adapt its SQL for another database."],
  [{ state: "postgres" }, "postgres", "The state belongs beside your rows."],
  [{ who: "process", undo: "yes", state: "holds" }, "memory", "Nothing must outlive the process."],
  [{ who: ONE_MACHINE, runs: POSTGRES, speed: "normal" }, "postgres", "You already run it."],
  [{ who: ONE_MACHINE }, "file", "It needs no server, and survives a power cut."],
  [{ undo: "yes", runs: "redis" }, "redis", "You already run it, and can undo an error."],
  [
    { undo: "yes", runs: "postgres+redis", speed: FAST },
    "redis",
    "It keeps this load off your database.",
  ],
  [{ runs: "durable-redis", failure: "wait" }, "durable-redis", "It flushes each write."],
  [{ undo: "yes", runs: "durable-redis" }, "redis", "A failover needs a replica, which can lag."],
  [{ runs: POSTGRES, speed: "normal" }, "postgres", "You already run it."],
  [{ runs: "etcd", speed: "normal", state: ["holds", "records"] }, "etcd", "You already run it."],
  [{ failure: FAILOVER }, "cluster", "A majority stores each write, so one server may fail."],
  [{}, "server", "It flushes each write, and its calls never conflict."],
];

export interface Outcome extends Facts {
  readonly recipe: RecipeName;
  readonly backend: BackendName;
  readonly layer: Recipe["layer"];
  readonly isLocal: boolean;
}

const OWN = ["server", "cluster"] as const;
const REDIS = ["redis", "durable-redis"] as const;
const STORES = ["sql", "postgres", "etcd", ...REDIS, ...OWN] as const;
const LOCKS = ["lock", "fenced-lock", "guarded-row", "locks", "rwlock", "semaphore"] as const;

/** All matching warnings are shown. A condition on an unanswered question does not match. */
export const WARNINGS: readonly (readonly [Conditions<Outcome>, string])[] = [
  [
    { failure: "continue", backend: STORES, layer: ["commitment", "layered"] },
    "A process that is cut off from the backend can change nothing. If it went on alone, it could contradict the others.",
  ],
  [{ shape: ["ring", "mesh"], backend: STORES }, "This needs a store that all processes reach."],
  [{ speed: "local", backend: STORES, isLocal: false }, "Each call still takes a round trip."],
  [
    { undo: "no", layer: "intent" },
    "This can be wrong for a moment. Check again in a durable store before you do what cannot be undone.",
  ],
  [
    { how: "jobs", recipe: "skip-locked", work: "both" },
    "q.queue can join your transaction only on PostgreSQL. For long jobs, let this worker pass each row on to a queue.",
  ],
  [
    { how: "send", recipe: "skip-locked" },
    "q.outbox can join your transaction only on PostgreSQL. Here, the table is your outbox.",
  ],
  [
    { backend: "redis" },
    "After a crash or failover, Redis can be back at an earlier moment: data is missing, work runs again, or a lock has two holders.",
  ],
  [
    { runs: ["redis", "postgres+redis"], undo: "no", backend: ["postgres", ...OWN] },
    "Do not use your Redis for this. It can lose acknowledged writes in a crash or failover.",
  ],
  [
    { runs: "redis", undo: "no", backend: "server" },
    "Redis is enough if it is one server with appendonly yes and appendfsync always, and has no replica.",
  ],
  [
    { runs: "durable-redis", backend: "cluster" },
    "Do not use your Redis for this. With a replica, it can lose acknowledged writes in a failover.",
  ],
  [
    { backend: ["sql", "postgres"] },
    "For a failover, use a synchronous standby. An asynchronous one can lose acknowledged writes.",
  ],
  [
    { failure: FAILOVER, backend: ["memory", "file"] },
    "No other machine can take over this state. For that, ask again with --who machines.",
  ],
  [
    { backend: "file" },
    "Give all processes the same absolute path. With a relative one, each working directory has a store of its own.",
  ],
  [
    { backend: "etcd" },
    "Your hosts' clocks measure deadlines, so keep them synchronized. etcd must compact its history, or it fills up and refuses all writes.",
  ],
  [
    { runs: POSTGRES, backend: OWN },
    "PostgreSQL works too, up to a few thousand calls a second, or about a hundred on one lock. Measure before you add a server.",
  ],
  [
    { runs: "etcd", backend: OWN },
    "etcd works too, but calls conflict under load, and a commit writes at most 128 keys.",
  ],
  [
    { backend: "postgres", recipe: LOCKS },
    "If many processes wait for one lock, it is about half as fast as a row lock.",
  ],
  [
    { backend: "postgres", recipe: ["queue", "queue-in-transaction"] },
    "For jobs that are added in bulk, pg-boss and graphile-worker are several times faster.",
  ],
  [
    { backend: REDIS, recipe: LOCKS },
    "redlock is two to three times as fast on Redis. It has no fencing token and no order of waiters.",
  ],
  [
    { backend: [...REDIS, ...OWN], recipe: ["limit", "strict-limit"] },
    "rate-limiter-flexible on Redis handles more calls a second.",
  ],
  [
    { backend: ["file", ...OWN], state: "stream" },
    "This backend keeps all data in memory, about 1 GiB by default.",
  ],
];
