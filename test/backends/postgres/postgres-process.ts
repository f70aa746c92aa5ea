/** A PostgreSQL for one test file: on a free port, its data in a temporary directory, killed at the end. */
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  chownSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { freePort } from "../../support/free-ports.ts";
import { until } from "../../support/until.ts";

const run = promisify(execFile);
const INSTALLED = "/usr/lib/postgresql";

function newestBin(): string | undefined {
  const versions = existsSync(INSTALLED) ? readdirSync(INSTALLED) : [];
  return versions
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(INSTALLED, version, "bin"))
    .find((each) => existsSync(join(each, "postgres")));
}

const bin = newestBin();
/** Why PostgreSQL cannot be run here; false where it can. */
export const postgresMissing: string | false =
  bin === undefined ? "PostgreSQL is not installed" : false;

/** PostgreSQL refuses to run as root: there it runs as the user that its package has made. */
export function owner(): { readonly uid?: number; readonly gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const id = (flag: string): number =>
    Number(spawnSync("id", [flag, "postgres"], { encoding: "utf8" }).stdout);
  return { uid: id("-u"), gid: id("-g") };
}

export interface PostgresProcess {
  /** A connection string. */
  readonly url: string;
  readonly port: number;
  /** The data directory. */
  readonly data: string;
  /** Ends the server as a crash would, runs `meanwhile`, and starts it again. */
  restart(meanwhile?: () => unknown): Promise<void>;
  stop(): Promise<void>;
}

/** A data directory to copy: `initdb` takes a second, so it runs once for each machine, version and user. */
async function template(): Promise<string> {
  const name = `quorate-initdb-${basename(dirname(bin ?? ""))}-${process.getuid?.() ?? 0}`;
  const path = join(tmpdir(), name);
  if (existsSync(path)) return path;
  const made = ownedDirectory();
  const args = ["-D", made, "-U", "test", "-A", "trust", "-N", "-E", "UTF8", "--locale=C"];
  await run(join(bin ?? "", "initdb"), args, { ...owner(), cwd: tmpdir() });
  try {
    renameSync(made, path);
  } catch {
    // Another process was faster.
    rmSync(made, { recursive: true });
  }
  return path;
}

/** A temporary directory that belongs to `owner()`. */
export function ownedDirectory(): string {
  const { uid, gid = 0 } = owner();
  const directory = mkdtempSync(join(tmpdir(), "quorate-postgres-"));
  if (uid !== undefined) chownSync(directory, uid, gid);
  return directory;
}

/** Starts a server without users' passwords. It flushes only if asked to: a crash of its processes loses nothing without. */
export async function startPostgres({ durable = false } = {}): Promise<PostgresProcess> {
  const directory = ownedDirectory();
  const data = join(directory, "data");
  await run("cp", ["-a", await template(), data]);
  const port = await freePort();
  const settings = ["listen_addresses=127.0.0.1", `fsync=${durable}`, "max_connections=300"];
  const args = [
    "-D",
    data,
    "-k",
    directory,
    "-p",
    `${port}`,
    ...settings.map((each) => `--${each}`),
  ];
  const options = { ...owner(), cwd: directory, stdio: "ignore" } as const;
  const start = async (): Promise<() => Promise<void>> => {
    const server = spawn(join(bin ?? "", "postgres"), args, options);
    const exited = once(server, "exit");
    const kill = (): void => void server.kill("SIGQUIT");
    process.once("exit", kill);
    const file = join(data, "postmaster.pid");
    const ready = new RegExp(`^${server.pid}\\n.*\\nready`, "s");
    await until(
      () => existsSync(file) && ready.test(readFileSync(file, "utf8")),
      () => "PostgreSQL does not accept connections",
    );
    return async () => {
      kill();
      await exited;
      process.removeListener("exit", kill);
    };
  };
  let crash = await start();
  return {
    url: `postgres://test@127.0.0.1:${port}/postgres`,
    port,
    data,
    restart: async (meanwhile) => {
      await crash();
      await meanwhile?.();
      crash = await start();
    },
    stop: async () => {
      await crash();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
