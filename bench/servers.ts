/**
 * Starts and stops the servers under test. Each runs in its own process. All keep their data under
 * `.bench` in the working directory, so they use the same file system. Flush counts come from each
 * server's metrics.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { join, resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { freePort, freePorts } from "../test/support/free-ports.ts";
import type { ProbeRequest } from "./loop-probe.ts";

export const BENCH_DIRECTORY: string = resolve(".bench");
export const CLI: string = join(import.meta.dirname, "..", "src", "cli", "main.js");
const PROBE = pathToFileURL(join(import.meta.dirname, "loop-probe.js")).href;
const START_MS = 30_000;

/** A server under test. */
export interface BenchServer {
  readonly name: string;
  readonly pid: number;
  readonly host: string;
  readonly port: number;
  readonly directory: string;
  readonly child: ChildProcess;
  /** Returns the number of disk flushes since the server started. */
  flushes(): Promise<number>;
  /** Sends `signal` (default SIGTERM) and waits for the process to exit. Keeps the data. */
  stop(signal?: NodeJS.Signals): Promise<void>;
  /** Kills the server and removes its data. */
  remove(): Promise<void>;
}

/** Returns the path where the probe writes its last measurement when the server exits. */
export function probeFile(directory: string): string {
  return `${directory}-probe.json`;
}

export function scratchDirectory(name: string): string {
  mkdirSync(BENCH_DIRECTORY, { recursive: true });
  return mkdtempSync(join(BENCH_DIRECTORY, `${name}-`));
}

