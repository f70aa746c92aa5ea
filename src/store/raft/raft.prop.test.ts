/**
 * Simulates clusters under seeded faults. Checks safety throughout, and liveness after the faults
 * end. A failure prints its seed.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds, type Effort } from "../../../test/support/effort.ts";
import { NO_TARGETED_FAULTS } from "../../../test/support/raft/faults.ts";
import { rulesWithBug, type RaftBug } from "../../../test/support/raft/injected-bugs.ts";
import {
  simulate,
  type SimOptions,
  type SimReport,
} from "../../../test/support/raft/sim-cluster.ts";

interface Total {
  readonly sum: SimReport;
  /** The longest recovery time, in ticks. */
  readonly slowest: number;
  readonly runs: number;
}

function runAll(effort: Effort): Total {
  let sum: SimReport | undefined;
  let [slowest, runs] = [0, 0];
  for (const seed of seeds(effort)) {
    const report = runOne({ seed });
    slowest = Math.max(slowest, report.healedTicks);
    sum = sum === undefined ? report : add(sum, report);
    runs++;
  }
  assert.ok(sum !== undefined);
  return { sum, slowest, runs };
}

function runOne(options: SimOptions): SimReport {
  try {
    return simulate(options);
  } catch (error) {
    throw new Error(`seed ${options.seed}: ${String(error)}`, { cause: error });
  }
}

function add(a: SimReport, b: SimReport): SimReport {
  const names = Object.keys(a) as (keyof SimReport)[];
  return Object.fromEntries(names.map((name) => [name, a[name] + b[name]])) as unknown as SimReport;
}

test("[RAFT-SIM-1] clusters stay safe under random faults and recover afterwards (1 to 5 members, 4 spares)", (t) => {
  const began = performance.now();
  const { sum, slowest, runs } = runAll({ count: 600, ms: 2_000 });
  const seconds = (performance.now() - began) / 1000;
  t.diagnostic(`${runs} seeds: ${JSON.stringify(sum)}`);
  t.diagnostic(
    `slowest recovery ${slowest} ticks; ${Math.round(sum.events / seconds)} events per second`,
  );
  // Check that every kind of fault and progress occurred, so that the test is not vacuous.
  if (runs >= 100)
    for (const [name, count] of Object.entries(sum))
      assert.ok(count > runs / 20, `${name}: ${count}`);
  assert.ok(sum.elections > runs, "leadership changes within runs");
});

test("[RAFT-SIM-1] a sole voter can safely reuse a term if the term's first write was lost in a crash", () => {
  for (const seed of [1_015, 1_023]) simulate({ seed, members: 1, targeted: NO_TARGETED_FAULTS });
});

test("[RAFT-SIM-2] a seed replays exactly", () => {
  for (const seed of [3, 17, 40]) assert.deepEqual(simulate({ seed }), simulate({ seed }));
});

/** Bugs that the simulation must find, each with the maximum number of seeds to try. */
const FOUND: readonly (readonly [RaftBug, number])[] = [
  ["counts entries before they are durable", 50],
  ["votes for a candidate with a stale log", 50],
  ["votes twice in a term", 50],
  ["confirms reads without a quorum", 400],
  ["confirms reads before it has committed in its term", 50],
  ["truncates its log after a delayed append", 20],
];

for (const [bug, most] of FOUND) {
  test(`[RAFT-SIM-3] the simulation detects a member that ${bug}`, (t) => {
    const rules = rulesWithBug(bug);
    for (let seed = 1; seed <= most; seed++) {
      try {
        simulate({ seed, rules });
      } catch (error) {
        t.diagnostic(`seed ${seed}: ${String(error)}`);
        return;
      }
    }
    assert.fail(`not found within ${most} seeds`);
  });
}
