/**
 * Runs an example while killing its processes, and checks its invariant.
 *
 * The example's processes are killed with SIGKILL and restarted, as are the servers of
 * `--backend cluster`. Long runs also pause processes and take the backend away. On a mesh, the
 * processes also lose packets, and partitions separate them.
 *
 * The outside world, such as customers or a card processor, is simulated in this process. It is
 * never killed, and the invariant is checked against its records.
 */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../test/support/free-ports.ts";
import { parseCommandLine, exitWithError, parsePositiveInteger } from "../tools/command-line.ts";
import { startBackend, type Backend } from "./backend.ts";
import { AWAY_MS, Faults } from "./faults.ts";
import { LOSS, Network } from "./network.ts";
import { Program } from "./program.ts";
import { PATIENCE_FACTOR_MAX, waitWhileProgressing } from "./progress.ts";
import { serve } from "./serve.ts";

/** The definition of an example. It is the default export of `examples/NAME/index.ts`. */
export interface Example {
  /** The invariant, in one sentence. */
  readonly invariant: string;
  /**
   * The number of processes that run `examples/NAME/process.ts`. Each gets its number and port in
   * the environment variables PROCESS and PORT, and all ports in PORTS. DATA_DIR names a folder that
   * outlasts its restarts. It prints a line when it has started up.
   */
  readonly processes: number;
  /**
   * Set if the processes form a mesh, which each joins with `joinMesh` of `member.ts`. With
   * `"alone"`, the run has no backend.
   */
  readonly mesh?: "alone" | "with-backend";
  /** What `--input` names: a file of recorded events, or a folder. */
  readonly input?: "events" | "folder";
  /** True if the work needs most processes, so that a fault must wait until all have started. */
  readonly waitsForRestarts?: true;
  /** True if the example takes `--serve` and `--trace`. */
  readonly hasEditor?: true;
  /** Starts simulating the outside world. */
  begin(context: Context): Promise<Outside>;
}

export interface Context {
  /** The port of each process. A restarted process keeps its port. */
  readonly ports: readonly number[];
  /** The DATA_DIR of each process. */
  readonly folders: readonly string[];
  /** The duration of the load. */
  readonly seconds: number;
  /** The options `--input` and `--delay-ms`, if the example has `input`. */
  readonly input: string | undefined;
  readonly delayMs: number | undefined;
  /** The option `--trace`. The run then lasts until `load` resolves. */
  readonly trace: string | undefined;
  /** Ends the faults. Then kills all processes and starts them again, so that only stored data remains. */
  readonly restartAll: () => Promise<void>;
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
  /**
   * Returns one line for each piece of work that is left after the last fault. An example needs this
   * if `operations` does not show how that work proceeds. Work that may still end is no violation.
   */
  unfinished?(): readonly string[];
  /** Called between the kill of a process and its restart, with its index in `ports`. */
  whileDown?(at: number): void;
  /** Returns further fields for the result. */
  counts?(): Readonly<Record<string, number>>;
  end(): Promise<void>;
}

/** The time allowed without progress before the first operation. */
const START_MS = 60_000;
/** A run of this length also has pauses and outages. */
const LONG_RUN_S = 60;
const SHOW_EVERY_MS = 5_000;
const NO_BACKEND: Backend = { url: "", servers: [] };

/** The names of the examples, which are the subfolders with an `index.js`. */
const EXAMPLES = readdirSync(import.meta.dirname)
  .filter((name) => existsSync(join(import.meta.dirname, name, "index.js")))
  .toSorted();

const USAGE = `npm run example -- NAME [options]

Runs an example while its processes are killed, and checks its invariant. Examples: ${EXAMPLES.join(", ")}
An example on a mesh also loses ${LOSS * 100} % of its packets, and has one-way and two-way partitions of ${AWAY_MS / 1_000} s.

  --backend URL       where the state is stored. "cluster" starts three servers, which are killed as well.
                      "postgres" starts PostgreSQL, crashes it, and cuts connections during commits.
                      "redis" does the same with Redis, which flushes each write.
                      With postgres://… or redis://… the run uses a temporary store, and removes it.
                      Default: a temporary directory
  --seconds N         duration of the load, default 30. From ${LONG_RUN_S} s on, processes are also paused,
                      and a backend that the runner started is taken away, each time for ${AWAY_MS / 1_000} s
  --kill-every-ms N   time between two faults, default 2000. With --trace, the default is no faults
  --finish-seconds N  time allowed without progress after the last fault, default 10, or 600 with --input.
                      A run that makes progress gets up to ${PATIENCE_FACTOR_MAX} times as long
  --unsafe            turns off the example's protection and stops at the first violation
  --json FILE         writes the result, which is also the last line of the output
  --input FILE        clicks only: replays the events of a CSV file, see examples/clicks/README.md
  --input DIR         chunks and wordcount only: stores or counts your files, and never changes them
  --delay-ms N        clicks only: how long windows wait for events that are out of order
  --serve             document only: stays up and serves an editor, without load or faults
  --trace FILE        document only: replays recorded typing to its end, see examples/document/README.md

Exit code: 0 if the invariant held, 1 if it was violated, 2 if the example could not run,
3 if it found no violation but is unfinished: work was lost or stuck, or the machine is too busy`;

