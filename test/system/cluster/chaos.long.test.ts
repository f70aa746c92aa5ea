/** A one-minute chaos test on real members. `npm run chaos` runs longer ones. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SEED } from "../../support/effort.ts";
import { straceMissing } from "./chaos/faults.ts";
import { ChaosTest, findProblems } from "./chaos/chaos.ts";
import { ProcessCluster } from "./processes.ts";

const SECONDS = 60;

describe("chaos test", { timeout: 600_000 + 3_000 * SECONDS }, () => {
  const cluster = ProcessCluster.forSuite({ linked: true });

  test(`[CLS-21] histories stay valid under kills, pauses, one-way partitions and disk errors (${SECONDS} s, seed ${SEED})`, async (t) => {
    const { members, url, links } = cluster;
    const log = (what: string): void => t.diagnostic(what);
    const options = { seconds: SECONDS, seed: SEED, isQuiet: false, log };
    const report = await new ChaosTest({ members, url, network: links }, options).run();
    // Other tests share the machine here, so only `npm run chaos` checks the throughput.
    assert.deepEqual(findProblems({ ...report, perSecond: Infinity }, false), []);
    const { operations, ownerships, told, faults } = report;
    assert.ok(operations > 10 * SECONDS && ownerships > 0 && told > 0, JSON.stringify(report));
    assert.ok(
      faults.kills > 0 && faults.stops > 0 && faults.partitions > 0,
      JSON.stringify(faults),
    );
    if (straceMissing() === false) assert.ok(faults.diskErrors > 0, JSON.stringify(faults));
    else t.diagnostic(`disk errors are not injected: ${String(straceMissing())}`);
  });
});