export async function startEtcd(): Promise<BenchServer> {
  const directory = scratchDirectory("etcd");
  const [client = 0, peer = 0] = await freePorts(2);
  const clientUrl = `http://127.0.0.1:${client}`;
  const peerUrl = `http://127.0.0.1:${peer}`;
  const child = spawn(
    "etcd",
    [
      ["--data-dir", directory],
      ["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
      ["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ["--initial-cluster", `default=${peerUrl}`, "--quota-backend-bytes", String(8 * 2 ** 30)],
      ["--log-level", "error"],
    ].flat(),
    { stdio: "ignore" },
  );
  const server = wrapProcess("etcd", child, client, directory);
  await waitUntilReady(child, async () => (await fetchText(client, "/health")).includes('"true"'));
  return server;
}

/** Starts Redis. It flushes before it replies, as the other servers do. */
export async function startRedis(): Promise<BenchServer> {
  const directory = scratchDirectory("redis");
  const port = await freePort();
  const child = spawn(
    "redis-server",
    [
      ["--port", String(port), "--bind", "127.0.0.1", "--dir", directory, "--save", ""],
      ["--appendonly", "yes", "--appendfsync", "always"],
      // A rewrite of the log would fall into one round.
      ["--auto-aof-rewrite-percentage", "0"],
    ].flat(),
    { stdio: "ignore" },
  );
  const server = wrapProcess("redis", child, port, directory);
  await waitUntilReady(child, () => isListening(port));
  return server;
}

/** Starts Restate, which flushes before it replies. `port` is that of its ingress. */
export async function startRestate(): Promise<BenchServer & { readonly adminPort: number }> {
  const directory = scratchDirectory("restate");
  const [port = 0, adminPort = 0, nodePort = 0] = await freePorts(3);
  // The package's own command is a wrapper, whose child would survive SIGKILL.
  const program = `@restatedev/restate-server-${process.platform}-${process.arch}/bin/restate-server`;
  const child = spawn(
    createRequire(import.meta.url).resolve(program),
    [
      ["--bind-ip", "127.0.0.1", "--advertised-host", "127.0.0.1", "--listen-mode", "tcp"],
      ["--bind-port", String(nodePort), "--base-dir", directory],
    ].flat(),
    {
      stdio: "ignore",
      env: {
        RESTATE_DISABLE_TELEMETRY: "true",
        RESTATE_LOG_FILTER: "error",
        RESTATE_INGRESS__BIND_PORT: String(port),
        RESTATE_ADMIN__BIND_PORT: String(adminPort),
        // On few cores, one partition is faster than the default of 24, because it batches more.
        RESTATE_DEFAULT_NUM_PARTITIONS: "1",
      },
    },
  );
  const server = wrapProcess("restate", child, port, directory);
  await waitUntilReady(child, async () => (await isListening(port)) && isListening(adminPort));
  return { ...server, adminPort };
}

/** Options of a Quorate server under test. */
export interface QuorateServerOptions {
  /** The command `quorate` of another build. */
  readonly cli?: string | undefined;
  /** An existing data directory. The default is a new directory. */
  readonly directory?: string | undefined;
  /** Arguments for Node itself, for example `--cpu-prof`. */
  readonly nodeArguments?: readonly string[] | undefined;
  readonly serveArguments?: readonly string[] | undefined;
  /** Set this if `serveArguments` enable TLS. Readiness then cannot be checked over plain HTTP. */
  readonly tls?: boolean | undefined;
  /** Loads `loop-probe.ts` into the server and opens an IPC channel to the probe. */
  readonly probed?: boolean | undefined;
}

export async function startQuorate(options: QuorateServerOptions = {}): Promise<BenchServer> {
  const directory = options.directory ?? scratchDirectory("quorate");
  const port = await freePort();
  const probed = options.probed === true;
  const child = spawn(
    process.execPath,
    [
      ...(probed ? ["--expose-gc", "--import", PROBE] : []),
      ...(options.nodeArguments ?? []),
      options.cli ?? CLI,
      ...["serve", "--etcd-api", "--listen", `127.0.0.1:${port}`, "--data-dir", directory],
      ...(options.serveArguments ?? []),
    ],
    {
      stdio: ["ignore", "ignore", "inherit", ...(probed ? (["ipc"] as const) : [])],
      env: { ...process.env, PROBE_FILE: probeFile(directory) },
    },
  );
  const server = wrapProcess("quorate", child, port, directory);
  // Start measuring once the server listens. This excludes Node's startup but includes loading the
  // data.
  if (probed) {
    await waitUntilReady(child, () => isListening(port));
    child.send("begin" satisfies ProbeRequest);
  }
  await waitUntilReady(child, async () =>
    options.tls === true ? isListening(port) : (await fetchText(port, "/readyz")) === "ok\n",
  );
  return server;
}

/** Exits on SIGTERM, so that the exit handlers kill the servers. */
const exitOnSignal = (): void => process.exit(143);

type Program = "etcd" | "quorate" | "redis" | "restate";

/** The metrics that count each server's flushes. Those of Redis and Restate are not counted. */
const FLUSH_COUNTERS: Readonly<Record<Program, readonly string[]>> = {
  redis: [],
  restate: [],
  etcd: [
    "etcd_disk_wal_fsync_duration_seconds_count",
    "etcd_disk_backend_commit_duration_seconds_count",
  ],
  quorate: ["quorate_log_flush_seconds_count"],
};

export async function flushesOf(program: Program, port: number): Promise<number> {
  if (FLUSH_COUNTERS[program].length === 0) return Number.NaN;
  const metrics = await fetchText(port, "/metrics");
  return FLUSH_COUNTERS[program].reduce((sum, counter) => sum + parseMetric(metrics, counter), 0);
}

function wrapProcess(
  name: Program,
  child: ChildProcess,
  port: number,
  directory: string,
): BenchServer {
  const gone = new Promise<void>((done) => child.once("close", () => done()));
  const stop = async (signal: NodeJS.Signals = "SIGTERM"): Promise<void> => {
    child.kill(signal);
    await gone;
  };
  // Kill the server on exit, even if the benchmark is interrupted.
  const end = (): void => void child.kill("SIGKILL");
  process.once("exit", end);
  process.once("SIGTERM", exitOnSignal);
  void gone.then(() => process.off("exit", end).off("SIGTERM", exitOnSignal));
  return {
    name,
    pid: child.pid ?? 0,
    host: "127.0.0.1",
    port,
    directory,
    child,
    flushes: () => flushesOf(name, port),
    stop,
    remove: async () => {
      await stop("SIGKILL");
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** Returns the value of the counter or gauge `name` from metrics in the Prometheus text format. */
export function parseMetric(metrics: string, name: string): number {
  return Number(new RegExp(`^${name} (\\S+)$`, "m").exec(metrics)?.[1] ?? Number.NaN);
}

export async function fetchText(port: number, path: string): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`);
  return await response.text();
}

async function waitUntilReady(child: ChildProcess, ready: () => Promise<boolean>): Promise<void> {
  for (const end = Date.now() + START_MS; Date.now() < end; await pause(5)) {
    if (child.exitCode !== null)
      throw new Error(`the server exited with code ${child.exitCode} during startup`);
    if (await ready().catch(() => false)) return;
  }
  throw new Error(`the server was not ready after ${START_MS} ms`);
}

function isListening(port: number): Promise<boolean> {
  return new Promise((done) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => done(true));
    socket.once("error", () => done(false));
    socket.once("connect", () => socket.destroy());
  });
}
