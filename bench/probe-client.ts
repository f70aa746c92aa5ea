/**
 * Measures a server's longest event-loop task during an operation, and the latency that other
 * clients see meanwhile. The server must have `loop-probe.ts` loaded.
 */
import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import type { Bytes } from "../src/base/bytes.ts";
import { connect } from "../src/sdk/index.ts";
import { quantile } from "./drivers.ts";
import type { LongestTask, ProbeMemory, ProbeRequest } from "./loop-probe.ts";
import { probeFile, type BenchServer } from "./servers.ts";

/** The pause between two puts of the background client. */
const PUT_EVERY_MS = 2;

/**
 * The measurements of one operation: its duration, the server's longest event-loop task, and the
 * latency of another client's puts meanwhile.
 */
export interface Phase extends LongestTask {
  readonly tookMs: number;
  readonly others: { readonly p50Ms: number; readonly p99Ms: number; readonly maxMs: number };
}

async function callProbe(server: BenchServer, request: ProbeRequest): Promise<unknown> {
  const reply = once(server.child, "message");
  server.child.send(request);
  return (await reply)[0];
}

/** Ends the probe's current measurement and returns the result. */
export async function endPhase(server: BenchServer): Promise<LongestTask> {
  return (await callProbe(server, "end")) as LongestTask;
}

/** Returns the server's memory usage after a full garbage collection. */
export async function memoryOf(server: BenchServer): Promise<ProbeMemory> {
  return (await callProbe(server, "memory")) as ProbeMemory;
}

/**
 * Runs `work` while another client repeatedly writes one key. `work` returns its own duration in
 * ms.
 */
export async function measurePhase(
  server: BenchServer,
  work: () => Promise<number>,
): Promise<Phase> {
  const q = await connect(`quorate://${server.host}:${server.port}`, { service: "bench" });
  const key = "another/client" as Bytes;
  const latencies: number[] = [];
  let working = true;
  const put = async (): Promise<number> => {
    const started = performance.now();
    await q.commitment.keyspace.call({ kind: "put", key, value: key });
    return performance.now() - started;
  };
  // Warm up the client, whose first calls are slower.
  for (let at = 0; at < 50; at++) await put();
  server.child.send("begin" satisfies ProbeRequest);
  const backgroundPuts = (async (): Promise<void> => {
    for (; working; await pause(PUT_EVERY_MS)) latencies.push(await put());
  })();
  const tookMs = await work().finally(() => {
    working = false;
  });
  await backgroundPuts;
  const found = await endPhase(server);
  await q.close();
  latencies.sort((a, b) => a - b);
  const at = (share: number): number => quantile(latencies, share);
  return { ...found, tookMs, others: { p50Ms: at(0.5), p99Ms: at(0.99), maxMs: at(1) } };
}

/** Stops the server with SIGTERM and measures the shutdown. */
export async function measureShutdown(
  server: BenchServer,
): Promise<LongestTask & { tookMs: number }> {
  server.child.send("begin" satisfies ProbeRequest);
  const started = performance.now();
  await server.stop();
  const tookMs = performance.now() - started;
  const file = probeFile(server.directory);
  const found = JSON.parse(readFileSync(file, "utf8")) as LongestTask;
  rmSync(file);
  return { ...found, tookMs };
}
