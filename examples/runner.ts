/**
 * Runs an example while killing its processes, and checks its invariant.
 *
 * The example's processes are killed with SIGKILL and restarted, as are the servers of
 * `--backend cluster`. The outside world, such as customers or a card processor, is simulated in
 * this process. It is never killed, and the invariant is checked against its records.
 */
import type { ChildProcess } from "node:child_process";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { freePorts } from "../test/support/free-ports.ts";
import { postgresMissing, startPostgres } from "../test/backends/postgres/postgres-process.ts";
import { PostgresProxy } from "../test/backends/postgres/proxy.ts";
import { parseCommandLine, exitWithError, parsePositiveInteger } from "../tools/command-line.ts";

/** The definition of an example. It is the default export of `examples/NAME/index.ts`. */
export interface Example {
  /** The invariant, in one sentence. */
  readonly invariant: string;
  /**
   * The number of processes that run `examples/NAME/process.ts`. Each gets its number and port in
   * the environment variables PROCESS and PORT.
   */
  readonly processes: number;
  /** Starts simulating the outside world. */
  begin(context: Context): Promise<Outside>;
}

export interface Context {
  /** The port of each process. A restarted process keeps its port. */
  readonly ports: readonly number[];
}

/** The simulated users and external services of one run. */
export interface Outside {
  /** Environment variables for the processes. */
  readonly environment: Readonly<Record<string, string>>;
  /** Generates load until `stop` aborts, then finishes the operations in progress. */
  load(stop: AbortSignal): Promise<void>;
  /** Returns the number of completed operations. */
  operations(): number;
  /**
   * Returns one line for each violation of the invariant. The runner calls this during the run, and
   * at the end with `isOver` set.
   */
  violations(isOver: boolean): readonly string[];
  end(): Promise<void>;
}

/** The timeout for the first operation, including the startup of all processes. */
const START_MS = 60_000;
/** The share of commits during which `--backend postgres` cuts the connection. */
const CUT_SHARE = 0.01;
const SHOW_EVERY_MS = 5_000;

/** The names of the examples, which are the subfolders with an `index.js`. */
const EXAMPLES = readdirSync(import.meta.dirname)
  .filter((name) => existsSync(join(import.meta.dirname, name, "index.js")))
  .toSorted();

const USAGE = `npm run example -- NAME [options]

Runs an example while its processes are killed, and checks its invariant. Examples: ${EXAMPLES.join(", ")}

  --backend URL       where the state is stored. "cluster" starts three servers, which are killed as well.
                      "postgres" starts PostgreSQL, crashes it, and cuts connections during commits.
                      With postgres://… the run uses a temporary schema.
                      Default: a temporary directory
  --seconds N         duration of the load, default 30
  --kill-every-ms N   time between two kills, default 2000
  --finish-seconds N  time allowed to finish after the last kill, default 10
  --unsafe            turns off the example's protection and stops at the first violation
  --json FILE         writes the result, which is also the last line of the output

Exit code: 0 if the invariant held, 1 if not, 2 if the example could not run`;

interface Settings {
  readonly name: string;
  readonly backend: string | undefined;
  readonly seconds: number;
  readonly killEveryMs: number;
  readonly finishSeconds: number;
  readonly unsafe: boolean;
  readonly json: string | undefined;
}

function parseSettings(): Settings {
  const options = {
    backend: { type: "string" },
    seconds: { type: "string", default: "30" },
    "kill-every-ms": { type: "string", default: "2000" },
    "finish-seconds": { type: "string", default: "10" },
    unsafe: { type: "boolean", default: false },
    json: { type: "string" },
  } as const;
  const { positionals, values } = parseCommandLine(USAGE, options, true);
  const [name, ...more] = positionals;
  if (name === undefined) exitWithError(USAGE);
  const known = `The examples are: ${EXAMPLES.join(", ")}`;
  if (!EXAMPLES.includes(name)) exitWithError(`There is no example ${name}. ${known}`);
  if (more.length > 0)
    exitWithError(`Run one example at a time. Unexpected arguments: ${more.join(", ")}`);
  const { backend, unsafe, json } = values;
  if (json !== undefined && !existsSync(dirname(resolve(json))))
    exitWithError(`--json ${json}: there is no such directory`);
  if (backend?.startsWith("memory:") === true)
    exitWithError(
      "--backend memory: cannot be used, because the processes would not share their state",
    );
  const seconds = parsePositiveInteger("seconds", values.seconds);
  const killEveryMs = parsePositiveInteger("kill-every-ms", values["kill-every-ms"]);
  const finishSeconds = parsePositiveInteger("finish-seconds", values["finish-seconds"]);
  return { name, backend, seconds, killEveryMs, finishSeconds, unsafe, json };
}

