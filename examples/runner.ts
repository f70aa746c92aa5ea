/**
 * Runs an example under kills and checks its invariant.
 *
 * The processes of the example are killed with SIGKILL and started again, and so are the servers of `--backend cluster`. The
 * outside world (customers, a card processor) lives in this process, is never killed, and keeps the records that are checked.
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
import { commandLine, refuse, wholeNumber } from "../tools/script.ts";

/** What an example says of itself: the default export of `examples/NAME/index.ts`. */
export interface Example {
  /** What must hold, in one sentence. */
  readonly invariant: string;
  /** How many processes run `examples/NAME/process.ts`. Each finds its number in PROCESS and a port of its own in PORT. */
  readonly processes: number;
  /** Starts the outside world. */
  begin(context: Context): Promise<Outside>;
}

export interface Context {
  /** The ports of the processes, in their order. A process that was killed comes back at the same port. */
  readonly ports: readonly number[];
}

/** The outside world of one run. */
export interface Outside {
  /** Environment variables for the processes. */
  readonly environment: Readonly<Record<string, string>>;
  /** Makes load until `stop` aborts, then finishes what it has begun. */
  load(stop: AbortSignal): Promise<void>;
  /** How many operations were finished. */
  operations(): number;
  /** What is wrong in the records of the outside world, one line each. Called during the run, and at the end with `isOver`. */
  violations(isOver: boolean): readonly string[];
  end(): Promise<void>;
}

/** How long the programs may take until their first operation, ms. */
const START_MS = 60_000;
/** Of the commits of `--backend postgres`. */
const CUT_SHARE = 0.01;
const SHOW_EVERY_MS = 5_000;

/** Each has a folder here. */
const EXAMPLES = readdirSync(import.meta.dirname)
  .filter((name) => existsSync(join(import.meta.dirname, name, "index.js")))
  .toSorted();

