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
import { median, runClient } from "./drivers.ts";
import type { ReportFigure } from "./keys-report.ts";
import { progress, reportLongestTask } from "./keys-report.ts";
import { measureLongOperations } from "./keys-phases.ts";
import { SMALL_VALUE } from "./large-keyspace.ts";
import type { BenchOptions } from "./options.ts";
import { endPhase, memoryOf, measureShutdown } from "./probe-client.ts";
import { cpuMs, mainThreadMs, residentBytes } from "./process-usage.ts";
import type { Row } from "./rows.ts";
import type { BenchServer } from "./servers.ts";
import { scratchDirectory, startQuorate } from "./servers.ts";
import { settingOf } from "./conditions.ts";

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
export async function keysBench(options: BenchOptions, report: (row: Row) => void): Promise<void> {
  const directory = scratchDirectory("keys");
  const setting = settingOf(options, { keys: options.keys, valueBytes: SMALL_VALUE.length });
  const figure: ReportFigure = (driver, unit, ours, own) =>
    report({
      ...{ bench: "keys", inFlight: IN_FLIGHT, driver, unit, ours },
      ...{ peer: null, peerName: "limit", ratio: null, setting },
      ...own,
    });
  try {
    await measureThroughput(directory, options, figure);
    await measureStartups(directory, options, figure);
    const server = await startQuorate({ directory, probed: true });
    await measureLongOperations(server, options, figure);
    reportLongestTask(figure, "closing an emptied server", await measureShutdown(server));
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** The result of one round of puts, or the medians of several rounds. */
interface PutResult {
  readonly perSecond: number;
  /** The server's CPU time per put. */
  readonly cpuUs: number;
}

function mediansOf(rounds: readonly PutResult[]): PutResult {
  return {
    perSecond: median(rounds.map((each) => each.perSecond)),
    cpuUs: median(rounds.map((each) => each.cpuUs)),
  };
}

/**
 * Compares puts per second on a small and a large keyspace, alternating between two servers. Leaves
 * the large keyspace in `directory`, with a log that is almost due for a snapshot.
 */
async function measureThroughput(
  directory: string,
  options: BenchOptions,
  figure: ReportFigure,
): Promise<void> {
  const few = await startQuorate();
  const many = await startQuorate({ directory });
  const shape = { inFlight: IN_FLIGHT, warmUpS: 1, seconds: options.seconds };
  const spread = async (server: BenchServer, keys: number, seconds: number): Promise<PutResult> => {
    const before = cpuMs(server.pid);
    const load = { ...shape, warmUpS: 0, seconds };
    const { operations, perSecond } = await runClient("keys", server, `spread:${keys}`, load);
    return { perSecond, cpuUs: ((cpuMs(server.pid) - before) * 1_000) / operations };
  };
  try {
    progress(`writing ${FEW} keys to one server, ${options.keys} to another`);
    // Both servers get the same number of writes, so that they are equally warmed up.
    await runClient("keys", few, `fill:${options.keys}:${FEW}`, shape);
    const filled = await runClient("keys", many, `fill:${options.keys}`, shape);
    figure("writing the keys, 64 in a transaction", "keys/s", filled.perSecond);
    const found: { readonly few: PutResult[]; readonly many: PutResult[] } = { few: [], many: [] };
    for (let round = 0; round <= options.rounds; round++) {
      progress(`puts, round ${round} of ${options.rounds}${round === 0 ? " (not counted)" : ""}`);
      const a = await spread(few, FEW, options.seconds);
      const b = await spread(many, options.keys, options.seconds);
      if (round === 0) continue;
      found.few.push(a);
      found.many.push(b);
    }
    const [a, b] = [mediansOf(found.few), mediansOf(found.many)];
    const note = `server CPU per put ${b.cpuUs.toFixed(1)} µs, with ${FEW} keys ${a.cpuUs.toFixed(1)} µs`;
    const peer = { peer: a.perSecond, peerName: `${FEW} keys`, ratio: b.perSecond / a.perSecond };
    figure("puts", "puts/s", b.perSecond, { ...peer, limit: a.perSecond * 0.6, note });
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

/**
 * Measures startup after kill -9 and after a clean stop. Each case runs twice: once to measure the
 * startup time, and once with `loop-probe.ts` loaded to find the longest event-loop task.
 */
async function measureStartups(
  directory: string,
  options: BenchOptions,
  figure: ReportFigure,
): Promise<void> {
  const logged = countSegments(directory);
  progress("opening after kill -9");
  const killed = await timeStartup(directory);
  const note = `${logged} log segments of 16 MiB; ${startupNote(killed.server)}`;
  figure("open after kill -9", "ms", killed.ms, { limit: 6_000, note });
  await killed.server.stop("SIGKILL");
  const again = await timeStartup(directory, true);
  reportLongestTask(figure, "opening after kill -9", {
    ...(await endPhase(again.server)),
    tookMs: again.ms,
  });
  const { heapBytes, externalBytes } = await memoryOf(again.server);
  figure("heap per key, with history", "bytes", (heapBytes + externalBytes) / options.keys);
  reportLongestTask(figure, "snapshotting (clean stop)", await measureShutdown(again.server));
  progress("opening after a clean stop");
  const clean = await timeStartup(directory);
  const own = { limit: 3_000, note: startupNote(clean.server) };
  figure("open after a clean stop", "ms", clean.ms, own);
  await clean.server.stop();
  const last = await timeStartup(directory, true);
  reportLongestTask(figure, "opening after a clean stop", {
    ...(await endPhase(last.server)),
    tookMs: last.ms,
  });
  await last.server.stop();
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
