/**
 * The `latency` benchmark times single calls at an ordinary load. Each process makes 100 calls a
 * second at planned times, so a slow reply delays no later call.
 *
 * Half of the processes are neighbours: they are calm, then block now and then, and then freeze.
 * The figures are from the other half, which is never disturbed.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { exitWithError } from "../tools/command-line.ts";
import { quantile } from "./drivers.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { type Cell, PEER_NAMES, type ProductName } from "./postgres/plan.ts";
import { type LoadProcess, startLoadProcesses } from "./postgres/processes.ts";
import * as postgres from "./postgres/server.ts";
import { requirePostgres } from "./programs.ts";
import * as redis from "./redis/server.ts";
import { alternate, beside, pick, type Report } from "./rounds.ts";
import { startQuorate } from "./servers.ts";

const BACKENDS = { redis: "Redis", postgres: "PostgreSQL", server: "a server" };
type Backend = keyof typeof BACKENDS;

/** Each call, with its peer on each database. A server is compared with the peer on Redis. */
const CALLS = {
  limits: { title: "`limit.allow`", redis: "rate-limiter-flexible", postgres: "sql" },
  once: { title: "`once.run`", redis: "set-nx", postgres: "sql" },
  locks: { title: "a free lock", redis: "redlock", postgres: "sql" },
  queue: { title: "`queue.add`", redis: "bullmq", postgres: "pg-boss" },
} as const;
type Call = keyof typeof CALLS;

const FIGURES = ["p50", "p99", "p99, neighbours block", "p99, neighbours freeze"] as const;
type Figures = Record<(typeof FIGURES)[number], number>;
type Step<T> = (all: readonly LoadProcess[], cell: Cell, ms: number) => Promise<T>;

export async function latencyBench(options: BenchOptions, report: Report): Promise<void> {
  const backends = chosenOf(options, BACKENDS);
  const calls = chosenOf(options, CALLS);
  if (options.processes < 2) exitWithError("latency needs at least 2 processes");
  if (backends.includes("postgres")) requirePostgres();
  const processes = await startLoadProcesses(options.processes);
  // A frozen process would not notice the end of this one.
  const stop = (): void => processes.forEach((each) => each.stop());
  process.once("exit", stop);
  for (const backend of backends) await compare(backend, calls, processes, options, report);
  stop();
}

/** `--rows` takes backends and calls. If it names none of one kind, all of that kind run. */
function chosenOf<Name extends string>(options: BenchOptions, kind: Record<Name, unknown>): Name[] {
  const chosen = chosenRows(options, Object.keys({ ...BACKENDS, ...CALLS }));
  const names = Object.keys(kind) as Name[];
  const named = names.filter((name) => chosen.includes(name));
  return named.length > 0 ? named : names;
}

async function compare(
  backend: Backend,
  calls: readonly Call[],
  processes: readonly LoadProcess[],
  options: BenchOptions,
  report: Report,
): Promise<void> {
  const isPostgres = backend === "postgres";
  const database = await (isPostgres ? postgres.startServer(300) : redis.startServer());
  const server = backend === "server" ? await startQuorate() : undefined;
  const run = <T>(step: Step<T>, row: Call, product: ProductName): Promise<T> => {
    const at = (url: string): Promise<T> =>
      step(processes, { row, product, url }, options.seconds * 1_000);
    if (server && product === "quorate") return at(`quorate://${server.host}:${server.port}`);
    return database.withDatabase(database.port, at);
  };
  try {
    for (const row of calls) {
      const peer = CALLS[row][isPostgres ? "postgres" : "redis"];
      const sides = ["quorate", peer] as const;
      for (const each of sides) await run(warmUp, row, each);
      const all = await alternate(sides, { ...options, warmUps: 0 }, (each) =>
        run(measure, row, each),
      );
      for (const figure of FIGURES) {
        const what = `${CALLS[row].title} on ${BACKENDS[backend]}: ${figure}`;
        report({ what, unit: "ms", ...beside(PEER_NAMES[peer] ?? peer, pick(all, figure)) });
      }
    }
  } finally {
    await Promise.all([database.stop(), server?.remove()]);
  }
}

/** The first process creates the schema. */
async function open(all: readonly LoadProcess[], cell: Cell): Promise<void> {
  for (const group of [all.slice(0, 1), all.slice(1)])
    await Promise.all(group.map((each) => each.request(["open", cell])));
}

/** At 100 calls a second, V8 would compile for most of a round. So the calls first follow without a pause. */
async function warmUp(all: readonly LoadProcess[], cell: Cell, ms: number): Promise<void> {
  await open(all, cell);
  await Promise.all(all.map((each) => each.request(["callInTurn", 2 * ms])));
  await Promise.all(all.map((each) => each.request(["close"])));
}

async function measure(all: readonly LoadProcess[], cell: Cell, ms: number): Promise<Figures> {
  const neighbours = all.slice(0, all.length >> 1);
  const timed = all.slice(neighbours.length);
  const call = (group: readonly LoadProcess[], blocks = false): Promise<number[][]> =>
    Promise.all(group.map((each) => each.request(["callSteadily", { ms, blocks }])));
  const time = async (disturbance: Promise<unknown>): Promise<number[]> =>
    (await Promise.all([call(timed), disturbance]))[0].flat().sort((a, b) => a - b);

  await open(all, cell);
  // The neighbours begin alone. So if a process serves the others, it is probably one of them.
  await Promise.all(neighbours.map((each) => each.request(["call", ms / 4])));
  await call(all);
  const calm = await time(call(neighbours));
  const blocked = await time(call(neighbours, true));
  const frozen = await time(Promise.all([call(neighbours), freeze(neighbours, ms)]));
  await Promise.all(all.map((each) => each.request(["close"])));
  return {
    p50: quantile(calm, 0.5),
    p99: quantile(calm, 0.99),
    "p99, neighbours block": quantile(blocked, 0.99),
    "p99, neighbours freeze": quantile(frozen, 0.99),
  };
}

/** Stops the processes during their calls, until a round of `ms` has ended. */
async function freeze(processes: readonly LoadProcess[], ms: number): Promise<void> {
  await sleep(ms / 4);
  for (const { pid } of processes) process.kill(pid, "SIGSTOP");
  await sleep(ms * (3 / 4) + 50);
  for (const { pid } of processes) process.kill(pid, "SIGCONT");
}
