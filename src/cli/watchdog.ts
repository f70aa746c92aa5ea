/** Signals another process after this one has died. */
import { type ChildProcess, spawn } from "node:child_process";

/**
 * Starts a process that sends `signal` to `target` when this process exits, even by SIGKILL. A
 * negative `target` is a process group. Kill the watchdog to cancel it.
 *
 * It has its own process group, so that a signal to this process's group does not end it.
 */
export function startWatchdog(signal: "CONT" | "KILL", target: number): ChildProcess {
  const watchdog = spawn("/bin/sh", ["-c", `read line; kill -${signal} ${target}`], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
    // If the shell is bash, an inherited TMOUT would end `read` while this process still runs.
    env: {},
  });
  // On a system without a shell, the caller works without a watchdog.
  return watchdog.on("error", () => {});
}
