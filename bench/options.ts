/** The command line of `npm run bench`. */
import { parseCommandLine, parsePositiveInteger } from "../tools/command-line.ts";

export interface BenchOptions {
  readonly names: readonly string[];
  readonly inFlight: readonly number[];
  readonly rounds: number;
  readonly seconds: number;
  /** If set, only the load generator with this name runs. */
  readonly driver: string | undefined;
  readonly keys: number;
  readonly json: string | undefined;
}

const USAGE = `npm run bench -- [NAME…] [options]

  put get lock     load on a durable server, against etcd on the same file system
  waiting-room     20,000 visitors join a line and poll, against a sorted set in Redis
  limit once       rate limits and idempotency keys on a durable server, against durable Redis
  queue            jobs on a durable server, against BullMQ and pg-boss; needs Node 22
  postgres         locks, a limit and a queue on PostgreSQL, against plain SQL and pg-boss; needs
                   Node 22, unless you pass --driver sql, or --driver tx for users' transactions
  etcd-put etcd-range etcd-lock
                   put, get and lock through the etcd API, with the same driver for both servers
  watch-fanout     changes delivered to 1,000 watchers, one change at a time
  cluster-put cluster-etcd-put
                   durable puts on three members each, through the SDK and through the etcd API
  inventory        64 buyers sell out a concert, against PostgreSQL with row locks and SKIP LOCKED
  startup          import, first connection, first lock, against bare Node
  keys             a large keyspace: opening, memory, throughput, longest task
  floods           a well-behaved client's latency while others flood the server
  check            speed of the history checker on --keys operations
  syscalls         flushes per put for Quorate and etcd, counted by strace
  virtual          simulation: startup, one virtual hour, events per second
  structures       rings, filters, sketches, ids and policy(), against npm packages; --driver picks one

  --in-flight LIST   requests in flight, default 1,64,256
  --rounds N         rounds per side, default 5
  --seconds N        measured seconds per round, default 4
  --driver NAME      run only one driver (h2load, http2, grpc-js) or one flood (handshakes,
                     resets, unread, unread-grpc, watches, watches-grpc)
  --keys N           number of keys for \`keys\` or operations for \`check\`, default 1000000
  --json FILE        writes {"rows": […]}`;

export function readOptions(): BenchOptions {
  const given = {
    "in-flight": { type: "string", default: "1,64,256" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
    driver: { type: "string" },
    keys: { type: "string", default: "1000000" },
    json: { type: "string" },
  } as const;
  const { values, positionals } = parseCommandLine(USAGE, given, true);
  return {
    names: positionals.length === 0 ? ["put", "get", "lock", "startup"] : positionals,
    inFlight: values["in-flight"].split(",").map((each) => parsePositiveInteger("in-flight", each)),
    rounds: parsePositiveInteger("rounds", values.rounds),
    seconds: parsePositiveInteger("seconds", values.seconds),
    driver: values.driver,
    keys: parsePositiveInteger("keys", values.keys),
    json: values.json,
  };
}
