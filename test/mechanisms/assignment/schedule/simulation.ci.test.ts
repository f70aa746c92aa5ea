/** Tests schedules in simulated clusters with process, leader, network and clock faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import type { Tx } from "../../../../src/contract/procedure.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import {
  scheduleSteps,
  type ScheduleStep,
} from "../../../../src/mechanisms/assignment/schedule/procedures.ts";
import {
  scheduleState,
  type ScheduleState,
} from "../../../../src/mechanisms/assignment/schedule/state.ts";
import { define } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";

const SIMULATION = { servers: 3, faultsMs: 15_000, smallerRuns: 0 } as const;
const Jobs = define.queue("jobs", { claimMs: 2_000, retry: { attempts: 100 } });
const policy = { cron: "* * * * * *", misfire: "all" } as const;

/**
 * Two processes each run a `work` schedule and an `addTo` schedule. The same attempt of a planned
 * time must never start twice.
 */
function scenario(world: World): void {
  const begun = new Set<string>();
  const times = { work: new Set<number>(), addTo: new Set<number>() };
  const begin = (kind: keyof typeof times, plannedAt: Date | undefined, attempt: number): void => {
    const run = `${kind} ${plannedAt?.toISOString()} attempt ${attempt}`;
    world.expect(!begun.has(run), `fired twice: ${run}`);
    begun.add(run);
    times[kind].add(Number(plannedAt) / 1_000);
  };
  // The workers stop only when no scheduled run is missing, so a lost run keeps the simulation from
  // finishing.
  const isComplete = (seconds: ReadonlySet<number>): boolean =>
    seconds.size >= 16 && Math.max(...seconds) - Math.min(...seconds) + 1 === seconds.size;
  for (const name of ["a", "b"])
    world.process(name, async ({ q, calm }) => {
      await q.schedule("adding", policy).addTo(Jobs, null);
      const stop = new AbortController();
      const { signal } = stop;
      const workers = [
        q.queue(Jobs).work((job) => begin("addTo", job.plannedAt, job.attempt), { signal }),
        q
          .schedule("working", {
            ...policy,
            overlap: "wait",
            claimMs: 2_000,
            retry: { attempts: 100 },
          })
          .work((run) => begin("work", run.plannedAt, run.attempt), { signal }),
      ];
      const stopWhenComplete = async (): Promise<void> => {
        while (!calm.aborted || !Object.values(times).every(isComplete)) await world.sleep(500);
        stop.abort();
      };
      await Promise.all([...workers.map(({ done }) => done), stopWhenComplete()]);
      // The servers are compared at rest. Some runs keep no log for a lagging follower, and it would
      // need a new snapshot after every firing.
      await q.schedule("adding", policy).pause();
    });
  // A partitioned leader does not know that it was replaced, and briefly keeps triggering
  // schedules.
  void world.sleep(4_900).then(() => world.fault.partition("leader", { forMs: 3_000 }));
}

test("[SCH-1] [SCH-18] each scheduled run is triggered once despite crashes and leader changes", async () => {
  const { leaderChanges } = await simulate({ ...SIMULATION, runs: 3 * EFFORT_FACTOR }, scenario);
  assert.ok(leaderChanges > 0);
});

type Bug = (tx: Tx, step: ScheduleStep, state: ScheduleState) => ScheduleStep;

const BUGS: readonly (readonly [kind: string, title: string, bug: Bug])[] = [
  [
    "work",
    "a claim does not check that its time is unclaimed",
    (_, step, { last }) => (step.do === "claim" ? { ...step, last } : step),
  ],
  [
    "addTo",
    "storing the schedule again erases its last firing",
    (tx, step, state) => {
      if (step.do === "define" && state.added !== undefined)
        tx.put(step.key as Bytes, scheduleState.encode({ ...state, last: state.last - 1 }));
      return step;
    },
  ],
];

for (const [kind, title, bug] of BUGS)
  test(`[SCH-1] [SCH-18] the simulator finds an injected bug that triggers a run twice: ${title}`, async (t) => {
    const run = scheduleSteps.run.bind(scheduleSteps);
    t.after(() => void (scheduleSteps.run = run));
    scheduleSteps.run = (tx, steps) =>
      steps.flatMap((step) => {
        const kv = tx.get(step.key as Bytes);
        return run(tx, [kv === undefined ? step : bug(tx, step, scheduleState.decode(kv))]);
      });
    await assert.rejects(
      simulate({ ...SIMULATION, runs: 100 }, scenario),
      new RegExp(`fired twice: ${kind}`),
    );
  });
