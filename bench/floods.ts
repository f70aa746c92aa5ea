/**
 * Measures how floods affect the server's memory and the put latency of a well-behaved client.
 * Quiet and flooded phases alternate. The server, the client and the flood run in separate
 * processes, so they share no event loop.
 *
 * Each figure is the median over the rounds. The first rounds warm up the server's JIT compiler and
 * do not count. A round is repeated if the hypervisor stole CPU time during it.
 *
 * Real floods come from other machines, but here the flood competes for the same cores. The server
 * and the client therefore get a high priority (which needs root), and the flood gets idle priority
 * (`chrt`). Without these priorities, the figures are upper bounds.
 */
import {
  execFileSync,
  fork,
  spawnSync,
  type ChildProcess,
  type ForkOptions,
} from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import { availableParallelism, constants, setPriority } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { median } from "../tools/figures/rows.ts";
import type { FloodJob, FloodKind, FloodState } from "./clients/flood.ts";
import type { SteadyJob, SteadyCommand, SteadyResult } from "./clients/steady.ts";
import type { LongestTask, ProbeRequest } from "./loop-probe.ts";
import { type BenchOptions, chosenRows } from "./options.ts";
import { endPhase } from "./probe-client.ts";
import { cpuMs, residentBytes, stolenMs } from "./process-usage.ts";
import { progress, type Report } from "./rounds.ts";
import { scratchDirectory, startQuorate, type BenchServer } from "./servers.ts";

/** The highest acceptable p99 latency during a flood, as a multiple of the p99 without a flood. */
const RATIO_MAX = 2;
/** The time that the server gets to settle after a flood. */
const REST_MS = 1_000;
const WARM_UP_ROUNDS = 2;
/**
 * A round is valid only if the hypervisor stole at most this share of the CPU time. More than 1%
 * could distort the p99 latency.
 */
const STOLEN_MAX = 0.01;
/**
 * How often a round may be repeated, on average, because the hypervisor stole CPU time. After that,
 * such rounds are included in the results.
 */
const RETRIES_MAX = 3;

interface Flood {
  readonly name: string;
  readonly kind: FloodKind;
  readonly tls?: true;
  /** A background load that runs both with and without the flood. */
  readonly background?: FloodKind;
  /**
   * Whether to measure while the flood builds up (`opening`) or once it is established
   * (`standing`).
   */
  readonly phase: "opening" | "standing";
}

const FLOODS: readonly Flood[] = [
  { name: "starting 1,000 half-open handshakes", kind: "handshakes", tls: true, phase: "opening" },
  { name: "1,000 half-open handshakes", kind: "handshakes", tls: true, phase: "standing" },
  { name: "resets on 4 connections", kind: "resets", phase: "standing" },
  { name: "10 watchers that do not read", kind: "unread", background: "writes", phase: "standing" },
  {
    name: "10 gRPC watchers that do not read",
    kind: "unread-grpc",
    background: "writes",
    phase: "standing",
  },
  { name: "opening 100,000 watches", kind: "watches", phase: "opening" },
  { name: "100,000 watches", kind: "watches", phase: "standing" },
  { name: "opening 100,000 watches on one stream", kind: "watches-grpc", phase: "opening" },
  { name: "100,000 watches on one stream", kind: "watches-grpc", phase: "standing" },
];

export async function floodsBench(options: BenchOptions, report: Report): Promise<void> {
  const kinds = chosenRows(
    options,
    FLOODS.map(({ kind }) => kind),
  );
  for (const flood of FLOODS.filter(({ kind }) => kinds.includes(kind))) {
    progress(flood.name);
    const { ratio, note } = await measure(flood, options);
    const task = await measureLongestTask(flood, options);
    report({
      what: flood.name,
      unit: "× the quiet p99",
      ours: [ratio],
      limit: RATIO_MAX,
      note: `${note}; longest task ${task.longestMs.toFixed(1)} ms, by the wall clock ${task.wallMs.toFixed(1)} ms, ${task.overTen} tasks over 10 ms`,
    });
  }
}

/** One measurement, with the server's CPU usage in cores and the machine's share of steal time. */
interface Phase extends SteadyResult {
  readonly serverCores: number;
  readonly stolen: number;
}

type StartChild = (name: string, job: FloodJob | SteadyJob) => ChildProcess;

