/**
 * Simulates the dispatch and the waiting room with a fault at every step, with random faults, and
 * with injected bugs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeds } from "../../support/effort.ts";
import { jobSteps } from "../../../src/mechanisms/selection/dispatch/procedures.ts";
import { roomSteps } from "../../../src/mechanisms/selection/waiting-room/procedures.ts";
import { simulate, type Recorder, type World } from "../../../src/testing/index.ts";
import { rides, shop } from "./scenarios.ts";

type Fault = (world: World, caller: string) => void;

const killCaller: Fault = (world, caller) => world.fault.crash(caller, { forMs: 800 });
const FAULTS: Readonly<Record<string, Fault>> = {
  "the caller is killed": killCaller,
  "the reply is lost": (world, caller) =>
    world.fault.partition(caller, { forMs: 12_000, way: "from-server" }),
  "the connection is cut": (world, caller) => world.fault.cut(caller),
  "the server is killed": (world) => world.fault.crash("server", { forMs: 800 }),
};

/**
 * Runs `scenario` repeatedly. Each run injects `fault` at the start or end of a different procedure
 * call. Returns the number of runs with a fault.
 */
async function atEveryStep(scenario: typeof rides, fault: Fault): Promise<number> {
  for (let at = 0; ; at++) {
    const callers = new Map<number, string>();
    let steps = 0;
    let inject: ((caller: string) => void) | undefined;
    const count = (id: number): void => {
      const caller = callers.get(id);
      if (caller !== undefined && steps++ === at) inject?.(caller);
    };
    const recorder: Recorder = {
      invoked: ({ id, process, request }) => {
        // Ignore the calls that the simulator makes for its final checks.
        if (request.kind === "run" && process !== "world") callers.set(id, process);
        count(id);
      },
      ended: count,
    };
    const options = { servers: 1, faults: [], faultsMs: 16_000, smallerRuns: 0 };
    await simulate({ ...options, history: () => recorder }, (world) => {
      [steps, inject] = [0, (caller) => void world.sleep(0).then(() => fault(world, caller))];
      scenario(world, 2);
    });
    if (steps <= at) return at;
  }
}

for (const [rule, scenario] of [
  ["DIS-10", rides],
  ["WAI-11", shop],
] as const) {
  for (const [what, fault] of Object.entries(FAULTS))
    test(`[${rule}] the ${scenario.name} scenario completes correctly if ${what} at any step`, async () => {
      assert.ok((await atEveryStep(scenario, fault)) >= 10);
    });

  test(`[${rule}] the ${scenario.name} scenario completes correctly under random faults on 1 to 5 servers`, async () => {
    for (const seed of seeds({ count: 100, ms: 500 }))
      await simulate({ seed, faultsMs: 10_000 }, (world) => scenario(world, 12));
  });
}

test("[DIS-10] the simulation finds an injected bug: accept() does not update the accepting candidate's record", async (t) => {
  const run = jobSteps.run.bind(jobSteps);
  t.mock.method(jobSteps, "run", (...[tx, steps]: Parameters<typeof run>) => {
    const put = tx.put.bind(tx);
    tx.put = (key, value) => (value.includes('"accepted":true') ? undefined : put(key, value));
    return run(tx, steps);
  });
  await assert.rejects(atEveryStep(rides, killCaller), /was driven by the driver|has two rides/);
});

test("[WAI-11] the simulation finds an injected bug: an admitted visitor who polls gets a new ticket", async (t) => {
  const run = roomSteps.run.bind(roomSteps);
  t.mock.method(roomSteps, "run", (...[tx, steps]: Parameters<typeof run>) => {
    const get = tx.get.bind(tx);
    return steps.flatMap((step) => {
      tx.get = (key) =>
        step.do === "enter" && get(key)?.value.includes('"entered"') === true
          ? undefined
          : get(key);
      return run(tx, [step]);
    });
  });
  await assert.rejects(atEveryStep(shop, killCaller), /fell back|still not done: web/);
});
