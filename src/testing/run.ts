/**
 * Runs a scenario once. Builds a simulation from a plan, injects the faults, waits for recovery and
 * runs the final checks.
 *
 * Invariants:
 * - I1 The same plan and scenario produce the same sequence of events.
 * - I2 Every run ends. If anything is still running `calmMs` after the faults end, that is a
 *   violation.
 * - I3 After recovery, a new client must be served.
 */
import { fail } from "../base/errors.ts";
import type { Header } from "./checker/history/history.ts";
import type { RunHistory } from "./simulator/run-history.ts";
import type { FaultKind, Plan } from "./simulator/plan.ts";
import { checkConvergence, recover } from "./simulator/recovery.ts";
import type { Recorder } from "./simulator/recorder.ts";
import type { Line } from "./simulator/timeline.ts";
import type { Violation } from "./simulator/violation.ts";
import { SimWorld } from "./simulator/world.ts";
import { replaceGlobals } from "./globals.ts";
import { operationLines } from "./operation-lines.ts";
import { simulationScheduler } from "./scheduler.ts";
import { World } from "./world.ts";

/** The test code that sets up and drives one simulation run. */
export type Scenario = (world: World) => unknown;

export interface RunOptions {
  readonly scenario: Scenario;
  /** Time allowed for all processes to finish after the faults end, in ms. */
  readonly calmMs: number;
  /** If set to `"lies"`, server disks acknowledge writes that are not durable. */
  readonly disk: "honest" | "lies";
  /** The size of the largest commit that the servers accept, in bytes. */
  readonly commitBytesMax?: number | undefined;
  /** Creates a recorder for the calls of the run. */
  readonly history?: (() => Recorder) | undefined;
  /** If set, the run records a history with this header and checks it at the end. */
  readonly historyHeader?: Header | undefined;
}

/** The result of one run. */
export interface Outcome {
  readonly plan: Plan;
  readonly violation: Violation | undefined;
  readonly lines: readonly Line[];
  /** A hash of all events of the run. */
  readonly trace: string;
  readonly events: number;
  readonly operations: number;
  readonly faults: number;
  /** The number of planned faults that took effect, by kind. */
  readonly hits: ReadonlyMap<FaultKind, number>;
  /** The number of times that a leader was elected, not counting the first election. */
  readonly leaderChanges: number;
  readonly virtualMs: number;
  /** Whether the scenario read `world.clients`. */
  readonly usesClientCount: boolean;
  readonly history: RunHistory | undefined;
}

/** Time limit for each final check, such as serving a new client, in ms. */
const PROBE_MS = 60_000;

/**
 * Runs `plan`. If `detailed` is set, the timeline gets a line per operation. That is slower but
 * does not affect the run.
 */
export async function runPlan(plan: Plan, options: RunOptions, detailed = false): Promise<Outcome> {
  const world = new SimWorld({
    plan,
    scheduler: simulationScheduler,
    honestDisk: options.disk === "honest",
    commitBytesMax: options.commitBytesMax,
    history: options.historyHeader,
  });
  const recorders: Recorder[] = options.history === undefined ? [] : [options.history()];
  if (world.history !== undefined) recorders.push(world.history);
  if (detailed) recorders.push(operationLines(world.timeline));
  const api = new World(world, recorders);
  const restoreGlobals = replaceGlobals();
  try {
    await runPhases(world, api, options);
  } finally {
    restoreGlobals();
  }
  checkHistory(world);
  return {
    plan,
    violation: world.violation,
    lines: world.timeline.lines,
    trace: world.trace.hash,
    events: world.trace.count,
    operations: world.operations,
    faults: world.faultCount,
    hits: world.hits,
    leaderChanges: world.leaderTerms.changes,
    virtualMs: world.queue.nowMs,
    usesClientCount: api.usesClientCount,
    history: world.history,
  };
}

/** Checks the recorded history, unless the run already has a violation. */
function checkHistory(world: SimWorld): void {
  const wrong = world.violation === undefined ? world.history?.findViolation() : undefined;
  if (wrong !== undefined)
    world.reportViolation(wrong.rule, `the history check failed: ${wrong.text}`);
}

async function runPhases(world: SimWorld, api: World, options: RunOptions): Promise<void> {
  const { scenario, calmMs } = options;
  const { faultsMs } = world.plan;
  const isOver = beginScenario(world, () => scenario(api));
  let isRecovered = false;
  world.whenCalm(() => {
    const recovering = (): Promise<void> => recover(world).then(() => void (isRecovered = true));
    world.control.in(world.healingLeftMs, () => void recovering());
  });
  const isDone = (): boolean => isOver() && world.processes.every((each) => each.isDone);
  const isAtRest = (): boolean => isDone() && isRecovered;
  world.begin();
  await world.run(faultsMs, isDone);
  world.endFaults();
  await world.run(Math.max(faultsMs, world.queue.nowMs) + calmMs, isAtRest);
  if (world.violation !== undefined) return;
  if (!isAtRest()) return reportUnfinished(world, calmMs, isOver());
  await runWithin(world, PROBE_MS, "liveness", "a new client was not served", () =>
    probe(world, api),
  );
  await runWithin(world, PROBE_MS, "liveness", "the checks did not finish", () => api.verify());
  await runWithin(world, PROBE_MS, "liveness", "the servers did not converge", async () => {
    for (const { member, revision, compactRevision, sum } of await checkConvergence(world)) {
      const hash = sum.toString(16);
      world.history?.record({ type: "state", member, revision, compactRevision, hash });
    }
  });
}

/**
 * Starts the scenario on the fault-free machine. Returns a function that reports whether the
 * scenario has finished.
 */
function beginScenario(world: SimWorld, scenario: () => unknown): () => boolean {
  let isOver = false;
  world.control.in(0, () => {
    const run = async (): Promise<void> => void (await scenario());
    run().then(
      () => {
        isOver = true;
      },
      (error: unknown) =>
        world.reportViolation(
          "error",
          `the scenario failed: ${error instanceof Error ? error.message : String(error)}`,
          error,
        ),
    );
  });
  return () => isOver;
}

function reportUnfinished(world: SimWorld, calmMs: number, isOver: boolean): void {
  const waiting = world.processes.filter(({ isDone }) => !isDone).map(({ name }) => name);
  if (!isOver) waiting.push("the scenario");
  world.reportViolation(
    "liveness",
    `${calmMs / 1_000} s after the faults ended, still not done: ${waiting.join(", ")}`,
  );
}

/**
 * Runs `act` in the simulation. Reports a violation if it fails or does not finish within
 * `withinMs`.
 */
async function runWithin(
  world: SimWorld,
  withinMs: number,
  rule: string,
  text: string,
  act: () => Promise<void>,
): Promise<void> {
  let isOver = false;
  world.control.in(0, () => {
    act().then(
      () => {
        isOver = true;
      },
      (error: unknown) =>
        world.reportViolation(
          rule,
          `${text}: ${error instanceof Error ? error.message : String(error)}`,
        ),
    );
  });
  await world.run(world.queue.nowMs + withinMs, () => isOver);
  if (!isOver) world.reportViolation(rule, `${text} within ${withinMs / 1_000} s`);
}

/** Checks liveness by having a new client acquire and release a lock. */
async function probe(world: SimWorld, api: World): Promise<void> {
  const q = await api.connect(world.control, 1, {});
  const held = await q.lock("a new client").acquire({ timeoutMs: PROBE_MS });
  if (held.signal.aborted)
    throw fail("LOST", { object: "lock", what: "was lost after the faults had ended", remedy: "" });
  await held.release();
  await q.close();
}
