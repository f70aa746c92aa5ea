/**
 * A Patroni member and its PostgreSQL server. Runs Debian's unmodified programs as the user
 * `postgres`.
 */
import { execFile, spawn, spawnSync } from "node:child_process";
import {
  chownSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  closeSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { freePorts } from "../../support/free-ports.ts";
import { kill } from "./fixture.ts";

const run = promisify(execFile);
const POSTGRESQL = "/usr/lib/postgresql";

/** Must match the `scope` in docs/guide/etcd-programs.md. */
export const SCOPE = "demo";
/** The minimum TTL that Patroni accepts. */
const TTL_S = 20;
const CLIENT_MS = 30_000;

function bin(): string | undefined {
  const versions = existsSync(POSTGRESQL) ? readdirSync(POSTGRESQL) : [];
  return versions
    .sort((a, b) => Number(b) - Number(a))
    .map((version) => join(POSTGRESQL, version, "bin"))
    .find((each) => existsSync(join(each, "postgres")));
}

function idOf(flag: "-u" | "-g"): number | undefined {
  const result = spawnSync("id", [flag, "postgres"], { encoding: "utf8" });
  return result.status === 0 ? Number(result.stdout) : undefined;
}

/** The reason why Patroni cannot run on this machine, or false if it can. */
export const patroniMissing: string | false = missing();

function missing(): string | false {
  if (spawnSync("patroni", ["--version"]).status !== 0) return "patroni is not installed";
  if (bin() === undefined) return "PostgreSQL is not installed";
  if (process.getuid?.() !== 0) return "only root can run PostgreSQL as another user";
  return idOf("-u") === undefined ? "there is no user postgres" : false;
}

/** One row of `patronictl list`. */
export interface MemberRow {
  readonly Member: string;
  readonly Role: string;
  readonly State: string;
  readonly TL: number;
  readonly "Lag in MB"?: number;
}

export class PatroniMember {
  readonly name: string;
  readonly port: number;
  readonly #directory: string;
  readonly #file: string;

  private constructor(name: string, directory: string, port: number) {
    this.name = name;
    this.port = port;
    this.#directory = directory;
    this.#file = join(directory, "patroni.yml");
  }

  /**
   * Creates the member's directory under `parent` and writes its configuration. Does not start the
   * member.
   */
  static async make(name: string, parent: string, store: string): Promise<PatroniMember> {
    const directory = join(parent, name);
    mkdirSync(directory, { mode: 0o700 });
    chownSync(directory, idOf("-u") ?? 0, idOf("-g") ?? 0);
    const [port = 0, api = 0] = await freePorts(2);
    const member = new PatroniMember(name, directory, port);
    const own = Object.entries(configuration(directory, port, api));
    // JSON is valid YAML.
    const lines = own.map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`);
    writeFileSync(member.#file, configFromGuide(name, store) + lines.join(""));
    chownSync(member.#file, idOf("-u") ?? 0, idOf("-g") ?? 0);
    return member;
  }

  /** Returns the combined log of Patroni and PostgreSQL. */
  log(): string {
    return readFileSync(join(this.#directory, "log"), "utf8");
  }

  start(): void {
    const log = openSync(join(this.#directory, "log"), "a");
    spawn("patroni", [this.#file], {
      cwd: this.#directory,
      env: { PATH: process.env["PATH"], HOME: this.#directory, LC_ALL: "C.UTF-8" },
      uid: idOf("-u"),
      gid: idOf("-g"),
      stdio: ["ignore", log, log],
    });
    closeSync(log);
  }

  /** Sends SIGKILL to Patroni and all its PostgreSQL processes. */
  async kill(): Promise<void> {
    await kill(this.#directory);
  }

  /** Runs `sql` and returns one line per row. */
  async query(sql: string): Promise<string> {
    const target = ["-h", "127.0.0.1", "-p", String(this.port), "-U", "postgres"];
    const { stdout } = await run(
      join(bin() ?? "", "psql"),
      [...target, "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", sql],
      { timeout: CLIENT_MS },
    );
    return stdout.trim();
  }

  /** Runs `patronictl` with this member's configuration and returns its output. */
  async ctl(...args: readonly string[]): Promise<string> {
    const { stdout } = await run("patronictl", ["-c", this.#file, ...args], {
      cwd: this.#directory,
      env: { PATH: process.env["PATH"], HOME: this.#directory, LC_ALL: "C.UTF-8" },
      timeout: CLIENT_MS,
    });
    return stdout;
  }

  async list(): Promise<readonly MemberRow[]> {
    return JSON.parse(await this.ctl("list", SCOPE, "-f", "json")) as readonly MemberRow[];
  }
}

/** Returns the guide's YAML example with the member name and store address filled in. */
function configFromGuide(name: string, store: string): string {
  const page = readFileSync(
    new URL("../../../../docs/guide/etcd-programs.md", import.meta.url),
    "utf8",
  );
  const lines = /```yaml\n([\s\S]*?)```/.exec(page)?.[1] ?? "";
  return lines.replace("name: one", `name: ${name}`).replace("127.0.0.1:2379", store);
}

/** Returns the Patroni and PostgreSQL settings that do not depend on the store. */
function configuration(directory: string, port: number, api: number): object {
  const password = "secret";
  return {
    restapi: { listen: `127.0.0.1:${api}`, connect_address: `127.0.0.1:${api}` },
    bootstrap: {
      dcs: {
        ttl: TTL_S,
        loop_wait: 1,
        // The maximum that Patroni allows with this TTL. A leader that cannot reach the store for
        // this long steps down.
        retry_timeout: 9,
        synchronous_mode: true,
        postgresql: { use_pg_rewind: true },
      },
      initdb: [{ encoding: "UTF8" }, "data-checksums"],
      pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
    },
    postgresql: {
      listen: `127.0.0.1:${port}`,
      connect_address: `127.0.0.1:${port}`,
      data_dir: join(directory, "data"),
      bin_dir: bin(),
      pgpass: join(directory, "pgpass"),
      authentication: {
        superuser: { username: "postgres", password },
        replication: { username: "replicator", password },
      },
      parameters: {
        unix_socket_directories: directory,
        shared_buffers: "16MB",
        // Otherwise a killed server leaves files outside its directory.
        dynamic_shared_memory_type: "mmap",
      },
    },
  };
}
