/**
 * Runs a command as a child process while a lock or permit is held.
 *
 * Invariants:
 * - I1 If the lock is lost, the command gets SIGTERM, then SIGKILL. The command's descendants are
 *   also stopped, after a lost lock or an interrupt.
 * - I2 The call resolves only after the command has exited. If a second signal stops this process
 *   earlier, the command is killed first. If this process is killed, a watchdog kills the command.
 * - I3 The result is the command's exit code, or 128 + n if signal n killed it. If the lock was
 *   lost, the result is always 5.
 * - I4 An unrelated process that reuses the pid of the command or of a descendant gets no signal.
 *
 * Without a terminal, the command gets its own process group, so that signals also reach its
 * children. In a terminal, it must stay in the terminal's group, so `ps` finds its descendants
 * before each signal.
 */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { constants } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { fail } from "../base/errors.ts";
import { type Context, report } from "./context.ts";
import { EXIT, type ExitCode } from "./exit-codes.ts";
import { startWatchdog } from "./watchdog.ts";

const GROUP_POLL_MS = 20;

/** The pids to signal, with their start times. The command or its group has no recorded time. */
type Targets = Map<number, string | undefined>;

/** The parts of a held lock or permit that `runHolding` uses. */
export interface Held {
  readonly token: number;
  /** Aborts when the lock is lost, with the error as its reason. */
  readonly signal: AbortSignal;
}

/**
 * Runs `command` while the lock `name` is held. Throws INVALID (definite) if the command cannot be
 * started.
 */
export async function runHolding(
  context: Pick<Context, "environment" | "interrupt" | "terminal">,
  name: string,
  held: Held,
  command: readonly string[],
  killAfterMs: number,
): Promise<ExitCode> {
  const hasOwnGroup = !process.stdin.isTTY;
  const environment = {
    // The context lacks the empty variables.
    ...process.env,
    ...context.environment,
    QUORATE_TOKEN: String(held.token),
    QUORATE_LOCK: name,
  };
  const [program = "", ...rest] = command;
  const child = spawn(program, rest, { stdio: "inherit", env: environment, detached: hasOwnGroup });
  const targets: Targets = new Map();
  const id = child.pid !== undefined && hasOwnGroup ? -child.pid : child.pid;
  if (id !== undefined) targets.set(id, undefined);
  const watchdog = id === undefined ? undefined : startWatchdog("KILL", id);
  const forgetCommand = (): void => {
    if (id !== undefined) targets.delete(id);
    watchdog?.kill("SIGKILL");
  };
  let wasSignalled = false;
  const kill = (signal: NodeJS.Signals | 0): void => {
    wasSignalled = true;
    if (!hasOwnGroup) updateDescendants(targets);
    send(targets, signal);
  };
  let killTimer: NodeJS.Timeout | undefined;
  const onLoss = (): void => {
    kill("SIGTERM");
    killTimer = setTimeout(() => kill("SIGKILL"), killAfterMs);
  };
  // The terminal has already sent SIGINT to its whole process group after ^C. Send no second
  // signal, because many programs would then skip their cleanup.
  const onInterrupt = (): void =>
    kill(!hasOwnGroup && context.interrupt.reason === "SIGINT" ? 0 : "SIGTERM");
  // A second signal exits this process immediately. The command must not outlive the lock.
  const onExit = (): void => {
    kill("SIGKILL");
    forgetCommand();
  };
  const ended = waitForExit(child, program);
  held.signal.addEventListener("abort", onLoss, { once: true });
  context.interrupt.addEventListener("abort", onInterrupt, { once: true });
  process.once("exit", onExit);
  // Unhandled, these signals would kill this process and leave the command no time to stop.
  const relayed = hasOwnGroup ? (["SIGHUP", "SIGQUIT"] as const) : [];
  for (const signal of relayed) process.on(signal, onInterrupt);
  if (held.signal.aborted) onLoss();
  if (context.interrupt.aborted) kill("SIGTERM");
  try {
    const code = await ended;
    // The command's id can now be reused. The id of a group cannot, until the group is empty.
    if (!hasOwnGroup) forgetCommand();
    if (wasSignalled && !(await endsWithin(targets, killAfterMs))) kill("SIGKILL");
    forgetCommand();
    if (!held.signal.aborted) return code;
    await report(context, held.signal.reason);
    return EXIT.lost;
  } finally {
    forgetCommand();
    clearTimeout(killTimer);
    process.removeListener("exit", onExit);
    for (const signal of relayed) process.removeListener(signal, onInterrupt);
    held.signal.removeEventListener("abort", onLoss);
    context.interrupt.removeEventListener("abort", onInterrupt);
  }
}

async function waitForExit(child: ChildProcess, program: string): Promise<ExitCode> {
  return await new Promise((resolve, reject) => {
    child.once("error", (error) => {
      const what = `cannot be started: ${error.message}`;
      reject(
        fail(
          "INVALID",
          { object: `command ${program}`, what, remedy: "Give a program that exists." },
          error,
        ),
      );
    });
    child.once("exit", (code, signal) => {
      resolve(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
    });
  });
}

/** Reports whether all of `targets` end within `graceMs`. */
async function endsWithin(targets: Targets, graceMs: number): Promise<boolean> {
  const endMs = performance.now() + graceMs;
  while (send(targets, 0)) {
    if (performance.now() >= endMs) return false;
    await delay(GROUP_POLL_MS);
  }
  return true;
}

/**
 * Removes the descendants that have exited, and adds new ones. A different start time means that
 * the pid has been reused. If `ps` fails, all descendants are removed from `targets`.
 */
function updateDescendants(targets: Targets): void {
  const { stdout } = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid=", "-o", "lstart="]);
  const rows = [...String(stdout).matchAll(/^ *(\d+) +(\d+) +(.+)$/gm)];
  const starts = new Map(rows.map(([, pid, , start]) => [Number(pid), start] as const));
  for (const [pid, start] of targets)
    if (start !== undefined && start !== starts.get(pid)) targets.delete(pid);
  // The loop also visits the ids that it adds.
  for (const parent of targets.keys())
    for (const [, pid, ppid, start] of rows)
      if (Number(ppid) === parent) targets.set(Number(pid), start);
}

/**
 * Signals each process, or each group for a negative id. Removes those that have exited, and
 * reports whether any is left. Signal 0 only tests whether a target exists.
 */
function send(targets: Targets, signal: NodeJS.Signals | 0): boolean {
  for (const target of targets.keys()) {
    try {
      process.kill(target, signal);
    } catch {
      targets.delete(target);
    }
  }
  return targets.size > 0;
}
