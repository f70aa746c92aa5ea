/**
 * `npm run bench -- all` runs each benchmark in a process of its own, and writes the results and the
 * pages after each one.
 *
 * - A benchmark that fails, hangs or has not run yet has no rows, and the pages say so.
 * - All stored results are from one machine, with one version of Node and of each peer.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { readTrace } from "../examples/document/trace.ts";
import { exitWithError } from "../tools/command-line.ts";
import { writePages } from "../tools/figures/pages.ts";
import {
  readResults,
  RESULTS_FILE,
  writeResults,
  type Outcome,
  type Results,
  type Setup,
} from "../tools/figures/results.ts";
import type { Row } from "../tools/figures/rows.ts";
import { BENCHMARKS } from "./catalog.ts";
import type { Flags } from "./options.ts";
import { requirePostgres, requirePrograms } from "./programs.ts";
import { BENCH_DIRECTORY } from "./servers.ts";
import { busyShare, detectSetup } from "./setup.ts";

const RUN = join(import.meta.dirname, "run.js");
const TIMEOUT_S = 1_800;
/** `mesh` counts the bytes on the loopback interface, so it gets its own where that is allowed. */
const OWN_NETWORK = ["-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"];

/** Runs the named benchmarks, or all. Returns whether the results are complete. */
export async function runAll(names: readonly string[], flags: Flags): Promise<boolean> {
  requirePrograms(["etcd", "h2load", "redis-server", "serf"]);
  requirePostgres();
  // A wrong file should fail now, and not after ten minutes.
  if (flags.input !== undefined) readTrace(flags.input);
  const date = new Date().toISOString().slice(0, 19).replace("T", " ");
  const results = startResults(detectSetup(), date, names.length > 0);
  const chosen = names.length > 0 ? names : Object.keys(BENCHMARKS);
  const { input: _, ...settings } = flags;
  const options = toArguments(settings).join(" ") || undefined;
  const started = performance.now();
  const elapsedS = (): number => Math.round((performance.now() - started) / 1_000);
  for (const [at, name] of chosen.entries()) {
    console.log(`\n[${at + 1}/${chosen.length}, after ${elapsedS()} s] ${name}`);
    const busy = await busyShare();
    const beganS = elapsedS();
    const outcome = await runOne(name, toArguments(flags));
    if (outcome.failure !== undefined) console.error(`${name} failed: ${outcome.failure}`);
    results.benchmarks[name] = { date, tookS: elapsedS() - beganS, busy, options, ...outcome };
    writeResults(results);
    writePages(readResults());
  }
  console.log(`\nWrote bench/results.json and the pages after ${elapsedS()} s.`);
  const failed = Object.keys(BENCHMARKS).filter((name) => results.benchmarks[name]?.failure);
  if (failed.length > 0)
    console.error(`Some results are missing. Repeat the command with: all ${failed.join(" ")}`);
  return failed.length === 0;
}

const toArguments = (flags: Flags): string[] =>
  Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, String(value)]);

function startResults(setup: Setup, date: string, keepsStored: boolean): Results {
  const stored = keepsStored && existsSync(RESULTS_FILE) ? readResults() : undefined;
  if (stored !== undefined && !isDeepStrictEqual({ ...stored, ...setup }, stored))
    exitWithError("the stored results are from another machine or other versions. Run all of them");
  const missing: Outcome = { date, tookS: 0, busy: 0, failure: "it has not run", rows: [] };
  const outcomes = Object.keys(BENCHMARKS).map((name) => [
    name,
    stored?.benchmarks[name] ?? missing,
  ]);
  return { date: stored?.date ?? date, ...setup, benchmarks: Object.fromEntries(outcomes) };
}

async function runOne(
  name: string,
  flags: readonly string[],
): Promise<Pick<Outcome, "rows" | "failure">> {
  const file = join(BENCH_DIRECTORY, `rows-${process.pid}.json`);
  const command = [process.execPath, RUN, name, ...flags, "--json", file];
  if (name === "mesh" && spawnSync("unshare", [...OWN_NETWORK, "true"]).status === 0)
    command.unshift("unshare", ...OWN_NETWORK);
  const failure = await runInGroup(command);
  const rows = existsSync(file) ? (JSON.parse(readFileSync(file, "utf8")) as Row[]) : [];
  rmSync(file, { force: true });
  if (failure !== undefined) return { failure, rows: [] };
  const isUsable = ({ ours, peer = ours }: Row): boolean =>
    [ours, peer].every((rounds) => rounds.length > 0 && rounds.every(Number.isFinite));
  if (rows.length > 0 && rows.every(isUsable)) return { rows };
  return { failure: "a figure is missing", rows: [] };
}

/** Returns why the command failed, if it did. Kills the processes that it leaves behind. */
async function runInGroup([program = "", ...args]: readonly string[]): Promise<string | undefined> {
  const child = spawn(program, args, { stdio: ["ignore", "inherit", "inherit"], detached: true });
  const killGroup = (): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, "SIGKILL");
    } catch {
      // No process is left.
    }
  };
  const interrupt = (): void => {
    killGroup();
    process.exit(130);
  };
  process.on("SIGINT", interrupt).on("SIGTERM", interrupt);
  const timeout = AbortSignal.timeout(TIMEOUT_S * 1_000);
  timeout.addEventListener("abort", killGroup);
  const [code, signal] = await once(child, "exit");
  timeout.removeEventListener("abort", killGroup);
  process.off("SIGINT", interrupt).off("SIGTERM", interrupt);
  killGroup();
  if (timeout.aborted) return `it did not end within ${TIMEOUT_S} s`;
  return code === 0 ? undefined : `it exited with ${code ?? signal}`;
}