/** Starts a server for `flood` and runs `act`. Then stops the server and all child processes. */
async function withServer<T>(
  flood: Flood,
  probed: boolean,
  act: (server: BenchServer, child: StartChild, ca: string | undefined) => Promise<T>,
): Promise<T> {
  const certificate = flood.tls === true ? createSelfSignedCertificate() : undefined;
  const server = await startQuorate({
    // Keep the history short. Otherwise the background writes would dominate the memory figures.
    serveArguments: ["--history-keep", "2s", ...(certificate?.serveArguments ?? [])],
    tls: flood.tls,
    probed,
  });
  const children: ChildProcess[] = [];
  const child: StartChild = (name, job) => {
    const path = join(import.meta.dirname, "clients", `${name}.js`);
    const started = fork(path, [JSON.stringify(job)], {
      stdio: ["ignore", "ignore", "inherit", "ipc"],
      ...(name === "flood" ? IDLE_PRIORITY : {}),
    });
    children.push(started);
    return started;
  };
  try {
    const { host, port } = server;
    if (flood.background !== undefined)
      await waitForMessage(child("flood", { kind: flood.background, host, port }), "established");
    return await act(server, child, certificate?.path);
  } finally {
    for (const each of children) each.kill("SIGKILL");
    await server.remove();
    certificate?.remove();
  }
}

/**
 * Starts a flood and runs `during` in the phase to be measured. Returns the result and the flood's
 * process, which is still running.
 */
async function runFlood<T>(
  { kind, phase }: Flood,
  { host, port }: BenchServer,
  child: StartChild,
  { seconds }: BenchOptions,
  during: (waitForEnd: () => Promise<unknown>) => Promise<T>,
): Promise<readonly [T, ChildProcess]> {
  const source = child("flood", { kind, host, port });
  const established = waitForMessage(source, "established");
  await waitForMessage(source, "begun");
  if (phase === "standing") await established;
  return [await during(() => (phase === "opening" ? established : pause(seconds * 1_000))), source];
}

/**
 * Measures the server's longest event-loop task during a flood. Unlike latency, this does not
 * depend on other load on the machine.
 */
async function measureLongestTask(flood: Flood, options: BenchOptions): Promise<LongestTask> {
  return await withServer(flood, true, async (server, child) => {
    const [found] = await runFlood(flood, server, child, options, async (waitForEnd) => {
      server.child.send("begin" satisfies ProbeRequest);
      await waitForEnd();
      return await endPhase(server);
    });
    return found;
  });
}

async function measure(
  flood: Flood,
  options: BenchOptions,
): Promise<{ readonly ratio: number; readonly note: string }> {
  return await withServer(flood, false, async (server, child, ca) => {
    const { host, port, pid } = server;
    const scheme = flood.tls === true ? "quorates" : "quorate";
    const client = child("steady", { url: `${scheme}://${host}:${port}`, ca });
    await waitForMessage(client, "ready");
    const isPrioritized = [pid, client.pid ?? 0].every(raisePriority);
    await pause(REST_MS);
    const quiet: Phase[] = [];
    const flooded: Phase[] = [];
    const resident: number[] = [];
    let rssBefore = Number.NaN;
    let disturbed = 0;
    for (let round = 0; quiet.length < options.rounds; round++) {
      const baseline = await measureLatency(server, client, () => pause(options.seconds * 1_000));
      if (round === 0) rssBefore = residentBytes(pid);
      const [found, source] = await runFlood(flood, server, child, options, (waitForEnd) =>
        measureLatency(server, client, waitForEnd),
      );
      resident.push(residentBytes(pid));
      await killAndWait(source);
      await pause(REST_MS);
      if (round < WARM_UP_ROUNDS) continue;
      const isUndisturbed = Math.max(baseline.stolen, found.stolen) <= STOLEN_MAX;
      if (!isUndisturbed && disturbed++ < RETRIES_MAX * options.rounds) continue;
      quiet.push(baseline);
      flooded.push(found);
    }
    const { ratio, note } = summarize(quiet, flooded, rssBefore, resident);
    const how = [
      isPrioritized ? "server and client at high priority" : "server and client at normal priority",
      "execPath" in IDLE_PRIORITY ? "flood at idle priority" : "flood at normal priority",
    ].join(", ");
    return { ratio, note: `${note}; ${disturbed} rounds disturbed by CPU steal; ${how}` };
  });
}

