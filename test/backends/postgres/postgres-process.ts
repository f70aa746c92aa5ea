/** Runs a PostgreSQL server for tests, on a free port and with a temporary data directory. */
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { chownSync, existsSync, mkdtempSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { rm } from "node:fs/promises";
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
/** Returns the path of one of PostgreSQL's programs, such as `pg_dump`. */
export const programPath = (name: string): string => join(bin ?? "", name);
/** The reason to skip tests that need PostgreSQL, or false if it is installed. */
export const postgresMissing: string | false =
  bin === undefined ? "PostgreSQL is not installed" : false;

/**
 * Returns the ids of the `postgres` user if the tests run as root, because PostgreSQL refuses to
 * run as root.
 */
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
  /** Crashes the server, runs `meanwhile`, and starts the server again. */
  restart(meanwhile?: () => unknown): Promise<void>;
  stop(): Promise<void>;
}

/**
 * Returns a template data directory. `initdb` takes a second, so it runs only once per machine,
 * version and user.
 */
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
    // Another process created the template first.
    await rm(made, { recursive: true });
  }
  return path;
}

/** Creates a temporary directory that belongs to `owner()`. */
export function ownedDirectory(): string {
  const { uid, gid = 0 } = owner();
  const directory = mkdtempSync(join(tmpdir(), "quorate-postgres-"));
  if (uid !== undefined) chownSync(directory, uid, gid);
  return directory;
}

/**
 * Starts a server that requires no passwords. `fsync` is off unless `durable` is set. Data survives
 * a process crash either way.
 */
export async function startPostgres({
  durable = false,
  walLevel = "replica",
  maxConnections = 300,
  maxPreparedTransactions = 0,
  more = [] as readonly string[],
} = {}): Promise<PostgresProcess> {
  const directory = ownedDirectory();
  const data = join(directory, "data");
  await run("cp", ["-a", await template(), data]);
  const port = await freePort();
  const settings = [
    "listen_addresses=127.0.0.1",
    `fsync=${durable}`,
    `max_connections=${maxConnections}`,
    `max_prepared_transactions=${maxPreparedTransactions}`,
    `wal_level=${walLevel}`,
    ...more,
  ];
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
      // This can take seconds, which must not block the tests that run beside this one.
      await rm(directory, { recursive: true, force: true });
    },
  };
}
