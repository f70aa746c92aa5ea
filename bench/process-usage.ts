/**
 * Reads the CPU time and resident memory of processes from /proc. This works only on Linux.
 * Elsewhere, CPU times are NaN.
 */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/**
 * The kernel's clock tick as user space sees it: 100 per second on every Linux platform that Node
 * supports.
 */
const TICK_MS = 10;

function stat(pid: number | "self"): readonly string[] {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The command's name is in parentheses and may contain anything.
    return text.slice(text.lastIndexOf(")") + 2).split(" ");
  } catch {
    return [];
  }
}

/** Returns the CPU time used by all threads of process `pid`. */
export function cpuMs(pid: number): number {
  const fields = stat(pid);
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
}

/** Returns the CPU time of the main thread of `pid`. It excludes time spent waiting for a core. */
export function mainThreadMs(pid: number): number {
  try {
    return Number(readFileSync(`/proc/${pid}/schedstat`, "utf8").split(" ")[0]) / 1e6;
  } catch {
    return Number.NaN;
  }
}

/** Returns the CPU time of the living threads of `pid`. Unlike `cpuMs`, it is finer than a tick. */
export function allThreadsMs(pid: number): number {
  const threads = readdirSync(`/proc/${pid}/task`).map(Number);
  return threads.reduce((sum, thread) => sum + (mainThreadMs(thread) || 0), 0);
}

/** Returns the CPU steal time of all cores since boot, or 0 if it is not available. */
export function stolenMs(): number {
  try {
    const [all = ""] = readFileSync("/proc/stat", "utf8").split("\n");
    return Number(all.trim().split(/ +/)[8] ?? 0) * TICK_MS;
  } catch {
    return 0;
  }
}

/**
 * Returns the CPU time of the child processes that have exited. Running servers are not included.
 */
export function childrenCpuMs(pid: number | "self" = "self"): number {
  const fields = stat(pid);
  return (Number(fields[13]) + Number(fields[14])) * TICK_MS;
}

export function residentBytes(pid: number): number {
  const found = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return Number(found?.[1] ?? Number.NaN) * 1024;
}

/** Returns the type of the file system that holds `path`, for example `ext4`. */
export function fileSystemOf(path: string): string {
  try {
    return execFileSync("findmnt", ["-no", "FSTYPE", "-T", path], { encoding: "utf8" }).trim();
  } catch {
    return "unknown";
  }
}
