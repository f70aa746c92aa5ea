/** Tests the planned times that become due during a run, an extra run, or an outage in a run. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ScheduleOptions } from "../../../../src/mechanisms/assignment/schedule/plan.ts";
import { schedule as scheduleOf } from "../../../../src/mechanisms/assignment/schedule/schedule.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { observed } from "../../handlers/observed.ts";
import { ScheduleStore } from "./fixture.ts";

type Policy = Pick<ScheduleOptions, "overlap" | "misfire"> & { readonly everyMs?: number };

/** Starts a schedule for each second. Returns the planned times that begin, in seconds. */
async function start(
  { q, clock }: Virtual,
  how: "work" | "addTo",
  policy: Policy,
  msOf: (second: number) => number,
  signal?: AbortSignal,
): Promise<number[]> {
  const [ran, zero] = [[] as number[], clock.now().getTime() - clock.elapsedMs];
  const work = async (run: { plannedAt?: Date | undefined; signal: AbortSignal }) => {
    const second = (Number(run.plannedAt) - zero) / 1_000;
    ran.push(second);
    const aborted = new Promise((resolve) => run.signal.addEventListener("abort", resolve));
    await Promise.race([clock.sleep(msOf(second)), aborted]);
    run.signal.throwIfAborted();
  };
  const schedule = q.schedule("s", { everyMs: 1_000, overlap: "skip", ...policy });
  if (how === "work") schedule.work(work, { signal, drainMs: 0 });
  else {
    await schedule.addTo("jobs", null);
    q.queue("jobs").work(work);
  }
  await clock.settle();
  return ran;
}

for (const [misfire, expected] of [
  ["all", [1, 2, 3, 4, 5, 6, 7]],
  ["latest", [1, 6, 7]],
] as const)
  test(`[SCH-8] [SCH-9] misfire ${misfire} applies to an outage that began during a run`, async () => {
    await using world = await virtual();
    const stop = new AbortController();
    await start(world, "work", { misfire }, () => 9_000, stop.signal);
    await world.clock.advance(1_100);
    stop.abort();
    await world.clock.advance(5_200);
    const ran = await start(world, "work", { misfire }, () => 0);
    await world.clock.advance(1_000);
    assert.deepEqual(ran, expected);
  });

test("[SCH-9] a schedule whose runs are longer than its interval catches up after an outage", async () => {
  await using world = await virtual();
  const stop = new AbortController();
  await start(world, "work", { misfire: "all" }, () => 0, stop.signal);
  stop.abort();
  await world.clock.advance(3_200);
  const ran = await start(world, "work", { misfire: "all" }, () => 2_500);
  await world.clock.advance(11_000);
  assert.deepEqual(ran, [1, 2, 3, 11, 14]);
});

for (const how of ["work", "addTo"] as const) {
  test(`[SCH-21] [SCH-25] with ${how}, a slow extra run makes no planned time be skipped`, async () => {
    await using world = await virtual();
    const ran = await start(world, how, {}, (second) => (second === 1.5 ? 3_200 : 0));
    await world.clock.advance(1_500);
    await world.q.schedule("s").runNow();
    await world.clock.advance(5_000);
    assert.deepEqual(ran, [1, 1.5, 2, 3, 4, 5, 6]);
  });

  test(`[SCH-25] with ${how}, runNow is next even if a planned time is always due`, async () => {
    await using world = await virtual();
    const ran = await start(world, how, { overlap: "wait" }, () => 2_000);
    await world.clock.advance(1_500);
    await world.q.schedule("s").runNow();
    await world.clock.advance(3_000);
    assert.deepEqual(ran, [1, 1.5]);
  });
}

test("[SCH-25] new times do not drop the request of runNow", async () => {
  await using world = await virtual();
  const ran = await start(world, "work", {}, () => 2_000);
  await world.clock.advance(1_500);
  await world.q.schedule("s").runNow();
  const stop = new AbortController();
  world.q.schedule("s", { everyMs: 60_000 }).work(() => {}, { signal: stop.signal });
  await world.clock.settle();
  stop.abort();
  await world.clock.advance(3_000);
  assert.deepEqual(ran, [1, 1.5]);
});

