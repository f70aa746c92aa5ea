/**
 * A temporary directory for programs under test, with cleanup of every process that runs in it.
 *
 * A watchdog process does the cleanup. It runs in its own Unix session, connected to the test by a
 * pipe. When the pipe closes, the watchdog ends the processes and removes the directory. It finds
 * processes by their working directory, because PostgreSQL detaches from its parent and its process
 * group.
 *
 * Invariants:
 * - I1 No process in the directory outlives the test, even if the test is killed.
 */
import { once } from "node:events";
import { spawn } from "node:child_process";
import {
  chmodSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const POLL_MS = 20;
const QUIT_MS = 5_000;

export interface Fixture {
  /**
   * The temporary directory. It is accessible to other users, because some programs refuse to run
   * as root.
   */
  readonly directory: string;
  close(): Promise<void>;
}

/** Creates the directory and starts its watchdog. */
export function openFixture(): Fixture {
  const directory = mkdtempSync(join(realpathSync(tmpdir()), "quorate-programs-"));
  chmodSync(directory, 0o755);
  const watchdog = spawn(
    process.execPath,
    [fileURLToPath(new URL("watchdog.js", import.meta.url)), directory],
    { cwd: "/", detached: true, stdio: ["pipe", "ignore", "inherit"] },
  );
  const gone = once(watchdog, "exit");
  return {
    directory,
    close: async () => {
      watchdog.stdin.end();
      const [code] = (await gone) as [number | null];
      if (code !== 0) throw new Error(`the cleanup of ${directory} failed with exit code ${code}`);
    },
  };
}

/** Ends every process in the directory, then removes the directory. */
export async function clear(directory: string): Promise<void> {
  await quit(directory);
  // Repeat for processes that had not yet detached from their parent.
  await quit(directory);
  await kill(directory);
  rmSync(directory, { recursive: true, force: true });
}

/** Sends SIGKILL to every process that runs in the directory. */
export async function kill(directory: string): Promise<void> {
  for (;;) {
    const inside = runningIn(directory);
    if (inside.length === 0) return;
    for (const pid of inside) signal(pid, "SIGKILL");
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

/**
 * Sends SIGQUIT to the top-level processes, then waits for all processes to exit. The signal makes
 * PostgreSQL free its shared memory. Child processes are not signalled, because initdb's temporary
 * server frees its shared memory only on a normal exit.
 */
async function quit(directory: string): Promise<void> {
  const all = runningIn(directory);
  for (const pid of all.filter((each) => !all.includes(parentOf(each)))) signal(pid, "SIGQUIT");
  const end = performance.now() + QUIT_MS;
  while (runningIn(directory).length > 0 && performance.now() < end)
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch {
    // The process has already exited.
  }
}

function runningIn(directory: string): readonly number[] {
  return readdirSync("/proc").flatMap((name) => {
    if (!/^\d+$/.test(name)) return [];
    try {
      const where = readlinkSync(join("/proc", name, "cwd"));
      return where === directory || where.startsWith(`${directory}/`) ? [Number(name)] : [];
    } catch {
      return [];
    }
  });
}

/** Returns the parent's pid, or 0 if the process has exited. */
function parentOf(pid: number): number {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8");
    // The program name can contain any character. It is followed by the state and the parent's pid.
    return Number(fields.slice(fields.lastIndexOf(")")).split(" ")[2]);
  } catch {
    return 0;
  }
}
