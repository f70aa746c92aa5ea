/** Runs a simulation or a real backend with an injected bug, seed after seed, until a check fails. */
import { AssertionFailure } from "../../../src/base/assert.ts";
import { RULES } from "../../../src/store/raft/rules.ts";
import { SimulationError } from "../../../src/testing/index.ts";
import { checkPostgres, checkRedis, MISSING } from "../../backends/injected-bugs.ts";
import { runSagas } from "../../mechanisms/agreement/saga/simulation.ts";
import { simulateTransact } from "../../mechanisms/agreement/transact/simulation.ts";
import { simulateTwoPhase } from "../../mechanisms/agreement/two-phase/simulation.ts";
import { runCluster } from "../../support/cluster/run.ts";
import { runExecutors } from "../../support/executor/swarm.ts";
import { simulateDocument } from "../../mechanisms/convergence/document/simulation.ts";
import { simulateGroup } from "../../mechanisms/assignment/group/simulation.ts";
import { simulateConsumers } from "../../mechanisms/ordering/topic/consumer/simulation.ts";
import { simulateTopic } from "../../mechanisms/ordering/topic/simulation.ts";
import { simulateQuorum } from "../../support/quorum/simulation.ts";
import { Violation } from "../../support/raft/safety.ts";
import { simulate } from "../../support/raft/sim-cluster.ts";
import { simulateSwim } from "../../support/swim/simulation.ts";
import { simulateWindows } from "../../mechanisms/aggregation/windows/simulation.ts";
import { SEEDS } from "./seeds.ts";
import { INJECTED_BUGS, type InjectedBug } from "./table.ts";

/** A seed on a real server takes seconds. */
export const SERVER_SEEDS_MAX = 20;

export interface Finding {
  readonly seed: number;
  /** The first line of the failed check's message. */
  readonly violation: string;
}

/** Returns the reason why this machine cannot search for the bug, or false. */
export function reasonToSkip(bug: InjectedBug): string | false {
  return "edit" in bug && MISSING[bug.swarm];
}

/**
 * Returns the first seed that fails with the injected bug. Throws if that seed also fails without
 * the injection, which indicates a real bug.
 */
export async function searchForBug(
  bug: InjectedBug,
  firstSeed: number,
  seedsMax: number,
): Promise<Finding | undefined> {
  const count = "edit" in bug ? Math.min(seedsMax, SERVER_SEEDS_MAX) : seedsMax;
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    try {
      if (bug.swarm === "raft") simulate({ seed, rules: { ...RULES, ...bug.rules } });
      else if (bug.swarm === "executors") await runExecutors(seed, bug.safeguards);
      else if (bug.swarm === "clusters") await runCluster({ seed, injection: bug.injection });
      else if (bug.swarm === "groups") await simulateGroup(seed, bug.wrap);
      else if (bug.swarm === "swim") simulateSwim(seed, bug.rules);
      else if (bug.swarm === "sagas") await runSagas(seed, bug.rules);
      else if (bug.swarm === "consumers") await simulateConsumers(seed, bug.wrap);
      else if (bug.swarm === "topics") await simulateTopic(seed, bug.wrap);
      else if (bug.swarm === "documents") await simulateDocument(seed, bug.wrap);
      else if (bug.swarm === "quorum") await simulateQuorum(seed, bug.patch);
      else if (bug.swarm === "windows") await simulateWindows(seed, bug.wrap);
      else if (bug.swarm === "transact") await simulateTransact(seed, bug.wrap);
      else if (bug.swarm === "two-phase") await simulateTwoPhase(seed, bug.wrap);
      else if (bug.swarm === "postgres") await checkPostgres(seed, bug.edit);
      else if (bug.swarm === "redis") await checkRedis(seed, bug.edit);
    } catch (error) {
      if (!isViolation(bug, error)) throw error;
      await checkWithoutBug(bug, seed);
      return { seed, violation: error.message.split("\n")[0] ?? "" };
    }
  }
  return undefined;
}

/** Searches for the injected bug `id`, starting at its recorded seed. */
export async function findBug(id: string, seedsMax: number): Promise<Finding | undefined> {
  const bug = INJECTED_BUGS.find((each) => each.id === id);
  if (bug === undefined) throw new Error(`there is no injected bug ${id}`);
  return await searchForBug(bug, SEEDS[id] ?? 1, seedsMax);
}

function isViolation(bug: InjectedBug, error: unknown): error is Error {
  if ("edit" in bug) return error instanceof Error && error.name === "AssertionError";
  return [AssertionFailure, Violation, SimulationError].some((type) => error instanceof type);
}

async function checkWithoutBug({ swarm }: InjectedBug, seed: number): Promise<void> {
  try {
    if (swarm === "raft") simulate({ seed });
    else if (swarm === "executors") await runExecutors(seed);
    else if (swarm === "groups") await simulateGroup(seed);
    else if (swarm === "swim") simulateSwim(seed);
    else if (swarm === "sagas") await runSagas(seed);
    else if (swarm === "consumers") await simulateConsumers(seed);
    else if (swarm === "topics") await simulateTopic(seed);
    else if (swarm === "transact") await simulateTransact(seed);
    else if (swarm === "documents") await simulateDocument(seed);
    else if (swarm === "quorum") await simulateQuorum(seed);
    else if (swarm === "windows") await simulateWindows(seed);
    else if (swarm === "two-phase") await simulateTwoPhase(seed);
    else if (swarm === "postgres") await checkPostgres(seed);
    else if (swarm === "redis") await checkRedis(seed);
    else await runCluster({ seed });
  } catch (cause) {
    throw new Error(`seed ${seed} of the ${swarm} check fails without a bug`, { cause });
  }
}
