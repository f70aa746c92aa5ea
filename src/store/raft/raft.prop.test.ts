/** Whole clusters under seeded faults: safety throughout, liveness after healing. A failure prints its seed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Effort } from "../../../test/support/effort.ts";
import { seeds } from "../../../test/support/effort.ts";
import { NOTHING_LATE } from "../../../test/support/raft/faults.ts";
import type { RaftBug } from "../../../test/support/raft/injected-bugs.ts";
import { RAFT_BUGS } from "../../../test/support/raft/injected-bugs.ts";
import type { SimOptions, SimReport } from "../../../test/support/raft/sim-cluster.ts";
import { simulate } from "../../../test/support/raft/sim-cluster.ts";

interface Total {
  readonly sum: SimReport;
  /** The longest time to heal, in ticks. */
  readonly slowest: number;
  readonly runs: number;
}

function runAll(effort: Effort, options: Partial<SimOptions>): Total {
  let sum: SimReport | undefined;
  let [slowest, runs] = [0, 0];
  for (const seed of seeds(effort)) {
    const report = runOne({ ...options, seed });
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

test("[RAFT-SIM-1] seeded faults break no safety property and heal (1 to 5 members, 4 to come)", (t) => {
  const began = performance.now();
  const { sum, slowest, runs } = runAll({ count: 600, ms: 2_000 }, {});
  const seconds = (performance.now() - began) / 1000;
  t.diagnostic(`${runs} seeds: ${JSON.stringify(sum)}`);
  t.diagnostic(
    `slowest healing ${slowest} ticks; ${Math.round(sum.events / seconds)} events per second`,
  );
  // Every kind of fault and of progress was there: a run in which nothing happens proves nothing.
  if (runs >= 100)
    for (const [name, count] of Object.entries(sum))
      assert.ok(count > runs / 20, `${name}: ${count}`);
  assert.ok(sum.elections > runs, "leadership changes within runs");
});

test("[RAFT-LEASE-1] reads by lease are never stale while clocks keep their rate (pauses, transfers)", () => {
  const { sum, runs } = runAll({ count: 150, ms: 1_000 }, { lease: true });
  assert.ok(sum.reads > 5 * runs, JSON.stringify(sum));
});

test("[RAFT-SIM-1] a voter that decides alone and loses its first write of a term writes another one", () => {
  for (const seed of [2_113, 4_383]) simulate({ seed, late: NOTHING_LATE });
});

test("[RAFT-SIM-2] a seed replays exactly", () => {
  for (const seed of [3, 17, 40]) assert.deepEqual(simulate({ seed }), simulate({ seed }));
});

/** Mistakes that the same swarm finds, and within how many seeds. */
const FOUND: readonly (readonly [RaftBug, number])[] = [
  ["counts entries before they are stable", 50],
  ["votes for a log that is behind", 50],
  ["votes twice in a term", 50],
  ["confirms reads without asking", 400],
  ["confirms reads before it has committed in its term", 50],
  ["cuts its log at the end of a late message", 20],
];

for (const [mistake, most] of FOUND) {
  test(`[RAFT-SIM-3] the swarm finds a member that ${mistake}`, (t) => {
    const rules = RAFT_BUGS(mistake);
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
