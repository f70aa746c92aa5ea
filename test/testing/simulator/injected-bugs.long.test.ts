/** Tests that the simulator finds injected bugs of the kind that users might write. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { describe, test } from "node:test";
import { isFull } from "../../support/effort.ts";
import {
  simulate,
  type Incarnation,
  type Resource,
  type SimulationError,
} from "../../../src/testing/index.ts";
import { workload } from "../../../src/testing/workload.ts";
import { workers } from "./examples/report-job.ts";
import { takeOver } from "./examples/take-over.ts";

/** Each bug must be found within this many seeds. */
const SEEDS_TO_FIND = 200;
/** Correct code must pass this many seeds. */
const SEEDS_TO_PASS = isFull ? 60 : 20;

function isSimulationError(error: unknown): error is SimulationError {
  return error instanceof Error && "timeline" in error;
}

/** Asserts that `work` rejects with a `SimulationError`, and returns the error. */
async function expectFailure(work: Promise<unknown>): Promise<SimulationError> {
  const found: unknown = await work.then(
    () => undefined,
    (error: unknown) => error,
  );
  // Compare the name instead of using `instanceof`, because the examples get the class from the
  // bundle.
  assert.equal((found as Error | undefined)?.name, "SimulationError", String(found));
  assert.ok(isSimulationError(found));
  assert.match(found.message, /reproduce: QUORATE_SEED=\d\S* node /);
  console.log(found.message.split("\n").slice(0, 3).join("\n"));
  return found;
}

describe("bugs that the simulator finds", { timeout: 300_000 }, () => {
  test("[SIM-DOC-1] the virtual time example passes", takeOver);

  test(`[SIM-DOC-2] the guide's job fails if tokens are not checked, and passes ${SEEDS_TO_PASS} runs if they are`, async () => {
    const found = await expectFailure(workers(false, SEEDS_TO_FIND));
    assert.equal(found.rule, "SIM-RES-1");
    assert.match(found.timeline, /\* paused|\* partitioned|\* network delayed/);
    if (process.env["QUORATE_SEED"] === undefined) {
      const [first = ""] = found.message.split("\n");
      const shown = readFileSync("docs/guide/simulation.md", "utf8");
      assert.ok(shown.includes(`\n${first}\n`), `docs/guide/simulation.md does not show ${first}`);
    }
    const passed = await workers(true, SEEDS_TO_PASS);
    assert.equal(passed.runs, process.env["QUORATE_SEED"] === undefined ? SEEDS_TO_PASS : 1);
  });

  test("[SIM-RES-2] a client that ignores its abort signal is reported, even if the resource checks fencing tokens", async () => {
    const ignoreSignal = async ({ q, calm }: Incarnation, report: Resource): Promise<void> => {
      while (!calm.aborted) {
        const held = await q.lock("report").acquire();
        for (let row = 0; row < 3; row++) {
          await setTimeout(1_500);
          await report.write(held, row);
        }
        await held.release();
      }
    };
    const found = await expectFailure(
      simulate({ seed: 1, runs: SEEDS_TO_FIND }, (world) => {
        const report = world.resource("report", { guard: true });
        for (const name of ["a", "b"]) world.process(name, (life) => ignoreSignal(life, report));
      }),
    );
    assert.equal(found.rule, "SIM-RES-2");
  });

  test("[SIM-DISK-1] the workload detects a disk that acknowledges writes without flushing them", async () => {
    const found = await expectFailure(
      simulate({ seed: 1, runs: SEEDS_TO_FIND, servers: 1, clients: 5, disk: "lies" }, workload),
    );
    assert.match(found.rule, /^(check WL-1|expectation|SIM-RES-1|server-opens)$/);
    assert.match(found.timeline, /server +\* (loses power|is killed)/);
  });

  test("[SIM-LIVE-1] a client that waits forever causes a liveness violation", async () => {
    const found = await expectFailure(
      simulate({ seed: 1, faults: [], faultsMs: 1_000 }, (world) => {
        world.process("a", async ({ q }) => {
          await q.lock("report").acquire();
          await q.lock("report").acquire();
        });
      }),
    );
    assert.equal(found.rule, "liveness");
    assert.match(found.message, /still not done: a$/m);
  });
});