async function main(): Promise<number> {
  const given = parseSettings();
  const { default: example } = (await import(`./${given.name}/index.js`)) as { default: Example };
  const directory = mkdtempSync(join(tmpdir(), `quorate-${given.name}-`));
  process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
  const ports = await freePorts(example.processes);
  const outside = await example.begin({ ports });
  const programs = await start(given, ports, outside, directory);
  console.log(`${given.name}: ${example.invariant}${given.unsafe ? " (without protection)" : ""}`);
  const started = Date.now();
  const { kills, found } = await runWithKills(given, outside, programs);
  const seconds = (Date.now() - started) / 1_000;
  for (const each of programs) await each.end();
  await outside.end();
  for (const each of found.slice(0, 10)) console.log(`VIOLATION ${each}`);
  const operations = outside.operations();
  const result = JSON.stringify({
    invariant: example.invariant,
    violations: found.length,
    operations,
    throughput: Math.round(operations / seconds),
    faults: kills,
  });
  console.log(result);
  if (given.json !== undefined) writeFileSync(given.json, `${result}\n`);
  return found.length > 0 ? 1 : 0;
}

/** Starts the servers, if there are any, and the processes of the example. */
async function start(
  { name, backend, unsafe }: Settings,
  ports: readonly number[],
  outside: Outside,
  directory: string,
): Promise<readonly Resource[]> {
  const { url, servers } = await startBackend(backend, directory);
  const processes = ports.map((port, at) => {
    const own = { QUORATE_URL: url, PORT: String(port), PROCESS: String(at + 1) };
    const environment = { ...own, ...(unsafe ? { UNSAFE: "1" } : {}), ...outside.environment };
    return new Program([join(import.meta.dirname, name, "process.js")], environment);
  });
  return [...processes, ...servers];
}

/** Kills programs while the load runs, then waits for the load to finish. */
async function runWithKills(
  { seconds, killEveryMs, finishSeconds, unsafe }: Settings,
  outside: Outside,
  programs: readonly Resource[],
): Promise<{ readonly kills: number; readonly found: readonly string[] }> {
  const stop = new AbortController();
  const load = outside.load(stop.signal);
  for (let ms = 0; outside.operations() === 0; ms += 50) {
    if (ms > START_MS) return { kills: 0, found: [`no operation within ${START_MS / 1_000} s`] };
    await sleep(50);
  }
  const started = Date.now();
  const countViolations = (): number => outside.violations(false).length;
  let [kills, shown, killedMs, before] = [0, 0, 0, 0];
  for (
    let ms = 0;
    ms < seconds * 1_000 && !(unsafe && countViolations() > 0);
    ms = Date.now() - started
  ) {
    await sleep(100);
    // Kill only if there has been progress since the last kill, so that a slow machine can recover.
    if (ms - killedMs >= killEveryMs && outside.operations() > before) {
      [killedMs, before] = [ms, outside.operations()];
      // Every fourth kill picks the last program in the list. Servers come last, so even a short
      // run kills a server.
      const victims = programs.filter((each) => each.restart !== undefined);
      await victims
        .at(kills % 4 === 1 ? -1 : Math.floor(Math.random() * victims.length))
        ?.restart?.();
      kills++;
    }
    if (ms < (shown + 1) * SHOW_EVERY_MS) continue;
    shown++;
    const after = `${Math.round(ms / 1_000)} s`;
    const faults = `${kills} kills, ${countViolations()} violations`;
    console.log(`${after}: ${outside.operations()} operations, ${faults}`);
  }
  stop.abort();
  // A run with `--unsafe` only needs to show one violation, so do not wait for the load to finish.
  if (unsafe) return { kills, found: outside.violations(false) };
  const finished = await Promise.race([load.then(() => true), sleep(finishSeconds * 1_000, false)]);
  const late = finished ? [] : [`not finished ${finishSeconds} s after the last kill`];
  return { kills, found: [...outside.violations(finished), ...late] };
}

/** A process or resource that must be cleaned up at the end of the run. */
interface Resource {
  /** Kills and restarts the process. */
  readonly restart?: () => Promise<void>;
  end(): Promise<void>;
}

interface Backend {
  readonly url: string;
  readonly servers: readonly Resource[];
}

