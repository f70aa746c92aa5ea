/**
 * The `saga` benchmark measures runs of three steps that do nothing. Quorate and DBOS use the same
 * durable PostgreSQL server. Quorate's own server is compared with Restate's. Each caller starts a
 * run and waits for its result. The sides alternate, after a round of warm-up.
 */
import { type BenchOptions, chosenRows } from "../options.ts";
import { startServer } from "../postgres-server.ts";
import { requirePostgres } from "../programs.ts";
import { alternate, beside, pick, type Report } from "../rounds.ts";
import { startQuorate, startRestate } from "../servers.ts";
import { measure, withProcesses } from "./processes.ts";
import type { ProductName } from "./product.ts";
import { measureSleeping } from "./sleeping.ts";

/** The connections that a process of each side may open, beside those that DBOS's processes share. */
const CONNECTIONS_EACH = 32;

export async function sagaBench(options: BenchOptions, report: Report): Promise<void> {
  const rows = chosenRows(options, ["postgres", "server", "sleeping"]);
  if (rows.includes("postgres")) requirePostgres();
  if (rows.includes("postgres")) await besideDbos(options, report);
  if (rows.includes("server")) await besideRestate({ ...options, processes: 1 }, report);
  if (rows.includes("sleeping"))
    for (const row of await measureSleeping(options.keys, options.rounds * options.seconds * 1_000))
      report(row);
}

async function besideDbos(options: BenchOptions, report: Report): Promise<void> {
  const server = await startServer(100 + CONNECTIONS_EACH * options.processes);
  try {
    await server.withDatabase((ours) =>
      server.withDatabase((url) =>
        compare("on PostgreSQL", ours, { name: "DBOS", product: "dbos", url }, options, report),
      ),
    );
  } finally {
    await server.stop();
  }
}

async function besideRestate(options: BenchOptions, report: Report): Promise<void> {
  const [quorate, restate] = [await startQuorate(), await startRestate()];
  const url = [restate.port, restate.adminPort].map((port) => `http://127.0.0.1:${port}`).join(" ");
  const peer = { name: "Restate", product: "restate", url } as const;
  try {
    await compare("on a server", `quorate://127.0.0.1:${quorate.port}`, peer, options, report);
  } finally {
    await Promise.all([quorate.remove(), restate.remove()]);
  }
}

/** Reports the latency for one run in flight, and otherwise the rate. */
function compare(
  where: string,
  url: string,
  peer: { readonly name: string; readonly product: ProductName; readonly url: string },
  { processes, rounds, seconds, inFlight }: BenchOptions,
  report: Report,
): Promise<void> {
  return withProcesses("quorate", { url, processes }, (ours) =>
    withProcesses(peer.product, { url: peer.url, processes }, async (theirs) => {
      // The highest load comes first. Its longer warm-up also serves the others.
      for (const [at, callers] of inFlight.toSorted((a, b) => b - a).entries()) {
        const turns = { rounds, warmUps: at === 0 ? 1 : 0 };
        const all = await alternate([ours, theirs], turns, (side, round) =>
          measure(side, callers, round < turns.warmUps ? 2 * seconds : seconds),
        );
        const [what, unit, figure] =
          callers === 1
            ? ([`one run from start to result ${where}`, "ms", "latencyMs"] as const)
            : ([`${callers} callers ${where}`, "runs/s", "perSecond"] as const);
        report({ what, unit, ...beside(peer.name, pick(all, figure)) });
      }
      if (peer.product !== "dbos") return;
      const turns = { rounds, warmUps: 1 };
      const fanOuts = await alternate([ours, theirs], turns, (side) =>
        measure(side, 1, seconds, "fanOut"),
      );
      report({
        what: `a fan-out of 1,000 ${where}`,
        unit: "ms",
        ...beside(peer.name, pick(fanOuts, "latencyMs")),
      });
      const { perSecond } = await measure(ours, 16, seconds, "locked");
      report({
        what: `16 callers with one semantic lock ${where}`,
        unit: "runs/s",
        ours: [perSecond],
      });
    }),
  );
}
