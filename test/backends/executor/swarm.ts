/** Runs the executor's simulation in another thread, seed after seed. */
import assert from "node:assert/strict";
import { seeds, type Effort } from "../../support/effort.ts";
import type * as swarm from "../../support/executor/swarm.ts";
import { OffThread } from "../../support/off-thread.ts";

/** Returns how often rare things happened in all runs. Fails if one of them never did. */
export async function runSwarm(effort: Effort, firstSeed: number): Promise<string> {
  const runs = new OffThread<typeof swarm>(import.meta.resolve("../../support/executor/swarm.js"));
  const totals = new Map<string, number>();
  const run = async (seed: number): Promise<void> => {
    const counts = await runs.call("runExecutors", seed).catch((cause: unknown) => {
      throw new Error(`QUORATE_SEED=${seed}`, { cause });
    });
    for (const [what, count] of Object.entries({ runs: 1, ...counts }))
      totals.set(what, (totals.get(what) ?? 0) + count);
  };
  try {
    for (const seed of seeds(effort, firstSeed)) await run(seed);
    // A slow machine goes on beyond its budget until the runs have covered everything.
    for (let seed = 1; seed <= 50 && [...totals.values()].includes(0); seed++) await run(seed);
  } finally {
    await runs.end();
  }
  for (const [what, count] of totals) assert.ok(count > 0, `no run had any of: ${what}`);
  return [...totals].map(([what, count]) => `${count} ${what}`).join(", ");
}
