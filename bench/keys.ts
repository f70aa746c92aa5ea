/**
 * Benchmarks a large keyspace end to end, with server processes that write to disk.
 *
 * It measures:
 * - throughput
 * - the time to open the data after kill -9 and after a clean stop
 * - memory per key
 * - the longest event-loop task during startup, shutdown and each phase in `keys-phases.ts`
 */
import { readdirSync, rmSync } from "node:fs";
import { formatNumber } from "../tools/figures/rows.ts";
import { runClient } from "./drivers.ts";
import { reportLongestTask, type ReportFigure } from "./keys-report.ts";
import { measureLongOperations } from "./keys-phases.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { endPhase, memoryOf, measureShutdown } from "./probe-client.ts";
import { cpuMs, mainThreadMs, residentBytes } from "./process-usage.ts";
import { alternate, beside, medians, pick, progress, type Report } from "./rounds.ts";
import { scratchDirectory, startQuorate, type BenchServer } from "./servers.ts";

const FEW = 10_000;
const IN_FLIGHT = 256;
/**
 * The number of segment files in the log just before the server takes a snapshot. A restart never
 * has to replay more.
 */
const SEGMENTS_BEFORE_SNAPSHOT = 15;
/**
 * The maximum time spent filling the log. A slow machine continues with a shorter log, and the
 * result row shows its length.
 */
const FILL_SECONDS_MAX = 90;
export async function keysBench(options: BenchOptions, report: Report): Promise<void> {
  const directory = scratchDirectory("keys");
  const figure: ReportFigure = (what, unit, ours, own) =>
    report({ what, unit, ours: [ours], ...own });
  const rows = chosenRows(options, ["restarts", "tasks"]);
  try {
    await measureThroughput(directory, options, report);
    if (rows.includes("restarts")) await measureRestarts(directory, options, figure);
    if (rows.includes("tasks")) await measureTasks(directory, options, figure);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/**
 * Compares puts per second on a small and a large keyspace, alternating between two servers. Leaves
 * the large keyspace in `directory`, with a log that is almost due for a snapshot.
 */
async function measureThroughput(
  directory: string,
  options: BenchOptions,
  report: Report,
): Promise<void> {
  const few = await startQuorate();
  const many = await startQuorate({ directory });
  const shape = { inFlight: IN_FLIGHT, warmUpS: 1, seconds: options.seconds };
  const spread = async (server: BenchServer, keys: number, seconds: number) => {
    const before = cpuMs(server.pid);
    const load = { ...shape, warmUpS: 0, seconds };
    const { operations, perSecond } = await runClient("keys", server, `spread:${keys}`, load);
    return { perSecond, cpuUs: ((cpuMs(server.pid) - before) * 1_000) / operations };
  };
  try {
    progress(`writing ${FEW} keys to one server, ${options.keys} to another`);
    // Both servers get the same number of writes, so that they are equally warmed up.
    await runClient("keys", few, `fill:${options.keys}:${FEW}`, shape);
    await runClient("keys", many, `fill:${options.keys}`, shape);
    const sides = [
      [many, options.keys],
      [few, FEW],
    ] as const;
    const all = await alternate(sides, options, ([server, n]) =>
      spread(server, n, options.seconds),
    );
    report({
      what: `puts among ${formatNumber(options.keys)} keys, ${IN_FLIGHT} in flight`,
      unit: "/s",
      ...beside(`Quorate with ${formatNumber(FEW)} keys`, pick(all, "perSecond")),
      note: `server CPU per put, in µs: ${medians(pick(all, "cpuUs"))}`,
    });
    progress("filling the log until just before a snapshot");
    // Use single puts, as clients do. Transactions would fill the log with fewer, larger entries.
    for (
      let more = 0;
      more < FILL_SECONDS_MAX && countSegments(directory) < SEGMENTS_BEFORE_SNAPSHOT;
      more++
    )
      await spread(many, options.keys, 1);
  } finally {
    await few.remove();
    await many.stop("SIGKILL");
  }
}

function countSegments(directory: string): number {
  return readdirSync(directory).filter((name) => name.endsWith(".seg")).length;
}

/** Measures the start after kill -9 and after a clean stop, and the memory in between. */
async function measureRestarts(
  directory: string,
  options: BenchOptions,
  figure: ReportFigure,
): Promise<void> {
  const logged = `${countSegments(directory)} log segments of 16 MiB`;
  const killed = await timeStartup(directory);
  const note = startupNote(killed.server);
  figure(`start after kill -9, with ${logged}`, "ms", killed.ms, { limit: 6_000, note });
  await killed.server.stop();
  const clean = await timeStartup(directory);
  const own = { limit: 3_000, note: startupNote(clean.server) };
  figure("start after a clean stop", "ms", clean.ms, own);
  figure(
    "resident memory for each key, with history",
    "bytes",
    residentBytes(clean.server.pid) / options.keys,
  );
  await clean.server.stop("SIGKILL");
}

/** Finds the longest event-loop task of each phase, with `loop-probe.ts` loaded. */
async function measureTasks(
  directory: string,
  options: BenchOptions,
  figure: ReportFigure,
): Promise<void> {
  const open = async (when: string): Promise<BenchServer> => {
    const { server, ms } = await timeStartup(directory, true);
    reportLongestTask(figure, `opening ${when}`, { ...(await endPhase(server)), tookMs: ms });
    return server;
  };
  const killed = await open("after kill -9");
  const { heapBytes, externalBytes } = await memoryOf(killed);
  figure("heap per key, with history", "bytes", (heapBytes + externalBytes) / options.keys);
  reportLongestTask(figure, "snapshotting (clean stop)", await measureShutdown(killed));
  const server = await open("after a clean stop");
  await measureLongOperations(server, options, figure);
  reportLongestTask(figure, "closing an emptied server", await measureShutdown(server));
}

/**
 * Starts a server on `directory` and measures the time until it is ready, including Node's startup.
 */
async function timeStartup(
  directory: string,
  probed = false,
): Promise<{ readonly server: BenchServer; readonly ms: number }> {
  const started = performance.now();
  const server = await startQuorate({ directory, probed });
  return { server, ms: performance.now() - started };
}

function startupNote({ pid }: BenchServer): string {
  const mebibytes = (residentBytes(pid) / 2 ** 20).toFixed(0);
  const ran = `CPU of the main thread ${mainThreadMs(pid).toFixed(0)} ms`;
  return `${ran}, all threads ${cpuMs(pid).toFixed(0)} ms; then resident ${mebibytes} MiB`;
}