test("[SCH-19] short jobs that wait for each other do not take a second each", async () => {
  await using world = await virtual();
  const ran = await start(world, "addTo", { overlap: "wait" }, () => 0);
  const now = world.clock.now().getTime();
  await world.q.schedule("s").backfill(new Date(now - 5_000), new Date(now - 1_000));
  await world.clock.advance(900);
  assert.deepEqual(ran, [-5, -4, -3, -2, -1]);
});

test("[SCH-20] a run that its worker has released becomes a job after a change to addTo", async () => {
  await using world = await virtual();
  const stop = new AbortController();
  await start(world, "work", {}, () => 9_000, stop.signal);
  await world.clock.advance(1_500);
  const ran = await start(world, "addTo", {}, () => 0);
  await world.clock.advance(1_000);
  assert.deepEqual(ran, []);
  stop.abort();
  await world.clock.advance(700);
  assert.deepEqual(ran, [1, 3]);
  assert.equal((await world.q.schedule("s").explain()).running, undefined);
});

test("[SCH-21] a regular run that a backfill has delayed skips no time", async () => {
  await using world = await virtual();
  const zero = world.clock.now().getTime();
  const ran = await start(world, "work", {}, () => 750);
  await world.q.schedule("s").backfill(new Date(zero - 3_000), new Date(zero - 1_000));
  await world.clock.advance(12_500);
  assert.deepEqual([ran.filter((second) => second > 0).length, ran.length], [12, 15]);
});

for (const change of ["a pause", "naming the default time zone"])
  test(`[SCH-8] [SCH-10] ${change} keeps the times that misfire all owes`, async () => {
    await using world = await virtual();
    const [{ q, clock }, stop, ran] = [world, new AbortController(), [] as number[]];
    const [options, isPause] = [
      { cron: "* * * * * *", misfire: "all" } as const,
      change === "a pause",
    ];
    q.schedule("s", options).work(() => {}, { signal: stop.signal });
    await clock.advance(500);
    stop.abort();
    await clock.advance(2_000);
    if (isPause) await q.schedule("s").pause();
    await clock.advance(1_000);
    await q.schedule("s").resume();
    q.schedule("s", isPause ? options : { ...options, timeZone: "UTC" }).work(({ plannedAt }) =>
      ran.push(plannedAt.getUTCSeconds()),
    );
    await clock.advance(1_000);
    assert.deepEqual(ran, isPause ? [1, 2, 4] : [1, 2, 3, 4]);
  });

test("[SCH-20] a job in a queue without workers does not stop a schedule that has changed to work", async () => {
  await using world = await virtual();
  const [schedule, ran] = [world.q.schedule("s", { everyMs: 100_000 }), [] as Date[]];
  await schedule.addTo("jobs", null);
  await world.clock.advance(150_000);
  schedule.work(({ plannedAt }) => ran.push(plannedAt));
  await world.clock.advance(200_000);
  assert.equal(ran.length, 2);
  assert.equal((await world.q.queue("jobs").explain()).ready, 0, "it could overlap a later run");
  assert.equal((await schedule.explain()).skipped?.why, "missed");
});

test("[SCH-21] one slow run among the delayed ones skips only the times that it overlaps", async () => {
  await using world = await virtual();
  const msOf = (second: number): number => ({ 0.5: 5_000, 4: 1_100 })[second] ?? 700;
  const ran = await start(world, "work", {}, msOf);
  await world.clock.advance(500);
  await world.q.schedule("s").runNow();
  await world.clock.advance(20_000);
  assert.deepEqual(ran.slice(0, 12), [0.5, 1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12]);
});