const USAGE = `npm run example -- NAME [options]

Runs an example while its processes are killed, and checks its invariant. Examples: ${EXAMPLES.join(", ")}

  --backend URL       where its state lives; "cluster" starts three servers, which are killed as well.
                      "postgres" starts a PostgreSQL, crashes it, and cuts connections during commits.
                      With postgres://… the run has a schema of its own, which is dropped at the end.
                      Default: a temporary directory
  --seconds N         how long customers and others make load, default 30
  --kill-every-ms N   time between two kills, default 2000
  --finish-seconds N  how long everything may take to finish after the last kill, default 10
  --unsafe            without the protection that the example shows: ends at the first violation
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

function settings(): Settings {
  const options = {
    backend: { type: "string" },
    seconds: { type: "string", default: "30" },
    "kill-every-ms": { type: "string", default: "2000" },
    "finish-seconds": { type: "string", default: "10" },
    unsafe: { type: "boolean", default: false },
    json: { type: "string" },
  } as const;
  const { positionals, values } = commandLine(USAGE, options, true);
  const [name, ...more] = positionals;
  if (name === undefined) refuse(USAGE);
  const known = `The examples are: ${EXAMPLES.join(", ")}`;
  if (!EXAMPLES.includes(name)) refuse(`There is no example ${name}. ${known}`);
  if (more.length > 0) refuse(`One example at a time, not also ${more.join(", ")}`);
  const { backend, unsafe, json } = values;
  if (json !== undefined && !existsSync(dirname(resolve(json))))
    refuse(`--json ${json}: there is no such directory`);
  if (backend?.startsWith("memory:") === true)
    refuse("--backend memory: gives each process a store of its own");
  const seconds = wholeNumber("seconds", values.seconds);
  const killEveryMs = wholeNumber("kill-every-ms", values["kill-every-ms"]);
  const finishSeconds = wholeNumber("finish-seconds", values["finish-seconds"]);
  return { name, backend, seconds, killEveryMs, finishSeconds, unsafe, json };
}

async function main(): Promise<number> {
  const given = settings();
  const { default: example } = (await import(`./${given.name}/index.js`)) as { default: Example };
  const directory = mkdtempSync(join(tmpdir(), `quorate-${given.name}-`));
  process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
  const ports = await freePorts(example.processes);
  const outside = await example.begin({ ports });
  const programs = await start(given, ports, outside, directory);
  console.log(`${given.name}: ${example.invariant}${given.unsafe ? " (without protection)" : ""}`);
  const started = Date.now();
  const { kills, found } = await disturb(given, outside, programs);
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
): Promise<readonly Part[]> {
  const { url, servers } = await startBackend(backend, directory);
  const processes = ports.map((port, at) => {
    const own = { QUORATE_URL: url, PORT: String(port), PROCESS: String(at + 1) };
    const environment = { ...own, ...(unsafe ? { UNSAFE: "1" } : {}), ...outside.environment };
    return new Program([join(import.meta.dirname, name, "process.js")], environment);
  });
  return [...processes, ...servers];
}

/** Kills programs while the outside world makes load, then waits until everything has finished. */
async function disturb(
  { seconds, killEveryMs, finishSeconds, unsafe }: Settings,
  outside: Outside,
  programs: readonly Part[],
): Promise<{ readonly kills: number; readonly found: readonly string[] }> {
  const stop = new AbortController();
  const load = outside.load(stop.signal);
  for (let ms = 0; outside.operations() === 0; ms += 50) {
    if (ms > START_MS) return { kills: 0, found: [`no operation within ${START_MS / 1_000} s`] };
    await sleep(50);
  }
  const started = Date.now();
  const wrong = (): number => outside.violations(false).length;
  let [kills, shown, killedMs, before] = [0, 0, 0, 0];
  for (let ms = 0; ms < seconds * 1_000 && !(unsafe && wrong() > 0); ms = Date.now() - started) {
    await sleep(100);
    // On a slow machine the next kill waits until the programs have recovered from the last one.
    if (ms - killedMs >= killEveryMs && outside.operations() > before) {
      [killedMs, before] = [ms, outside.operations()];
      // Servers come last. Every fourth kill hits the last program, so that short runs lose a server too.
      const victims = programs.filter((each) => each.restart !== undefined);
      await victims
        .at(kills % 4 === 1 ? -1 : Math.floor(Math.random() * victims.length))
        ?.restart?.();
      kills++;
    }
    if (ms < (shown + 1) * SHOW_EVERY_MS) continue;
    shown++;
    const after = `${Math.round(ms / 1_000)} s`;
    const faults = `${kills} kills, ${wrong()} violations`;
    console.log(`${after}: ${outside.operations()} operations, ${faults}`);
  }
  stop.abort();
  // The unsafe run has shown what it should with the first violation.
  if (unsafe) return { kills, found: outside.violations(false) };
  const finished = await Promise.race([load.then(() => true), sleep(finishSeconds * 1_000, false)]);
  const late = finished ? [] : [`not finished ${finishSeconds} s after the last kill`];
  return { kills, found: [...outside.violations(finished), ...late] };
}

/** What a run has started. */
interface Part {
  /** Kills it and starts it again. */
  readonly restart?: () => Promise<void>;
  end(): Promise<void>;
}

interface Backend {
  readonly url: string;
  readonly servers: readonly Part[];
}

async function startBackend(backend: string | undefined, directory: string): Promise<Backend> {
  if (backend === undefined) return { url: `file:${join(directory, "data")}`, servers: [] };
  if (backend === "postgres") return await ownPostgres();
  if (/^postgres(ql)?:/.test(backend)) return ownSchema(backend);
  if (backend !== "cluster") return { url: backend, servers: [] };
  const servers = await clusterOf(3, directory);
  // A process cannot connect while no server listens.
  for (const { address } of servers) while (!(await responds(address))) await sleep(50);
  return { url: `quorate://${servers.map(({ address }) => address).join()}`, servers };
}

async function ownPostgres(): Promise<Backend> {
  if (postgresMissing !== false) refuse(`${postgresMissing}: apt-get install postgresql`);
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

/** What an earlier run has left would count as violations, and what else is in the database is none of this run's business. */
function ownSchema(connectionString: string): Backend {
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

/** A program that is killed and started again. */
class Program {
  /** Of a server: where it listens. */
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
      // Servers log what kills do to them: that is shown only if one ends by itself.
      const errors = address === "" ? "inherit" : "pipe";
      const child = spawn(process.execPath, command, { env, stdio: ["ignore", "ignore", errors] });
      let log = "";
      child.stderr?.on("data", (part: Buffer) => (log = `${log}${part.toString()}`.slice(-2_000)));
      child.once("exit", (code, signal) => {
        if (signal === "SIGKILL") return;
        refuse(`${log}${command[0]} ended by itself (${signal ?? `exit code ${code}`})`);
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

function responds(address: string): Promise<boolean> {
  return fetch(`http://${address}/version`).then(
    () => true,
    () => false,
  );
}

/** Servers of one cluster on this machine. */
async function clusterOf(size: number, directory: string): Promise<readonly Program[]> {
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

// Interrupted, it leaves no process and no directory behind.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
// What the outside world has begun may still wait for an answer.
process.exit(await main());
