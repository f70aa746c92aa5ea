/**
 * The swarm test: runs the built-in workload with many seeds and collects statistics.
 *
 * Rule SIM-SWARM-1: each run must include at least 500 operations, and at least ten faults must
 * take effect. With several servers, the run must also include a leader change. A run that falls
 * short counts as a violation.
 */
import { parsePlan, type FaultKind, type Plan, type PlanSpace } from "./simulator/plan.ts";
import { timelineText } from "./simulator/timeline.ts";
import { Trace } from "./simulator/trace.ts";
import { writeHistory } from "./history-files.ts";
import { runPlan, type Outcome, type RunOptions } from "./run.ts";
import { minimiseFailure, runOptions, spaceOf } from "./simulate.ts";
import { HISTORY_HEADER, OPERATIONS_MIN, workload } from "./workload.ts";

const OPTIONS = { clients: 6, faultsMs: 40_000, replay: "quorate sim --seed SEED" } as const;
/**
 * Each run picks its number of servers at random from this list. A single server is excluded
 * because it has no failover.
 */
const SERVERS: readonly number[] = [3, 3, 3, 5];
const FAULTS_MIN = 10;
/**
 * The minimum number of planned faults. It exceeds `FAULTS_MIN` because some faults have no effect.
 */
const FAULTS_DRAWN_MIN = 20;

export interface SwarmOptions {
  /** The first seed. */
  readonly first: number;
  readonly seeds: number;
  /** The number of servers. By default each seed picks 3 (most often) or 5. */
  readonly servers?: number | undefined;
  /** The directory for the histories of failing seeds. */
  readonly history?: string | undefined;
}

export interface SeedResult {
  readonly seed: number;
  readonly operations: number;
  readonly faults: number;
  readonly leaderChanges: number;
  readonly events: number;
  readonly virtualMs: number;
  /** The real duration of the run, in ms. */
  readonly realMs: number;
  readonly trace: string;
  readonly hits: Readonly<Partial<Record<FaultKind, number>>>;
  /** The failure report, if the seed failed. */
  readonly violation: string | undefined;
}

/** Statistics over the simulation runs of all seeds. */
export interface SwarmStats {
  readonly seeds: number;
  /** The number of client calls to the backend. */
  readonly operations: number;
  /** The number of faults that took effect. */
  readonly faults: number;
  /** The number of times that a leader was elected, not counting the first election of each run. */
  readonly leaderChanges: number;
  /** The total virtual time of all runs, in hours. */
  readonly clusterHours: number;
  /** Simulation events per second of real time, per core. */
  readonly eventsPerSecond: number;
  /** Virtual time divided by real time, per core. */
  readonly timesRealTime: number;
  readonly violations: number;
  /** The number of planned faults that took effect, by kind. */
  readonly hits: Readonly<Partial<Record<FaultKind, number>>>;
  /**
   * A hash of all runs. The same seeds give the same hash on any machine and with any number of
   * worker threads.
   */
  readonly trace: string;
}

function spaceFor(servers: number | undefined): PlanSpace {
  const own = { clientsMin: 4, faultsMin: FAULTS_DRAWN_MIN };
  return { ...spaceOf(OPTIONS), servers: servers === undefined ? SERVERS : [servers], ...own };
}
function workloadOptions(): RunOptions {
  return { ...runOptions(OPTIONS, workload), historyHeader: HISTORY_HEADER };
}

/**
 * Runs the workload with one seed. Returns the detailed timeline, whether the run passes or fails.
 */
export async function runDetailed(
  seed: string,
  { servers, history }: Pick<SwarmOptions, "servers" | "history">,
): Promise<{ readonly text: string; readonly outcome: Outcome }> {
  const outcome = await replayPlan(parsePlan(seed, spaceFor(servers)));
  if (history !== undefined) writeHistory(history, seed, outcome);
  return { text: timelineText(outcome.lines), outcome };
}

/** Runs the workload with a given plan, and records the detailed timeline. */
export function replayPlan(plan: Plan): Promise<Outcome> {
  return runPlan(plan, workloadOptions(), true);
}

/** Runs one seed. If it fails, the result includes a minimised report. */
export async function runSeed(seed: number, options: SwarmOptions): Promise<SeedResult> {
  const space = spaceFor(options.servers);
  const from = performance.now();
  const outcome = await runPlan(parsePlan(String(seed), space), workloadOptions());
  const realMs = performance.now() - from;
  const { operations, faults, leaderChanges, events, virtualMs, trace, hits } = outcome;
  return {
    ...{ seed, operations, faults, leaderChanges, events, virtualMs, realMs, trace },
    hits: Object.fromEntries(hits),
    violation: await violationOf(outcome, space, options),
  };
}

async function violationOf(
  outcome: Outcome,
  space: PlanSpace,
  { history }: SwarmOptions,
): Promise<string | undefined> {
  if (outcome.violation === undefined) return checkCoverage(outcome);
  const { error, reported } = await minimiseFailure(outcome, space, workloadOptions(), OPTIONS);
  if (history === undefined) return error.message;
  return `${error.message}\n  history: ${writeHistory(history, error.seed, reported)}`;
}

/** Returns a report if the run had too few operations, faults or leader changes (SIM-SWARM-1). */
function checkCoverage({ plan, operations, faults, leaderChanges }: Outcome): string | undefined {
  const changes = plan.servers > 1 ? 1 : 0;
  const isEnough = operations >= OPERATIONS_MIN && faults >= FAULTS_MIN && leaderChanges >= changes;
  if (isEnough) return undefined;
  return `seed ${plan.seed}: SIM-SWARM-1: ${operations} operations, ${faults} faults and ${leaderChanges} leader changes are too few for a meaningful test`;
}

/** Aggregates the results of all seeds. Their hashes are combined in seed order. */
export function aggregateStats(results: readonly SeedResult[]): SwarmStats {
  const sum = (of: (result: SeedResult) => number): number =>
    results.reduce((total, each) => total + of(each), 0);
  const trace = new Trace();
  const hits: Partial<Record<FaultKind, number>> = {};
  for (const each of results.toSorted((a, b) => a.seed - b.seed)) {
    trace.text(each.trace);
    for (const [kind, count] of Object.entries(each.hits) as [FaultKind, number][])
      hits[kind] = (hits[kind] ?? 0) + count;
  }
  const virtualMs = sum((each) => each.virtualMs);
  const realMs = sum((each) => each.realMs);
  return {
    seeds: results.length,
    operations: sum((each) => each.operations),
    faults: sum((each) => each.faults),
    leaderChanges: sum((each) => each.leaderChanges),
    clusterHours: Number((virtualMs / 3_600_000).toFixed(3)),
    eventsPerSecond: Math.round((sum((each) => each.events) / realMs) * 1_000),
    timesRealTime: Math.round(virtualMs / realMs),
    violations: results.filter(({ violation }) => violation !== undefined).length,
    hits,
    trace: trace.hash,
  };
}