for (const how of ["work", "addTo"] as const)
  for (const misfire of ["all", "latest"] as const)
    test(`[SCH-7] [SCH-22] with ${how}, new times keep a backfill and what misfire ${misfire} owes`, async () => {
      await using world = await virtual();
      const [stop, zero] = [new AbortController(), world.clock.now().getTime()];
      await start(world, "work", { misfire }, () => 0, stop.signal);
      stop.abort();
      await world.clock.advance(2_500);
      await world.q.schedule("s").backfill(new Date(zero - 3_000), new Date(zero - 1_000));
      const ran = await start(world, how, { misfire, everyMs: 2_000 }, () => 0);
      await world.clock.advance(3_000);
      const { skipped } = await world.q.schedule("s").explain();
      assert.deepEqual(ran, [...(misfire === "all" ? [1] : []), 2, -3, -2, -1, 4.5]);
      assert.equal(skipped?.why, misfire === "all" ? undefined : "missed");
    });

test("[SCH-26] trouble names the job of a former queue while it holds up the schedule", async () => {
  await using world = await virtual();
  const [{ q, clock }, schedule] = [world, world.q.schedule("s", { everyMs: 50_000 })];
  await schedule.addTo("jobs", null);
  q.queue("jobs").work(() => clock.sleep(130_000));
  await clock.advance(60_000);
  schedule.work(() => {});
  await clock.advance(100_000);
  assert.match((await schedule.explain()).trouble ?? "", /job s@\S+ of queue jobs/);
  await clock.advance(50_000);
  assert.equal((await schedule.explain()).trouble, undefined);
});

test("[SCH-10] a retry waits for resume, and explain says that it waits", async () => {
  await using world = await virtual();
  const schedule = world.q.schedule("s", { delayMs: 1_000 });
  schedule.work(({ attempt }) => assert.equal(attempt, 2), { onError: () => {} });
  await world.clock.advance(1_500);
  await schedule.pause();
  await world.clock.advance(5_000);
  assert.match((await schedule.explain()).summary, /waits for attempt 2/);
  await schedule.resume();
  await world.clock.advance(100);
  assert.equal((await schedule.explain()).last?.ok, true);
});

test("[SCH-8] a run that is released at its planned time does not turn an outage into an overlap", async () => {
  const store = new ScheduleStore(0);
  store.define({ everyMs: 250 });
  store.store.now = 250;
  await store.claim("a");
  store.step({ do: "end", claim: "a", how: "release" });
  await store.runsUntil(850);
  assert.deepEqual(store.ran, [250, 750]);
});

test("[SCH-7] a ninth change of times that have not caught up logs the runs that it skips", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q, "standardError");
  const warnings = state.lines;
  for (let change = 0; change <= 9; change++) {
    assert.equal(warnings.length, 0);
    const schedule = scheduleOf(on, "s", { everyMs: 1_000 + change, misfire: "all" });
    await schedule.addTo("jobs", null);
    await schedule.pause();
    await world.clock.advance(2_500);
  }
  assert.match(warnings.join(), /skipped the runs from \S+01\.000Z to \S+02\.000Z/);
});

test("[SCH-21] a pause between two checks of a job still skips the time that the job overlaps", async () => {
  await using world = await virtual();
  const ran = await start(world, "addTo", { misfire: "all" }, (second) => (second < 2 ? 2_500 : 0));
  const [{ clock }, schedule] = [world, world.q.schedule("s")];
  await clock.advance(153);
  await schedule.runNow();
  await clock.advance(4_877);
  await schedule.pause();
  await clock.advance(1_613);
  await schedule.resume();
  await clock.advance(1_000);
  assert.deepEqual(ran, [0.153, 1, 2, 7]);
});

test("[SCH-21] a delayed job that is just shorter than the interval skips no time", async () => {
  await using world = await virtual();
  const ran = await start(world, "addTo", {}, (second) => (second < 2 ? 916 : 0));
  await world.clock.advance(446);
  await world.q.schedule("s").runNow();
  await world.clock.advance(4_000);
  assert.deepEqual(ran, [0.446, 1, 2, 3, 4]);
});

