/**
 * Checks the Node version, heap limit, open file limit, clocks and event loop.
 *
 * These checks use neither the data directory nor the network.
 */
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import { setTimeout as wait } from "node:timers/promises";
import { getHeapStatistics } from "node:v8";
import { type Check, pass } from "./check.ts";
import { openFilesMax } from "../process-tuning.ts";

const SAMPLE_MS = 300;
const MIB = 2 ** 20;
const DEFAULT_QUOTA_MIB = 1024;

/** Checks for the version that `engines` in package.json names. */
export function checkNodeVersion(version: string): Check {
  if (Number.parseInt(version.replace(/^v/, ""), 10) >= 26) return pass("node", version);
  return { name: "node", verdict: "fail", found: version, remedy: "Install Node 26 or newer." };
}

/**
 * Checks the heap limit. The store is kept in the heap, so its quota should be at most 40 % of the
 * limit.
 */
export function checkHeap(): Check {
  const limit = getHeapStatistics().heap_size_limit;
  const quotaMib = Math.round((0.4 * limit) / MIB);
  const found = `limit ${Math.round(limit / MIB)} MiB: room for a quota of ${quotaMib} MiB`;
  const figures = { limitBytes: limit };
  if (quotaMib >= DEFAULT_QUOTA_MIB) return pass("heap", found, figures);
  const remedy = `Give --quota-bytes ${quotaMib}m, or set NODE_OPTIONS=--max-old-space-size=2560 (MiB).`;
  return { name: "heap", verdict: "warn", found, remedy, figures };
}

/** Checks the open file limit. Each connection needs a file descriptor. */
export async function checkOpenFiles(): Promise<Check> {
  const soft = await openFilesMax();
  if (soft === undefined) return pass("open files", "no limit known on this platform");
  if (soft >= 4096) return pass("open files", `limit ${soft}`, { limit: soft });
  return {
    name: "open files",
    verdict: "warn",
    found: `limit ${soft}: about ${Math.max(0, soft - 100)} connections`,
    remedy: "Raise it: ulimit -n 65536, or LimitNOFILE in the service unit.",
    figures: { limit: soft },
  };
}

/**
 * Checks that the wall clock shows a plausible date and does not drift from the monotonic clock.
 */
export async function checkClock(): Promise<Check> {
  const wall = Date.now();
  const monotonic = performance.now();
  await wait(SAMPLE_MS);
  const driftMs = Date.now() - wall - (performance.now() - monotonic);
  const found = `${new Date(wall).toISOString()}, drifted ${driftMs.toFixed(1)} ms from the monotonic clock in ${SAMPLE_MS} ms`;
  const figures = { driftMs };
  if (wall < Date.UTC(2024, 0, 1)) {
    return {
      name: "clock",
      verdict: "fail",
      found,
      remedy: "Set the system clock, and run an NTP client.",
      figures,
    };
  }
  if (Math.abs(driftMs) < 20) return pass("clock", found, figures);
  const remedy =
    "The system clock jumps. Configure the NTP client to adjust it gradually. Leases are not affected.";
  return { name: "clock", verdict: "warn", found, remedy, figures };
}

/** Measures event-loop lag, which would delay heartbeats. */
export async function checkEventLoop(): Promise<Check> {
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  await wait(SAMPLE_MS);
  delay.disable();
  const worst = delay.max / 1e6;
  const p99 = delay.percentile(99) / 1e6;
  const found = `late by at most ${worst.toFixed(1)} ms, p99 ${p99.toFixed(1)} ms`;
  const figures = { maxMs: worst, p99Ms: p99 };
  if (worst < 50) return pass("event loop", found, figures);
  const verdict = worst < 1000 ? "warn" : "fail";
  const remedy = "Other programs use too much CPU. Move them to another machine, or add CPUs.";
  return { name: "event loop", verdict, found, remedy, figures };
}
