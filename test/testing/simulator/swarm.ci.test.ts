/**
 * Runs the built-in workload with many seeds on all cores. The seeds are fixed, so a new failure
 * points to a code change.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { isFull, isLong, rounds } from "../../support/effort.ts";
import type { SwarmStats } from "../../../src/testing/swarm.ts";
import { FAULT_KINDS } from "../../../src/testing/simulator/plan.ts";
import { CLI } from "../../support/cli.ts";

const FIRST = 148_135;
/** Seeds per invocation of `quorate sim`. */
const BATCH = isLong ? 20 : 6;
/** After this many seeds, every kind of fault must have taken effect. */
const ALL_KINDS_AFTER = 100;
/** A single server has fewer failure modes, so it needs fewer seeds. */
const SINGLE_SERVER_SEEDS = isLong ? (isFull ? 100 : 25) : 3;
const folder = mkdtempSync(join(tmpdir(), "quorate-swarm-"));

/** Runs `quorate sim`, asserts that it finds no violation, and returns its statistics. */
async function swarm(
  first: number,
  seeds: number,
  ...args: readonly string[]
): Promise<SwarmStats> {
  const file = join(folder, "figures.json");
  const given = ["sim", "--seed", String(first), "--seeds", String(seeds), "--json", file, ...args];
  const child = spawn(process.execPath, [CLI, ...given], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  let stderr = "";
  child.stderr.on("data", (part: Buffer) => (stderr += part.toString()));
  const code = await new Promise((resolve) => child.on("close", resolve));
  assert.equal(code, 0, stderr);
  const figures = JSON.parse(readFileSync(file, "utf8")) as SwarmStats;
  console.log(`seeds from ${first}: ${JSON.stringify(figures)}`);
  assert.deepEqual([figures.seeds, figures.violations], [seeds, 0]);
  return figures;
}

describe("swarm test", { timeout: 3_000_000 }, () => {
  after(() => rmSync(folder, { recursive: true }));

  test("[SIM-SWARM-1] [SIM-LIVE-2] [SIM-STATE-1] [SIM-HIST-1] the workload passes under random faults on 3 or 5 servers", async () => {
    const missed = new Set<string>(FAULT_KINDS);
    const jobs = ["--jobs", String(Math.max(2, availableParallelism()))];
    let seeds = 0;
    for (const round of rounds({ count: 2_000 / BATCH, ms: 5_000 })) {
      const { hits } = await swarm(FIRST + BATCH * round, BATCH, ...jobs);
      for (const kind of FAULT_KINDS) if ((hits[kind] ?? 0) > 0) missed.delete(kind);
      seeds += BATCH;
    }
    if (seeds >= ALL_KINDS_AFTER)
      assert.deepEqual([...missed], [], "every kind of fault must take effect");
  });

  test(`[SIM-DISK-1] the workload passes under random faults on a single server (${SINGLE_SERVER_SEEDS} seeds)`, async () => {
    const { leaderChanges } = await swarm(FIRST, SINGLE_SERVER_SEEDS, "--servers", "1");
    assert.ok(leaderChanges >= SINGLE_SERVER_SEEDS, "each restart must count as a leader change");
  });

  test("[SIM-SEED-1] the same seeds give the same statistics whether they run sequentially or in parallel", async () => {
    const untimed = (figures: SwarmStats): unknown => ({
      ...figures,
      ...{ eventsPerSecond: 0, timesRealTime: 0 },
    });
    const seeds = isLong ? 4 : 2;
    const [one, two] = [
      await swarm(FIRST, seeds, "--jobs", "1"),
      await swarm(FIRST, seeds, "--jobs", "2"),
    ];
    assert.deepEqual(untimed(two), untimed(one));
  });
});
