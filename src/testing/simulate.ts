/**
 * `simulate()` runs a scenario many times, each time with different faults. If a run fails,
 * `simulate()` minimises the run. It then reports the timeline and a seed that reproduces the
 * failure.
 */
import { fail } from "../base/errors.ts";
import { formatValue, type OptionNames, requireKnownOptions } from "../contract/call-options.ts";
import { WRITE_BYTES_MAX } from "../contract/procedure.ts";
import { minimise } from "./simulator/minimise.ts";
import { loadCron } from "../mechanisms/assignment/schedule/times.ts";
import { loadExplain } from "../sdk/load-explain.ts";
import {
  FAULT_KINDS,
  parsePlan,
  SERVERS_MAX,
  type FaultKind,
  type Plan,
  type PlanSpace,
} from "./simulator/plan.ts";
import type { Recorder } from "./simulator/recorder.ts";
import type { Violation } from "./simulator/violation.ts";
import { Trace } from "./simulator/trace.ts";
import { createSimulationError, type SimulationError } from "./report.ts";
import { runPlan, type Outcome, type RunOptions, type Scenario } from "./run.ts";
import { outsideSimulation } from "./scheduler.ts";

/** Options for `simulate()`. */
export interface SimulateOptions {
  /**
   * The first seed. Default 1. A seed string from a failure report replays that single run. The
   * environment variable QUORATE_SEED overrides this option and also selects a single run.
   */
  readonly seed?: number | string | undefined;
  /** The number of consecutive seeds to run. Default 1. More runs find more bugs. */
  readonly runs?: number | undefined;
  /**
   * The backend to simulate. Only `server` is supported: Quorate servers with their own disks,
   * using the native protocol.
   */
  readonly backend?: "server" | undefined;
  /** The number of servers, from 1 to 7. By default each seed picks 1, 3 (most often) or 5. */
  readonly servers?: number | undefined;
  /**
   * The kinds of fault to inject. Each seed uses a random subset. Default: all kinds. If empty,
   * only the scenario injects faults.
   */
  readonly faults?: readonly FaultKind[] | undefined;
  /**
   * How long faults are injected, in ms. Default 60,000. Afterwards all faults heal and the
   * processes must finish.
   */
  readonly faultsMs?: number | undefined;
  /** Time allowed for all processes to finish after the faults end, in ms. Default 120,000. */
  readonly calmMs?: number | undefined;
  /**
   * The maximum value of `world.clients`. Each seed picks a number from 1 to this value. Default 4.
   */
  readonly clients?: number | undefined;
  /**
   * If set to `"lies"`, server disks acknowledge writes that are not durable. Use this to test that
   * your checks detect data loss. Default `"honest"`.
   */
  readonly disk?: "honest" | "lies" | undefined;
  /**
   * The size of the largest commit, in bytes, up to 4 MiB. Default: about 30,000, because small log
   * files make runs fast and recoveries frequent. A larger commit ends the run.
   */
  readonly commitBytesMax?: number | undefined;
  /** Creates a recorder for the client calls. Called once per run. */
  readonly history?: (() => Recorder) | undefined;
  /** The maximum number of extra runs spent on minimising a failure. Default 60. */
  readonly smallerRuns?: number | undefined;
  /**
   * The command for reproducing a failure, as printed in the report. Write SEED where the seed
   * belongs. By default the command is guessed from the test runner.
   */
  readonly replay?: string | undefined;
}

const OPTIONS: OptionNames<SimulateOptions> = {
  seed: true,
  runs: true,
  backend: true,
  servers: true,
  faults: true,
  faultsMs: true,
  calmMs: true,
  clients: true,
  disk: true,
  commitBytesMax: true,
  history: true,
  smallerRuns: true,
  replay: true,
};

/** Each run picks its number of servers at random from this list. */
const SERVERS: readonly number[] = [1, 3, 3, 3, 5];

/** Statistics of a simulation that found no violation. */
export interface Simulated {
  readonly runs: number;
  /** The number of client calls to the backend. */
  readonly operations: number;
  /** The number of faults that took effect. */
  readonly faults: number;
  /** The number of times that a leader was elected, not counting the first election of each run. */
  readonly leaderChanges: number;
  readonly events: number;
  readonly virtualMs: number;
  /** A hash of all runs. The same seeds give the same hash on every machine. */
  readonly trace: string;
}

/**
 * Runs `scenario` once per seed. Clients, servers, network and disks are simulated in this process
 * under virtual time. Inside the scenario, the usual globals provide virtual time and seeded
 * randomness.
 *
 * A pause inside synchronous code cannot be simulated. Real I/O (files, sockets, `import()`) takes
 * real time and is not reproducible.
 *
 * Throws `SimulationError` with a minimised report for the first seed that fails. Throws INVALID if
 * an option is invalid.
 */
export async function simulate(options: SimulateOptions, scenario: Scenario): Promise<Simulated> {
  requireKnownOptions("simulate", options, OPTIONS);
  const space = spaceOf(options);
  const run = runOptions(options, scenario);
  await loadCron();
  await loadExplain();
  const trace = new Trace();
  const sum = { runs: 0, operations: 0, faults: 0, leaderChanges: 0, events: 0, virtualMs: 0 };
  for (const plan of plansOf(options, space)) {
    const outcome = await outsideSimulation(() => runPlan(plan, run));
    if (outcome.violation !== undefined) {
      throw (await minimiseFailure(outcome, space, run, options)).error;
    }
    trace.text(outcome.trace);
    sum.runs++;
    sum.operations += outcome.operations;
    sum.faults += outcome.faults;
    sum.leaderChanges += outcome.leaderChanges;
    sum.events += outcome.events;
    sum.virtualMs += outcome.virtualMs;
  }
  return { ...sum, trace: trace.hash };
}

