/**
 * The `saga` benchmark measures runs of three steps that do nothing. Quorate and DBOS use the same
 * durable PostgreSQL server. Quorate's own server is compared with Restate's. Each caller starts a
 * run and waits for its result. Only one product runs at a time.
 */
import { postgresMissing } from "../../test/backends/postgres/postgres-process.ts";
import { exitWithError } from "../../tools/command-line.ts";
import { settingOf } from "../conditions.ts";
import type { BenchOptions, SagaOptions } from "../options.ts";
import { startServer } from "../postgres/server.ts";
import type { Row } from "../rows.ts";
import { startQuorate, startRestate } from "../servers.ts";
import { type Figures, measure, type SagaProcess, withProcesses } from "./processes.ts";
import type { ProductName } from "./product.ts";
import { measureSleeping } from "./sleeping.ts";

type Report = (row: Omit<Row, "bench" | "setting">) => void;
/** A side's figures for each number of runs in flight. */
type Side = ReadonlyMap<number, Figures>;

/** The connections that a process may open, beside those that DBOS's processes share. */
const CONNECTIONS_EACH = 16;

export async function sagaBench(given: BenchOptions, report: (row: Row) => void): Promise<void> {
  const options = given.saga;
  const { rows, sleepers, rounds, seconds } = options;
  if (rows.includes("postgres") && postgresMissing !== false)
    exitWithError(`${postgresMissing}: apt-get install postgresql`);
  if (rows.includes("server") && Number.parseInt(process.versions.node, 10) < 22)
    exitWithError("Restate needs Node 22. Run: npx -y -p node@24 npm run bench -- saga");
  const setting = settingOf({ ...given, rounds, seconds }, { flushesFrom: "not counted" });
  const add: Report = (row) => report({ bench: "saga", setting, ...row });
  if (rows.includes("postgres")) await besideDbos(options, add);
  if (rows.includes("server")) await besideRestate(options, add);
  if (rows.includes("sleeping"))
    for (const figure of await measureSleeping(sleepers, rounds * seconds * 1_000))
      add({ ...figure, inFlight: sleepers, peer: null, peerName: "", ratio: null });
}

async function besideDbos(options: SagaOptions, report: Report): Promise<void> {
  const server = await startServer(100 + CONNECTIONS_EACH * Math.max(...options.processes));
  try {
    for (const processes of options.processes) {
      const sideOf = (product: ProductName): Promise<Side> =>
        server.withDatabase(server.port, (url) =>
          withProcesses(product, { url, processes }, (all) => measureSide(all, options)),
        );
      const where = `on PostgreSQL (processes: ${processes})`;
      compare(where, await sideOf("quorate"), "DBOS", await sideOf("dbos"), report);
    }
  } finally {
    await server.stop();
  }
}

async function besideRestate(options: SagaOptions, report: Report): Promise<void> {
  const sideOf = (product: ProductName, url: string): Promise<Side> =>
    withProcesses(product, { url, processes: 1 }, (all) => measureSide(all, options));
  const quorate = await startQuorate();
  const url = `quorate://127.0.0.1:${quorate.port}`;
  const ours = await sideOf("quorate", url).finally(() => quorate.remove());
  const restate = await startRestate();
  const urls = [restate.port, restate.adminPort].map((port) => `http://127.0.0.1:${port}`);
  const peer = await sideOf("restate", urls.join(" ")).finally(() => restate.remove());
  compare("on a server", ours, "Restate", peer, report);
}

/** Begins with the highest load, which warms the code up for the others. */
async function measureSide(all: readonly SagaProcess[], options: SagaOptions): Promise<Side> {
  const side = new Map<number, Figures>();
  for (const inFlight of options.inFlight.toSorted((a, b) => b - a))
    if (inFlight >= all.length) side.set(inFlight, await measure(all, inFlight, options));
  return side;
}

/** Reports the latency for one run in flight, and otherwise the rate. */
function compare(where: string, side: Side, peerName: string, other: Side, report: Report): void {
  for (const [inFlight, figures] of side) {
    const isAlone = inFlight === 1;
    const name = isAlone ? "latencyMs" : "perSecond";
    const [ours, peer] = [figures[name], other.get(inFlight)?.[name] ?? Number.NaN];
    const driver = `${isAlone ? "one run from start to result" : "runs of three steps"} ${where}`;
    const [unit, ratio] = isAlone ? ["ms", peer / ours] : ["runs/s", ours / peer];
    report({ inFlight, driver, unit, ours, peer, peerName, ratio });
  }
}