interface Settings {
  readonly name: string;
  readonly backend: string | undefined;
  readonly seconds: number;
  readonly killEveryMs: number;
  readonly finishSeconds: number;
  readonly unsafe: boolean;
  readonly json: string | undefined;
  readonly input: string | undefined;
  readonly delayMs: number | undefined;
  readonly serves: boolean;
  readonly trace: string | undefined;
}

function parseSettings(): Settings {
  const options = {
    backend: { type: "string" },
    seconds: { type: "string", default: "30" },
    "kill-every-ms": { type: "string" },
    "finish-seconds": { type: "string" },
    unsafe: { type: "boolean", default: false },
    json: { type: "string" },
    input: { type: "string" },
    "delay-ms": { type: "string" },
    serve: { type: "boolean", default: false },
    trace: { type: "string" },
  } as const;
  const { positionals, values } = parseCommandLine(USAGE, options, true);
  const [name, ...more] = positionals;
  if (name === undefined) exitWithError(USAGE);
  const known = `The examples are: ${EXAMPLES.join(", ")}`;
  if (!EXAMPLES.includes(name)) exitWithError(`There is no example ${name}. ${known}`);
  if (more.length > 0)
    exitWithError(`Run one example at a time. Unexpected arguments: ${more.join(", ")}`);
  const { backend, unsafe, json, input, "delay-ms": delay, serve: serves, trace } = values;
  if (trace !== undefined && (serves || unsafe))
    exitWithError("--trace cannot be combined with --serve or --unsafe");
  if (input !== undefined && !existsSync(input))
    exitWithError(`--input ${input}: there is no such file or directory`);
  if (delay !== undefined && !/^\d{1,9}$/.test(delay))
    exitWithError(`--delay-ms must be 0 or a positive integer, not ${delay}`);
  const delayMs = delay === undefined ? undefined : Number(delay);
  if (json !== undefined && !existsSync(dirname(resolve(json))))
    exitWithError(`--json ${json}: there is no such directory`);
  if (backend?.startsWith("memory:") === true)
    exitWithError(
      "--backend memory: cannot be used, because the processes would not share their state",
    );
  const seconds = parsePositiveInteger("seconds", values.seconds);
  const every = values["kill-every-ms"] ?? (trace === undefined ? "2000" : undefined);
  const killEveryMs = every === undefined ? Infinity : parsePositiveInteger("kill-every-ms", every);
  const finish = values["finish-seconds"] ?? (input === undefined ? "10" : "600");
  const finishSeconds = parsePositiveInteger("finish-seconds", finish);
  const times = { seconds, killEveryMs, finishSeconds };
  return { name, backend, ...times, unsafe, json, input, delayMs, serves, trace };
}