/** Fork options that run a process at idle priority, if `chrt` is available. */
const IDLE_PRIORITY: ForkOptions =
  spawnSync("chrt", ["--idle", "0", "true"]).status === 0
    ? { execPath: "chrt", execArgv: ["--idle", "0", process.execPath] }
    : {};

/**
 * Raises the priority of all threads of `pid`, including GC and I/O threads. Returns false if that
 * fails.
 */
function raisePriority(pid: number): boolean {
  try {
    for (const thread of readdirSync(`/proc/${pid}/task`))
      setPriority(Number(thread), constants.priority.PRIORITY_HIGH);
    return true;
  } catch {
    return false;
  }
}

function summarize(
  quiet: readonly Phase[],
  flooded: readonly Phase[],
  rssBefore: number,
  resident: readonly number[],
): { readonly ratio: number; readonly note: string } {
  const of = (phases: readonly Phase[], what: keyof Phase): number =>
    median(phases.map((each) => each[what]));
  const p99s = (phases: readonly Phase[]): string =>
    phases.map(({ p99Ms }) => p99Ms.toFixed(1)).join(" ");
  const cores = (phases: readonly Phase[]): string => of(phases, "serverCores").toFixed(2);
  const mib = [rssBefore, ...resident].map((bytes) => Math.round(bytes / 2 ** 20)).join(" ");
  const failed = flooded.reduce((sum, each) => sum + each.failed, 0);
  const note = [
    `p99 of the rounds, quiet: ${p99s(quiet)}; flooded: ${p99s(flooded)}`,
    `p50 ${of(quiet, "p50Ms").toFixed(1)}, ${of(flooded, "p50Ms").toFixed(1)}`,
    `server's share of a core ${cores(quiet)}, ${cores(flooded)}`,
    `puts measured ${of(quiet, "puts")}, ${of(flooded, "puts")}; failed ${failed}`,
    `resident MiB at first and at the end of each flood ${mib}`,
  ].join("; ");
  return { ratio: of(flooded, "p99Ms") / of(quiet, "p99Ms"), note };
}

/** Measures the latency of the puts that start before `waitForEnd` resolves. */
async function measureLatency(
  server: BenchServer,
  client: ChildProcess,
  waitForEnd: () => Promise<unknown>,
): Promise<Phase> {
  const began = performance.now();
  const cpu = cpuMs(server.pid);
  const taken = stolenMs();
  client.send("begin" satisfies SteadyCommand);
  await waitForEnd();
  const tookMs = performance.now() - began;
  const serverCores = (cpuMs(server.pid) - cpu) / tookMs;
  const stolen = (stolenMs() - taken) / (tookMs * availableParallelism());
  const reply = new Promise<SteadyResult>((resolve) => client.once("message", resolve));
  client.send("end" satisfies SteadyCommand);
  return { ...(await reply), serverCores, stolen };
}

/** Resolves when `child` sends `expected`. Rejects if the child exits first. */
function waitForMessage(child: ChildProcess, expected: FloodState | "ready"): Promise<void> {
  return new Promise((resolve, reject) => {
    const listen = (message: unknown): void => {
      if (message !== expected) return;
      child.off("message", listen);
      resolve();
    };
    child.on("message", listen);
    child.once("exit", (code) =>
      reject(new Error(`a client exited with code ${code} before sending "${expected}"`)),
    );
  });
}

async function killAndWait(child: ChildProcess): Promise<void> {
  const gone = new Promise((resolve) => child.once("exit", resolve));
  child.kill("SIGKILL");
  await gone;
}

interface Certificate {
  readonly path: string;
  readonly serveArguments: readonly string[];
  remove(): void;
}

function createSelfSignedCertificate(): Certificate {
  const directory = scratchDirectory("certificate");
  const [path, key] = [join(directory, "server.pem"), join(directory, "server.key")];
  const how = ["-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"];
  const what = ["-days", "2", "-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1"];
  execFileSync("openssl", ["req", ...how, ...what, "-keyout", key, "-out", path], {
    stdio: "ignore",
  });
  return {
    path,
    serveArguments: ["--cert-file", path, "--key-file", key],
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