async function startBackend(backend: string | undefined, directory: string): Promise<Backend> {
  if (backend === undefined) return { url: `file:${join(directory, "data")}`, servers: [] };
  if (backend === "postgres") return await startTemporaryPostgres();
  if (/^postgres(ql)?:/.test(backend)) return useTemporarySchema(backend);
  if (backend !== "cluster") return { url: backend, servers: [] };
  const servers = await startCluster(3, directory);
  // Wait for the servers to listen. Otherwise the example's processes would fail to connect.
  for (const { address } of servers) while (!(await isListening(address))) await sleep(50);
  return { url: `quorate://${servers.map(({ address }) => address).join()}`, servers };
}

async function startTemporaryPostgres(): Promise<Backend> {
  if (postgresMissing !== false) exitWithError(`${postgresMissing}: apt-get install postgresql`);
  const server = await startPostgres();
  const proxy = await PostgresProxy.start(server.url);
  proxy.cutCommits(CUT_SHARE);
  let crashes = 0;
  const restart = (): Promise<void> => server.restart(() => crashes++);
  const end = async (): Promise<void> => {
    console.log(`PostgreSQL: ${crashes} crashes, ${proxy.cuts} connections cut during a commit`);
    proxy.close();
    await server.stop();
  };
  return { url: proxy.url, servers: [{ restart, end }] };
}

/**
 * Uses a temporary schema. Data from an earlier run would cause false violations, and other data in
 * the database must stay untouched.
 */
function useTemporarySchema(connectionString: string): Backend {
  const schema = `quorate_example_${Date.now()}_${process.pid}`;
  const url = new URL(connectionString);
  url.searchParams.set("quorate_schema", schema);
  const end = async (): Promise<void> => {
    const pool = new pg.Pool({ connectionString });
    await pool.query(`drop schema if exists ${schema} cascade`);
    await pool.end();
  };
  return { url: url.href, servers: [{ end }] };
}

/** A child process that can be killed and restarted. */
class Program {
  /** The listen address if the program is a server, otherwise empty. */
  readonly address: string;
  #child: ChildProcess;
  readonly #start: () => ChildProcess;

  constructor(
    command: readonly string[],
    environment: Readonly<Record<string, string>> = {},
    address = "",
  ) {
    this.address = address;
    const env = { ...process.env, ...environment };
    this.#start = () => {
      // Kills make the servers log errors, so show a server's log only if it exits unexpectedly.
      const errors = address === "" ? "inherit" : "pipe";
      const child = spawn(process.execPath, command, { env, stdio: ["ignore", "ignore", errors] });
      let log = "";
      child.stderr?.on("data", (part: Buffer) => (log = `${log}${part.toString()}`.slice(-2_000)));
      child.once("exit", (code, signal) => {
        if (signal === "SIGKILL") return;
        exitWithError(`${log}${command[0]} exited unexpectedly (${signal ?? `exit code ${code}`})`);
      });
      return child;
    };
    this.#child = this.#start();
    process.once("exit", () => this.#child.kill("SIGKILL"));
  }

  async restart(): Promise<void> {
    await this.end();
    this.#child = this.#start();
  }

  async end(): Promise<void> {
    const { exitCode, signalCode } = this.#child;
    if (exitCode !== null || signalCode !== null) return;
    const gone = once(this.#child, "exit");
    this.#child.kill("SIGKILL");
    await gone;
  }
}

function isListening(address: string): Promise<boolean> {
  return fetch(`http://${address}/version`).then(
    () => true,
    () => false,
  );
}

/** Starts a local cluster of `size` servers. */
async function startCluster(size: number, directory: string): Promise<readonly Program[]> {
  const cli = join(import.meta.dirname, "../package/cli/main.js");
  const members = Array.from({ length: size }, (_, at) => `m${at + 1}`);
  const ports = await freePorts(2 * size);
  const peers = members.map((name, at) => `${name}=http://127.0.0.1:${ports[size + at]}`).join();
  return members.map((name, at) => {
    const address = `127.0.0.1:${ports[at]}`;
    const peer = `127.0.0.1:${ports[size + at]}`;
    const place = ["--name", name, "--data-dir", join(directory, name), "--listen", address];
    const cluster = ["--peer-listen", peer, "--initial-cluster", peers];
    return new Program([cli, "serve", ...place, ...cluster], {}, address);
  });
}

// Exit on a signal, so that the exit handlers remove the processes and the directory.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
// Exit explicitly, because pending requests could keep the process alive.
process.exit(await main());
