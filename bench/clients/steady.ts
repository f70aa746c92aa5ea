/**
 * The well-behaved client of `bench -- floods`. It sends puts at a steady rate without waiting for
 * replies. The parent process starts and ends each measurement over the IPC channel.
 */
import type { Bytes } from "../../src/base/bytes.ts";
import { connect } from "../../src/sdk/index.ts";
import { VALUE } from "../workload.ts";

/** The parent process passes the job as JSON in the first argument. */
export interface SteadyJob {
  readonly url: string;
  /** The CA certificate, if the server uses TLS. */
  readonly ca?: string | undefined;
}
export type SteadyCommand = "begin" | "end";
/** The reply to the `end` command. */
export interface SteadyResult {
  readonly puts: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

const PERIOD_MS = 5;
const KEYS = 100;

const job = JSON.parse(process.argv[2] ?? "") as SteadyJob;
const q = await connect(job.url, job.ca === undefined ? {} : { tls: { ca: job.ca } });
const { keyspace } = q.commitment;
let latencies: number[] | undefined;
let waiting: Promise<void>[] = [];
let failed = 0;
let count = 0;
let due = performance.now();

function put(into: number[] | undefined): void {
  const key = `honest/${count++ % KEYS}` as Bytes;
  const started = performance.now();
  const done = keyspace.call({ kind: "put", key, value: VALUE as Bytes }).then(
    () => void into?.push(performance.now() - started),
    () => void failed++,
  );
  if (into !== undefined) waiting.push(done);
}

setInterval(() => {
  // If the timer fires late, send all overdue puts now. A real service's callers would not slow
  // down either.
  for (; due <= performance.now(); due += PERIOD_MS) put(latencies);
}, PERIOD_MS);

async function end(): Promise<SteadyResult> {
  const measured = latencies ?? [];
  latencies = undefined;
  await Promise.all(waiting);
  measured.sort((a, b) => a - b);
  const at = (share: number): number =>
    measured[Math.min(measured.length - 1, Math.floor(measured.length * share))] ?? Number.NaN;
  return { puts: measured.length, failed, p50Ms: at(0.5), p99Ms: at(0.99) };
}

process.on("message", (command: SteadyCommand) => {
  if (command === "begin") {
    latencies = [];
    waiting = [];
    failed = 0;
  } else void end().then((result) => process.send?.(result));
});
process.on("disconnect", () => process.exit());
process.send?.("ready");