/**
 * Validates the options and returns the limits within which each run picks its servers, clients and
 * faults.
 */
export function spaceOf(options: SimulateOptions): PlanSpace {
  const { backend = "server", faults = FAULT_KINDS, faultsMs = 60_000, clients = 4 } = options;
  const { servers } = options;
  if ((backend as string) !== "server") {
    throw fail("CONFIG", {
      object: `backend ${String(backend)}`,
      what: "is not simulated",
      remedy: "Omit the option: only Quorate servers can be simulated.",
    });
  }
  const unknown = faults.find((kind) => !FAULT_KINDS.includes(kind));
  if (unknown !== undefined) throw invalid(`fault ${unknown}`, FAULT_KINDS.join(", "));
  if (!(typeof faultsMs === "number" && faultsMs > 0))
    throw invalid(`faultsMs ${formatValue(faultsMs)}`, "a positive number of milliseconds");
  if (!(typeof clients === "number" && clients >= 1))
    throw invalid(`clients ${formatValue(clients)}`, "a number of at least 1");
  if (
    servers !== undefined &&
    !(Number.isInteger(servers) && servers >= 1 && servers <= SERVERS_MAX)
  )
    throw invalid(`servers ${servers}`, `a number from 1 to ${SERVERS_MAX}`);
  return {
    servers: servers === undefined ? SERVERS : [servers],
    kinds: FAULT_KINDS.filter((kind) => faults.includes(kind)),
    clientsMax: clients,
    faultsMs,
  };
}

/** Returns the options for a single run, with defaults applied. */
export function runOptions(options: SimulateOptions, scenario: Scenario): RunOptions {
  const { calmMs = 120_000, disk = "honest", commitBytesMax = 0, history } = options;
  if (!["honest", "lies"].includes(disk))
    throw invalid(`disk ${formatValue(disk)}`, '"honest" or "lies"');
  if (!(typeof calmMs === "number" && calmMs >= 0))
    throw invalid(`calmMs ${formatValue(calmMs)}`, "0 or more milliseconds");
  if (!(
    Number.isInteger(commitBytesMax) &&
    commitBytesMax >= 0 &&
    commitBytesMax <= WRITE_BYTES_MAX
  ))
    throw invalid(`commitBytesMax ${formatValue(commitBytesMax)}`, "bytes, up to 4 MiB");
  return { scenario, calmMs, disk, commitBytesMax, history };
}

function plansOf(options: SimulateOptions, space: PlanSpace): readonly Plan[] {
  const given = process.env["QUORATE_SEED"] ?? options.seed ?? 1;
  if (typeof given === "string") return [parsePlan(given, space)];
  const { runs = 1 } = options;
  if (!(typeof runs === "number" && runs >= 1))
    throw invalid(`runs ${formatValue(runs)}`, "a number of at least 1");
  return Array.from({ length: runs }, (_, at) => parsePlan(String(given + at), space));
}

/**
 * Shrinks a failed run to a smaller run that fails in the same way. Returns that run and the error
 * to report.
 */
export async function minimiseFailure(
  outcome: Outcome,
  space: PlanSpace,
  run: RunOptions,
  options: Pick<SimulateOptions, "smallerRuns" | "replay">,
): Promise<{ readonly error: SimulationError; readonly reported: Outcome }> {
  const key = failureKey(outcome.violation);
  const rerun = (plan: Plan): Promise<Outcome> => outsideSimulation(() => runPlan(plan, run));
  const plan = await minimise(outcome.plan, {
    runsMax: options.smallerRuns ?? 60,
    fewerClients: outcome.usesClientCount,
    servers: space.servers,
    fails: async (smaller) => failureKey((await rerun(smaller)).violation) === key,
  });
  const reported = await outsideSimulation(() => runPlan(plan, run, true));
  if (failureKey(reported.violation) === key)
    return {
      error: createSimulationError(reported, outcome.plan, space, options.replay),
      reported,
    };
  // The failure did not recur, so the scenario depends on real time or unseeded randomness. Report
  // the original run.
  const error = createSimulationError(outcome, outcome.plan, space, options.replay);
  error.message = `not repeatable: the scenario depends on more than its seed\n${error.message}`;
  return { error, reported: outcome };
}

/**
 * Returns a key for deciding whether two violations are the same bug. The key is normally the name
 * of the violated rule. Thrown errors and failed expectations have many possible causes, so their
 * key also includes the message.
 */
function failureKey(violation: Violation | undefined): string | undefined {
  if (violation === undefined) return undefined;
  const { rule, text } = violation;
  return /^(error|expectation)$/.test(rule) ? `${rule} ${text.replaceAll(/\d+/g, "")}` : rule;
}

function invalid(object: string, wanted: string): Error {
  return fail("INVALID", { object, what: "cannot be simulated", remedy: `Use ${wanted}.` });
}
