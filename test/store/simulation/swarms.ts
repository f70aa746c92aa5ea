/** The simulations that this folder's swarm tests run for each seed. */
import { DamagedRun } from "../../support/cluster/corruption-run.ts";
import type { Node } from "../../support/cluster/node.ts";
import { runCluster, type RunReport } from "../../support/cluster/run.ts";

export async function simulateCluster(seed: number): Promise<RunReport> {
  return await withSeedInError(seed, () => runCluster({ seed }));
}

export interface Repairs {
  /** The number of times that a member's disk was corrupted. */
  readonly corruptions: number;
  /** The number of members that set a corrupt file aside. */
  readonly repaired: number;
}

export async function simulateCorruption(seed: number): Promise<Repairs> {
  const run = new DamagedRun({ seed });
  return await withSeedInError(seed, async () => {
    await run.disturb();
    await run.heal();
    await run.end();
    return { corruptions: run.corruptions, repaired: run.nodes.filter(wasRepaired).length };
  });
}

function wasRepaired({ disk }: Node): boolean {
  return disk.names().some((name) => name.endsWith(".damaged"));
}

/** Runs `work`. If it throws, wraps the error with the seed that reproduces it. */
async function withSeedInError<T>(seed: number, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw new Error(`QUORATE_SEED=${seed}`, { cause: error });
  }
}