for (const mayWrite of [true, false])
  test(`[SCH-20] a schedule leaves a queue without workers that it may ${mayWrite ? "write" : "only read"}`, () => {
    const [schedule, times] = [new ScheduleStore(0), { everyMs: 100_000 }];
    const { store } = schedule;
    const former = (): unknown[] => [...store.kvs].filter(([key]) => key.startsWith("q/old/"));
    const target = { queue: "old", schedule: "p", job: { payload: null, retry: { attempts: 1 } } };
    schedule.addTo(times, { overlap: "skip", target });
    store.tick(100_000);
    const before = former();
    store.mayWrite = (key) => mayWrite || !key.startsWith("q/old/");
    schedule.addTo(times, { overlap: "skip" });
    store.tick(100_000);
    assert.deepEqual(schedule.jobs, [200_000]);
    if (mayWrite) assert.notDeepEqual(former(), before, "the job is cancelled");
    else assert.deepEqual(former(), before);
  });

for (const how of ["work", "addTo"] as const)
  test(`[SCH-25] with ${how}, the wait for runNow does not make a due time missed`, async () => {
    await using world = await virtual();
    const policy = { everyMs: 200_000, overlap: "wait", misfire: "skip" } as const;
    const ran = await start(world, how, policy, (second) => (second === 200 ? 210_000 : 90_000));
    await world.clock.advance(300_000);
    await world.q.schedule("s").runNow();
    await world.clock.advance(220_000);
    assert.deepEqual(ran, [200, 300, 400]);
  });

for (const [misfire, expected] of [
  ["latest", [0, 300, 400, 500]],
  ["skip", [0, 400, 500]],
  ["all", [0, 100, 200, 300, 400, 500]],
] as const)
  test(`[SCH-21] misfire ${misfire} applies while the job of runNow waits, and not while it runs`, async () => {
    await using world = await virtual();
    const policy = { everyMs: 100_000, overlap: "skip", misfire } as const;
    await world.q.schedule("s", policy).addTo("jobs", null);
    await world.q.schedule("s").runNow();
    await world.clock.advance(380_000);
    const ran = await start(world, "addTo", policy, (second) => (second === 0 ? 190_000 : 0));
    await world.clock.advance(200_000);
    assert.deepEqual(ran, expected);
  });

test("[SCH-21] a job of runNow that waits for a busy worker skips no time", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ran, zero] = [[] as number[], clock.now().getTime()];
  await q.queue("jobs").add("slow");
  q.queue("jobs").work(
    async ({ plannedAt }) => {
      if (plannedAt === undefined) await clock.sleep(180_000);
      else ran.push((Number(plannedAt) - zero) / 1_000);
    },
    { concurrency: 1 },
  );
  await clock.advance(1_000);
  await q.schedule("s", { everyMs: 100_000, overlap: "skip", misfire: "skip" }).addTo("jobs", null);
  await q.schedule("s").runNow();
  await clock.advance(220_000);
  assert.deepEqual(ran, [1, 101, 201]);
});

for (const tenant of [undefined, "ann"])
  test(`[SCH-21] misfire applies while the job of runNow waits for a paused ${tenant ? "tenant" : "queue"}`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const [jobs, ran, zero] = [q.queue("jobs"), [] as number[], clock.now().getTime()];
    jobs.work(({ plannedAt }) => void ran.push((Number(plannedAt) - zero) / 1_000));
    await jobs.pause(tenant ? { tenant } : {});
    const policy = { everyMs: 100_000, overlap: "skip", misfire: "skip" } as const;
    await q.schedule("s", policy).addTo("jobs", null, { tenant });
    await q.schedule("s").runNow();
    await clock.advance(380_000);
    await jobs.resume(tenant ? { tenant } : {});
    await clock.advance(50_000);
    assert.deepEqual(ran, [0, 400]);
  });
