/**
 * The `postgres` benchmark shows how the PostgreSQL backend behaves as processes are added. It runs
 * beside pg-boss, graphile-worker and plain SQL, on one durable server. The `redis` benchmark does
 * the same on Redis, beside BullMQ, rate-limiter-flexible and redlock.
 */
import type { Row } from "../../tools/figures/rows.ts";
import { type BenchOptions, chosenRows } from "../options.ts";
import { requirePostgres } from "../programs.ts";
import * as redis from "../redis/server.ts";
import { alternate, beside, type Report } from "../rounds.ts";
import { measure } from "./measure.ts";
import {
  type BackendName,
  callersPerProcess,
  PEER_NAMES,
  productsOf,
  ROWS,
  rowsOn,
} from "./plan.ts";
import { startDelayProxy, startLoadProcesses } from "./processes.ts";
import { roundTripMs, type Server, startServer } from "./server.ts";
import { printHeader, printResult } from "./table.ts";

/** The connections that a process may open beside one for each caller. */
const SPARE_CONNECTIONS = 6;

export async function postgresBench(options: BenchOptions, report: Report): Promise<void> {
  requirePostgres();
  const connections =
    options.processes * (callersPerProcess(options.processes) + SPARE_CONNECTIONS);
  const server = await startServer(Math.max(300, connections));
  for (const row of await measureAll("postgres", server, roundTripMs, options)) report(row);
}

export async function redisBench(options: BenchOptions, report: Report): Promise<void> {
  const server = await redis.startServer();
  for (const row of await measureAll("redis", server, redis.roundTripMs, options)) report(row);
}

/** Returns a row for each comparison of Quorate with a peer. Stops `server` afterwards. */
async function measureAll(
  backend: BackendName,
  server: Server,
  pingMs: (port: number) => Promise<number>,
  options: BenchOptions,
): Promise<Row[]> {
  const proxy = await startDelayProxy(server.port);
  const processes = await startLoadProcesses(options.processes);
  const { port } = options.latencyMs === undefined ? server : proxy;
  const roundMs = options.seconds * 1_000;
  const rows: Row[] = [];
  try {
    printHeader(await pingMs(server.port), await pingMs(proxy.port));
    for (const row of chosenRows(options, rowsOn(backend))) {
      const products = productsOf(backend, row);
      const all = await alternate(products, { ...options, warmUps: 0 }, async (product, round) => {
        // In the first round, each process compiles the row's code for itself.
        const warmUpMs = roundMs * (round > 0 ? 0.5 : processes.length > 2 ? 3 : 1.5);
        const figures = await server.withDatabase(port, (url) =>
          measure({ server, proxy, processes }, { row, product, url }, { warmUpMs, roundMs }),
        );
        printResult({ ...figures, row, product });
        return figures.perSecond;
      });
      const what = `${ROWS[row]}, ${processes.length} processes`;
      for (const [at, peer] of products.entries())
        if (at > 0)
          rows.push({ what, unit: "/s", ...beside(PEER_NAMES[peer] ?? peer, [all[0], all[at]]) });
    }
  } finally {
    for (const each of [...processes, proxy]) each.stop();
    await server.stop();
  }
  console.log();
  return rows;
}
