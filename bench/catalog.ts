/**
 * Every benchmark, with its fixed settings. They are chosen so that `all` ends within about
 * 45 minutes on two cores.
 */
import { callsBench } from "./calls/bench.ts";
import { checkBench } from "./check.ts";
import { deltasBench, sequenceBench } from "./convergence.ts";
import { documentBench } from "./document/bench.ts";
import { erasureBench } from "./erasure.ts";
import { failoverBench } from "./failover.ts";
import { floodsBench } from "./floods.ts";
import { growingBench } from "./growing.ts";
import { inventoryBench } from "./inventory.ts";
import { keysBench } from "./keys.ts";
import { LOADS } from "./load.ts";
import { meshBench } from "./mesh/bench.ts";
import type { BenchOptions } from "./options.ts";
import { overloadBench } from "./overload.ts";
import { queueBench } from "./queue.ts";
import type { Report } from "./rounds.ts";
import { sagaBench } from "./saga/bench.ts";
import { startupBench } from "./startup.ts";
import { storesBench } from "./stores.ts";
import { structuresBench } from "./structures.ts";
import { swimBench } from "./swim.ts";
import { topicBench } from "./topic/bench.ts";
import { transactionsBench } from "./transactions.ts";
import { virtualBench } from "./virtual.ts";

export type Benchmark = readonly [
  about: string,
  run: (options: BenchOptions, report: Report) => Promise<void>,
  settings?: Partial<BenchOptions>,
];

const CALLS = { processes: 4, seconds: 3 };

/** `all` runs these, and the page of figures shows their rows. */
export const BENCHMARKS: Readonly<Record<string, Benchmark>> = {
  "calls-postgres": [
    "limits, `once`, locks and jobs on PostgreSQL, beside SQL, pg-boss, graphile-worker and BullMQ",
    callsBench("postgres"),
    CALLS,
  ],
  "calls-slow-postgres": [
    "a part of that, with 2 ms more for each flush",
    callsBench("slow-postgres"),
    CALLS,
  ],
  "calls-redis": [
    "the same calls on Redis, beside rate-limiter-flexible, redlock and BullMQ",
    callsBench("redis"),
    CALLS,
  ],
  "calls-server": [
    "the same calls on a server, beside the peers on Redis",
    callsBench("server"),
    CALLS,
  ],
  put: ["durable puts through the SDK, beside etcd", LOADS.put, { inFlight: [1, 64], seconds: 2 }],
  lock: ["locks through the SDK, beside etcd", LOADS.lock, { seconds: 2 }],
  "etcd-api": ["puts and reads through the etcd API, beside etcd", LOADS.etcdApi],
  watch: ["changes delivered to 1,000 watchers, beside etcd", LOADS.watch, { inFlight: [1] }],
  http: ["the HTTP protocol, beside etcd's JSON gateway", LOADS.http],
  cluster: ["durable puts on three members, beside etcd", LOADS.cluster, { seconds: 2 }],
  failover: [
    "how long writes stop when the leader fails, beside etcd",
    failoverBench,
    { rows: ["kill", "stop"] },
  ],
  queue: [
    "the takeover of a dead worker's jobs, and the size of a job",
    queueBench,
    { keys: 50_000 },
  ],
  growing: ["jobs on each backend, and on two stores", growingBench],
  stores: ["a queue and a limit on up to 64 stores of a Redis Cluster", storesBench],
  tx: ["jobs in the application's transactions, beside a plain insert", transactionsBench],
  saga: [
    "runs of three steps, beside DBOS and Restate",
    sagaBench,
    { inFlight: [256, 1], keys: 10_000, seconds: 2 },
  ],
  topic: ["events, beside Redis Streams and a table", topicBench, { keys: 50_000 }],
  inventory: ["buyers sell out a concert, beside SQL", inventoryBench, { seconds: 1.5 }],
  document: ["Hocuspocus on a server, beside Hocuspocus alone", documentBench, { keys: 137_000 }],
  sequence: [
    "an editing trace in the CRDT for text, beside Yjs",
    sequenceBench,
    { keys: 137_000, rows: ["fugue"] },
  ],
  structures: [
    "rings, filters, sketches, ids and policy(), beside npm packages",
    structuresBench,
    { seconds: 0.1 },
  ],
  erasure: ["Reed-Solomon, beside a native addon", erasureBench, { seconds: 0.2 }],
  keys: ["a million keys: puts, memory and restarts", keysBench, { rows: ["restarts"] }],
  startup: ["import, first connection and first lock", startupBench, { rounds: 7 }],
  mesh: [
    "how fast news spreads and what an idle member costs, beside serf",
    meshBench,
    { processes: 10, seconds: 4, keys: 100_000 },
  ],
  swim: ["SWIM in virtual time", swimBench, { processes: 100, rows: ["idle", "spread"] }],
};

/** These answer a developer's question, and are not part of `all`. */
export const PROBES: Readonly<Record<string, Benchmark>> = {
  floods: [
    "a well-behaved client's latency while others flood the server",
    floodsBench,
    { rounds: 5, seconds: 2 },
  ],
  overload: [
    "the rate of work at twice the load that a store can carry",
    overloadBench,
    { processes: 8, seconds: 10 },
  ],
  tasks: ["the server's longest tasks with a million keys", keysBench, { rows: ["tasks"] }],
  deltas: ["one change and its merge, in small and large CRDTs", deltasBench],
  virtual: ["simulation: startup, one virtual hour, events per second", virtualBench],
  check: ["the speed of the history checker", checkBench],
};
