/**
 * Tests that a seed produces the same run within a process, across processes and across Node
 * versions.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { isLong } from "../../support/effort.ts";
import { simulate } from "../../../src/testing/index.ts";
import { workload } from "../../../src/testing/workload.ts";

const RUNS = isLong ? 6 : 3;
const printer = join(import.meta.dirname, "trace-printer.js");

// This test must run first, before any lazy import is cached. An import during a run would make the
// trace vary.
test("[SIM-SEED-1] a scenario that calls explain() has the same trace in two runs", async () => {
  const options = { seed: 1, servers: 1, faults: [], faultsMs: 1_000 };
  const run = async (): Promise<string> => {
    const { trace } = await simulate(options, (world) => {
      world.process("reader", async ({ q }) => {
        await q.counter("a").add(1);
        assert.equal((await q.explain("a")).length, 1);
      });
    });
    return trace;
  };
  assert.equal(await run(), await run());
});

test(
  `[SIM-SEED-1] ${RUNS} seeds give the same trace across runs and processes`,
  { timeout: 900_000 },
  async () => {
    const options = { seed: 100, runs: RUNS, clients: 5, faultsMs: 30_000 };
    const { trace, events, leaderChanges } = await simulate(options, workload);
    assert.ok(leaderChanges > 0, "the runs must include a leader change");
    assert.ok(events > 1_000 * RUNS);
    assert.equal((await simulate(options, workload)).trace, trace);
    assert.notEqual((await simulate({ ...options, seed: 101 }, workload)).trace, trace);
    const printed = execFileSync(process.execPath, [printer, JSON.stringify(options)], {
      encoding: "utf8",
      env: { ...process.env, QUORATE_SEED: undefined },
    });
    assert.equal(printed.trim(), trace);
  },
);
