/**
 * The load drivers. Each runs in its own process and prints its measurements.
 *
 * All drivers are closed loops with a fixed number of requests in flight over one connection. That
 * is also etcd's best case: with the same requests spread over 8, 16 or 64 connections, etcd was 4
 * to 30% slower.
 */
import { spawn } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { PreparedCall } from "./etcd-messages.ts";
import { BENCH_DIRECTORY, type BenchServer } from "./servers.ts";

/** How long a program may take to exit after it has printed a JSON result. */
const EXIT_MS = 10_000;

/** The measurements from one run of a load generator. */
export interface LoadResult {
  readonly operations: number;
  readonly perSecond: number;
  /** The median latency, or NaN if the load generator does not record latencies. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** The duration, if the workload runs to completion rather than for a fixed time. */
  readonly tookMs?: number | undefined;
}

/** The concurrency and duration of a run. */
export interface LoadShape {
  readonly inFlight: number;
  readonly warmUpS: number;
  readonly seconds: number;
}

/** Runs `clients/<client>.ts` and parses the JSON result that it prints. */
export async function runClient(
  client: string,
  server: BenchServer,
  work: string,
  shape: LoadShape,
): Promise<LoadResult> {
  const path = join(import.meta.dirname, "clients", `${client}.js`);
  const job = JSON.stringify({ host: server.host, port: server.port, work, ...shape });
  const out = await runProgram(process.execPath, [path, job]);
  return JSON.parse(out) as LoadResult;
}

/** Runs h2load with one prepared body. */
export async function runH2load(
  server: BenchServer,
  call: PreparedCall,
  shape: LoadShape,
): Promise<LoadResult> {
  const body = join(BENCH_DIRECTORY, `body-${process.pid}.bin`);
  const log = join(BENCH_DIRECTORY, `h2load-${process.pid}.log`);
  writeFileSync(body, call.body);
  const timed = shape.inFlight === 1;
  const out = await runProgram("h2load", [
    ...["-c", "1", "-m", String(shape.inFlight)],
    // With more than 64 requests in flight, h2load's default flow-control windows would be the
    // bottleneck.
    ...["-w", "24", "-W", "24"],
    ...[
      "-D",
      `${Math.round(shape.seconds * 1_000)}ms`,
      `--warm-up-time=${shape.warmUpS}`,
      "-d",
      body,
    ],
    ...["-H", "content-type: application/grpc", "-H", "te: trailers"],
    // Logging slows h2load down, so latencies are recorded only with one request in flight.
    ...(timed ? [`--log-file=${log}`] : []),
    `http://${server.host}:${server.port}${call.path}`,
  ]);
  const perSecond = Number(/finished in [^,]+, ([\d.]+) req\/s/.exec(out)?.[1]);
  const succeeded = Number(/status codes: (\d+) 2xx/.exec(out)?.[1]);
  const failed = Number(/(\d+) failed/.exec(out)?.[1]);
  if (!(perSecond > 0) || failed > 0) throw new Error(`h2load measured nothing usable:\n${out}`);
  const latencies = timed ? readLatencies(log) : [];
  rmSync(body, { force: true });
  return {
    operations: succeeded,
    perSecond,
    p50Ms: quantile(latencies, 0.5),
    p99Ms: quantile(latencies, 0.99),
  };
}

/**
 * Returns the sorted latencies in ms and deletes h2load's log. The log's columns are start time
 * (µs), status and duration (µs).
 */
function readLatencies(log: string): number[] {
  const lines = readFileSync(log, "utf8").trimEnd().split("\n");
  rmSync(log, { force: true });
  return lines.map((line) => Number(line.split("\t")[2]) / 1_000).sort((a, b) => a - b);
}

export function quantile(ascending: readonly number[], q: number): number {
  return ascending[Math.min(ascending.length - 1, Math.floor(ascending.length * q))] ?? Number.NaN;
}

/** Runs a program and returns its stdout. If the program fails, rejects with its error output. */
export function runProgram(program: string, args: readonly string[]): Promise<string> {
  return new Promise((done, failed) => {
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
    let out = "";
    let stderr = "";
    child.stdout.on("data", (part: Buffer) => {
      out += part.toString();
      // Node can deadlock in process.exit (nodejs/node#54918), after a client has printed its result.
      if (out.endsWith("}\n")) setTimeout(() => child.kill("SIGKILL"), EXIT_MS).unref();
    });
    child.stderr.on("data", (part: Buffer) => (stderr += part.toString()));
    child.once("error", failed);
    child.once("close", (code) => {
      if (code === 0 || child.killed) done(out);
      else failed(new Error(`${program} exited with code ${code}: ${stderr || out}`));
    });
  });
}
