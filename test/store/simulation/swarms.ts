/** What the swarms of this folder run for a seed. */
import { DamagedRun } from "../../support/cluster/corruption-run.ts";
import type { Node } from "../../support/cluster/node.ts";
import type { RunReport } from "../../support/cluster/run.ts";
import { runCluster } from "../../support/cluster/run.ts";
import type { Finding } from "../../support/injected-bugs/search.ts";
import { searchForBug } from "../../support/injected-bugs/search.ts";
import { SEEDS } from "../../support/injected-bugs/seeds.ts";
import { INJECTED_BUGS } from "../../support/injected-bugs/table.ts";

export async function cluster(seed: number): Promise<RunReport> {
  return await again(seed, () => runCluster({ seed }));
}

export interface Repairs {
  /** Times that a member was damaged. */
  readonly harmed: number;
  /** Members with a file set aside. */
  readonly repaired: number;
}

export async function damaged(seed: number): Promise<Repairs> {
  const run = new DamagedRun({ seed });
  return await again(seed, async () => {
    await run.disturb();
    await run.heal();
    await run.end();
    return { harmed: run.harmed, repaired: run.nodes.filter(wasRepaired).length };
  });
}

function wasRepaired({ disk }: Node): boolean {
  return disk.names().some((name) => name.endsWith(".damaged"));
}

/** Searches for the injected bug `id`, starting at its recorded seed. */
export async function findBug(id: string, seedsMax: number): Promise<Finding | undefined> {
  const bug = INJECTED_BUGS.find((each) => each.id === id);
  if (bug === undefined) throw new Error(`there is no injected bug ${id}`);
  return await searchForBug(bug, SEEDS[id] ?? 1, seedsMax);
}

/** What `work` throws says how it is repeated. */
async function again<T>(seed: number, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw new Error(`QUORATE_SEED=${seed}`, { cause: error });
  }
}