async function main(): Promise<number> {
  const given = parseSettings();
  const { default: example } = (await import(`./${given.name}/index.js`)) as { default: Example };
  const { input, delayMs, trace } = given;
  if (input !== undefined && example.input === undefined)
    exitWithError(`The example ${given.name} does not take --input`);
  if (delayMs !== undefined && example.input !== "events")
    exitWithError(`The example ${given.name} does not take --delay-ms`);
  if ((given.serves || trace !== undefined) && example.hasEditor !== true)
    exitWithError(`The example ${given.name} takes neither --serve nor --trace`);
  if (given.backend !== undefined && example.mesh === "alone")
    exitWithError(`The example ${given.name} has no backend`);
  const directory = mkdtempSync(join(tmpdir(), `quorate-${given.name}-`));
  process.once("exit", () => rmSync(directory, { recursive: true, force: true }));
  const ports = await freePorts(example.processes);
  const restartAll = (): Promise<void> => faults.restartAll();
  const folders = ports.map((_, at) => join(directory, `p${at + 1}`));
  const context = { ports, folders, seconds: given.seconds, input, delayMs, trace, restartAll };
  const outside = await example.begin(context);
  const backend =
    example.mesh === "alone" ? NO_BACKEND : await startBackend(given.backend, directory);
  const meshPorts = await freePorts(example.mesh === undefined ? 0 : example.processes);
  const addresses = meshPorts.map((port) => `127.0.0.1:${port}`);
  const processes = ports.map((port, at) => {
    const environment = {
      QUORATE_URL: backend.url,
      PORT: String(port),
      PORTS: ports.join(),
      PROCESS: String(at + 1),
      DATA_DIR: folders[at] ?? "",
      ...(example.mesh && { SEEDS: addresses.join() }),
      ...(given.unsafe && { UNSAFE: "1" }),
      ...outside.environment,
    };
    const whileDown = (): void => outside.whileDown?.(at);
    const program = join(import.meta.dirname, given.name, "process.js");
    return new Program([program], { environment, whileDown });
  });
  if (given.serves) await serve(processes, ports);
  const network = example.mesh && new Network(processes, addresses);
  const pace = { isLong: given.seconds >= LONG_RUN_S, waitsForRestarts: example.waitsForRestarts };
  const faults: Faults = new Faults(processes, backend, network, pace);
  console.log(`${given.name}: ${example.invariant}${given.unsafe ? " (without protection)" : ""}`);
  const started = Date.now();
  const { violations, unfinished } = await runWithFaults(given, outside, faults);
  const seconds = (Date.now() - started) / 1_000;
  for (const each of processes) await each.end();
  await backend.end?.();
  await outside.end();
  for (const each of violations.slice(0, 10)) console.log(`VIOLATION ${each}`);
  for (const each of unfinished.slice(0, 10)) console.log(`UNFINISHED ${each}`);
  const operations = outside.operations();
  const result = JSON.stringify({
    invariant: example.invariant,
    violations: violations.length,
    unfinished: unfinished.length > 0,
    operations,
    throughput: Math.round(operations / seconds),
    faults: faults.counts,
    ...outside.counts?.(),
  });
  console.log(result);
  if (given.json !== undefined) writeFileSync(given.json, `${result}\n`);
  if (violations.length > 0) return 1;
  return unfinished.length > 0 ? 3 : 0;
}

interface Outcome {
  readonly violations: readonly string[];
  /** Why the runner gave up, and the work that was left. */
  readonly unfinished: readonly string[];
}

/** Injects faults while the load runs, and waits for the load to finish. */
async function runWithFaults(
  { seconds, killEveryMs, finishSeconds, unsafe, trace }: Settings,
  outside: Outside,
  faults: Faults,
): Promise<Outcome> {
  const stop = new AbortController();
  let isLoadOver = false;
  void outside.load(stop.signal).finally(() => (isLoadOver = true));
  let progress = { operations: 0, ms: 0 };
  const isOver = (ms: number): boolean => {
    if (trace === undefined) return ms >= seconds * 1_000;
    const operations = outside.operations();
    if (operations > progress.operations) progress = { operations, ms };
    // A replay that is stuck is reported as unfinished.
    return isLoadOver || ms - progress.ms > START_MS;
  };
  const left = (): readonly string[] => outside.unfinished?.() ?? [];
  const waitFor = (isDone: () => boolean, patienceMs: number): Promise<string | undefined> =>
    waitWhileProgressing(
      () => ({
        isDone: isDone(),
        isStarting: faults.isStarting,
        operations: outside.operations(),
        unfinished: left(),
      }),
      patienceMs,
    );
  const giveUp = (why: string): Outcome => ({
    violations: outside.violations(false),
    unfinished: [why, ...left()],
  });
  const noStart = await waitFor(() => outside.operations() > 0, START_MS);
  if (noStart !== undefined) return giveUp(`${noStart} before the first operation`);
  const started = Date.now();
  const countViolations = (): number => outside.violations(false).length;
  let [shown, faultMs, before] = [0, 0, 0];
  for (let ms = 0; !isOver(ms) && !(unsafe && countViolations() > 0); ms = Date.now() - started) {
    await sleep(100);
    // Wait for progress after each fault, so that a slow machine can recover.
    if (ms - faultMs >= killEveryMs && outside.operations() > before && (await faults.inject()))
      [faultMs, before] = [ms, outside.operations()];
    if (ms < (shown + 1) * SHOW_EVERY_MS) continue;
    shown++;
    const after = `${Math.round(ms / 1_000)} s`;
    const counts = {
      operations: outside.operations(),
      ...faults.counts,
      violations: countViolations(),
    };
    const parts = Object.entries(counts).map(([what, count]) => `${count} ${what}`);
    console.log(`${after}: ${parts.join(", ")}`);
  }
  stop.abort();
  // A run with `--unsafe` needs to show only one violation. If it has none, its load must finish too.
  if (unsafe && countViolations() > 0)
    return { violations: outside.violations(false), unfinished: [] };
  await faults.end();
  const noEnd = await waitFor(() => isLoadOver, finishSeconds * 1_000);
  if (noEnd !== undefined) return giveUp(`${noEnd} after the last fault`);
  return { violations: outside.violations(true), unfinished: left() };
}

// Exit on a signal, so that the exit handlers remove the processes and the directory.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(130));
// Exit explicitly, because pending requests could keep the process alive.
process.exit(await main());
