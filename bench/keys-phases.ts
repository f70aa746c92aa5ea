/**
 * Measures long-running operations on a large keyspace, one phase at a time, while another client
 * sends puts.
 */
import { readdirSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { runClient } from "./drivers.ts";
import { reportLongestTask, type ReportFigure } from "./keys-report.ts";
import type { BenchOptions } from "./options.ts";
import { memoryOf, measurePhase, type Phase } from "./probe-client.ts";
import { residentBytes } from "./process-usage.ts";
import { progress } from "./rounds.ts";
import type { BenchServer } from "./servers.ts";

/** The number of keys attached to the lease that is revoked. */
const LEASED = 100_000;
const SHAPE = { inFlight: 1, warmUpS: 0, seconds: 1 };

export async function measureLongOperations(
  server: BenchServer,
  options: BenchOptions,
  figure: ReportFigure,
): Promise<void> {
  const all = options.keys;
  const leased = Math.min(LEASED, all);
  let operations = 0;
  const client = async (work: string): Promise<number> => {
    const done = await runClient("keys", server, work, SHAPE);
    operations += done.operations;
    return done.tookMs ?? Number.NaN;
  };
  const run = async (what: string, work: () => Promise<number>): Promise<void> => {
    progress(what);
    operations = 0;
    const found = await measurePhase(server, work);
    const number = operations > 1 ? ` for ${operations} keys or changes` : "";
    reportLongestTask(figure, what, found, `${number}${othersNote(found)}`);
  };
  const memory = async (when: string, limit?: number): Promise<void> => {
    const { heapBytes, externalBytes } = await memoryOf(server);
    // Freed pages return to the operating system after a short delay.
    await pause(1_000);
    const mebibytes = (residentBytes(server.pid) / 2 ** 20).toFixed(0);
    const note = `heap and buffers after garbage collection; resident ${mebibytes} MiB`;
    figure(`heap per key ${when}`, "bytes", (heapBytes + externalBytes) / all, { limit, note });
  };
  await run("rewriting every key", () => client(`fill:${all}`));
  await run("hashing", () => client("hash"));
  await run("counting", () => client("count"));
  await run("reading a past revision in pages", () => client("pages"));
  await run("letting a watch catch up", () => client("watch"));
  await run("snapshotting under load", () =>
    writeUntilSnapshot(server, () => client(`fill:${all}`)),
  );
  await run("compacting", () => client("compact"));
  await memory("after compaction", 1_024);
  await run("attaching keys to a lease", () => client(`attach:${leased}`));
  await run("revoking that lease", () => client("revoke"));
  await run("deleting a prefix", () => client(`delete:${all}`));
  await run("compacting the deleted keys", () => client("compact"));
  await memory("after deleting all keys");
}

/** Writes until a new snapshot file appears. Returns the time spent writing, in ms. */
async function writeUntilSnapshot(
  server: BenchServer,
  write: () => Promise<number>,
): Promise<number> {
  const names = (): string =>
    readdirSync(server.directory)
      .filter((name) => name.endsWith(".snap"))
      .join();
  const before = names();
  let tookMs = 0;
  do tookMs += await write();
  while (names() === before);
  return tookMs;
}

function othersNote({ others }: Phase): string {
  const { p50Ms, p99Ms, maxMs } = others;
  return `; another client's puts: p50 ${p50Ms.toFixed(2)}, p99 ${p99Ms.toFixed(2)}, longest ${maxMs.toFixed(1)} ms`;
}
