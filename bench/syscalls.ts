/**
 * Uses strace to count both servers' flush system calls under a `put` load. The counts verify the
 * servers' own metrics. strace slows the servers down, so the throughput of these runs is
 * meaningless.
 */
import { spawn } from "node:child_process";
import type { LoadResult, LoadShape } from "./drivers.ts";
import { runClient, runH2load } from "./drivers.ts";
import { putCall } from "./etcd-messages.ts";
import type { BenchOptions } from "./options.ts";
import type { Row } from "./rows.ts";
import type { BenchServer } from "./servers.ts";
import { requirePrograms } from "./programs.ts";
import { startEtcd, startQuorate } from "./servers.ts";
import { settingOf } from "./conditions.ts";
import { KEY, VALUE } from "./workload.ts";

/**
 * The system calls that flush. Quorate opens its log with O_DSYNC, so every `pwrite` is a flush.
 * etcd calls fdatasync.
 */
const CALLS: readonly string[] = ["pwrite64", "fdatasync", "fsync"];
const FLUSHING: Readonly<Record<string, readonly string[]>> = {
  quorate: CALLS,
  etcd: ["fdatasync", "fsync"],
};

interface FlushCounts {
  readonly byCall: Readonly<Record<string, number>>;
  readonly perOperation: number;
}

async function countFlushes(
  server: BenchServer,
  shape: LoadShape,
  run: () => Promise<LoadResult>,
): Promise<FlushCounts> {
  const tracer = spawn("strace", [
    "-f",
    "-c",
    "-e",
    `trace=${CALLS.join(",")}`,
    "-p",
    String(server.pid),
  ]);
  let table = "";
  const ended = new Promise<void>((done, failed) => {
    tracer.once("error", failed);
    tracer.once("close", () => done());
  });
  const attached = new Promise<void>((done) => {
    tracer.stderr.on("data", (part: Buffer) => {
      table += part.toString();
      if (table.includes("attached")) done();
    });
  });
  await Promise.race([attached, ended]);
  const load = await run();
  tracer.kill("SIGINT");
  await ended;
  const calls = CALLS.map((call) => {
    const line = new RegExp(`^.*\\b${call}$`, "m").exec(table)?.[0].trim().split(/\s+/);
    return [call, Number(line?.[3] ?? 0)] as const;
  });
  const flushing = calls.filter(([call]) => FLUSHING[server.name]?.includes(call) === true);
  const flushes = flushing.reduce((sum, [, times]) => sum + times, 0);
  return {
    byCall: Object.fromEntries(calls),
    perOperation: flushes / (load.perSecond * (shape.seconds + shape.warmUpS)),
  };
}

export async function syscallsBench(
  options: BenchOptions,
  report: (row: Row) => void,
): Promise<void> {
  requirePrograms(["etcd", "h2load", "strace"]);
  const ours = await startQuorate();
  const peer = await startEtcd();
  try {
    for (const inFlight of options.inFlight) {
      const shape = { inFlight, warmUpS: 1, seconds: options.seconds };
      const us = await countFlushes(ours, shape, () => runClient("native", ours, "put", shape));
      const them = await countFlushes(peer, shape, () =>
        runH2load(peer, putCall(KEY, VALUE), shape),
      );
      report({
        bench: "syscalls",
        inFlight,
        driver: "native-vs-h2load",
        unit: "flushes per put",
        ours: us.perOperation,
        peer: them.perOperation,
        peerName: "etcd",
        ratio: them.perOperation / us.perOperation,
        setting: settingOf(options, { rounds: 1, flushesFrom: "strace -f -c" }),
        note: `quorate ${JSON.stringify(us.byCall)}, etcd ${JSON.stringify(them.byCall)}`,
      });
    }
  } finally {
    await ours.remove();
    await peer.remove();
  }
}
