/** Tests which definition of a schedule is in force through deployments, in virtual time. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import type { Quorate, ScheduleOptions } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";

const DAY_MS = 86_400_000;
const START = Date.parse("2026-01-01T00:00:00Z");
const at = (second: number) => ({ at: new Date(START + second * 1_000) });
const every = (seconds: number) => ({ cron: `*/${seconds} * * * * *` });
const [OLD, NEW, NEWER] = [every(10), every(15), every(20)];
/** What the guide promises for a rollback. */
const ROLLBACK_MS = 25_100;

async function assertInForce(q: Quorate, times: object, name = "s"): Promise<void> {
  const { policy } = await q.schedule(name).explain();
  assert.deepEqual(policy, { ...policy, ...times });
}

async function countKeys({ commitment }: Quorate): Promise<number> {
  const range = { key: utf8("schedule/"), end: utf8("schedule0"), countOnly: true };
  return (await commitment.keyspace.call({ kind: "range", ...range })).count;
}

function deploymentOf(world: Virtual, how: "work" | "addTo") {
  const { q, clock } = world;
  const ran: number[] = [];
  const run = ({ plannedAt }: { readonly plannedAt?: Date | undefined }): void =>
    void ran.push((Number(plannedAt) - START) / 1_000);
  q.queue("jobs").work(run);
  const start = async (options: ScheduleOptions) => {
    const pod = await world.another("pod");
    const schedule = pod.q.schedule("s", options);
    if (how === "work") schedule.work(run).done.catch(() => {});
    else await schedule.addTo("jobs", null);
    await clock.advance(1);
    return { ...pod, close: () => clock.runUntil(pod.q.close()) };
  };
  const expectAfter = async (ms: number, times: object): Promise<void> => {
    await clock.advance(ms);
    await assertInForce(q, times);
  };
  return { ran, start, expectAfter };
}

describe("the definitions of workers", () => {
  test(`[SCH-27] old, new, one old pod again, rollback and newer run each time once`, async () => {
    await using world = await virtual({ strict: true });
    const { ran, start, expectAfter } = deploymentOf(world, "work");
    const old = await start(OLD);
    await expectAfter(22_000, OLD);
    const [first, second] = [await start(NEW), await start(NEW)];
    await old.close();
    await expectAfter(30_000, NEW);
    await start(OLD);
    await first.close();
    await expectAfter(61_000, NEW);
    await second.close();
    await expectAfter(ROLLBACK_MS, OLD);
    await expectAfter(15_000, OLD);
    const newer = await start(NEWER);
    await expectAfter(30_000, NEWER);
    assert.deepEqual(ran, [10, 20, 30, 45, 60, 75, 90, 105, 120, 140, 150, 160, 180]);
    await start(OLD);
    newer.kill();
    await expectAfter(ROLLBACK_MS, OLD);
    assert.equal(new Set(ran).size, ran.length);
  });

  test(`[SCH-27] an outage that ends all sessions brings no old definition back`, async () => {
    await using world = await virtual();
    const { start, expectAfter } = deploymentOf(world, "work");
    const pods = [await start(OLD), await start(NEW), await start(OLD)];
    pods.forEach((pod, index) => pod.pause(index === 1 ? 70_000 : 60_000));
    await expectAfter(60_000, NEW);
    await start(OLD);
    for (const _ of upTo(12)) await expectAfter(4_000, NEW);
  });

  for (const single of [at(1), { delayMs: 1_000 }])
    test(`[SCH-29] neither an old pod nor a rollback repeats a run with ${Object.keys(single)[0]}`, async () => {
      await using world = await virtual();
      const { ran, start, expectAfter } = deploymentOf(world, "work");
      await start(single);
      await world.clock.advance(2_000);
      const next = await start(at(3_600));
      await start(single);
      await expectAfter(40_000, at(3_600));
      await next.close();
      await expectAfter(40_000, at(1));
      for (const times of [at(3_600), at(1)]) await world.q.schedule("s").setPolicy(times);
      await expectAfter(5_000, at(1));
      assert.deepEqual(ran, [1]);
    });

  for (const [everyMs, forMs, runs] of [
    [900_000, 10_000, [100, 200, 300]],
    [900_000, 60_000, [100, 200, 300]],
    [70_000, 60_000, [100, 190, 300]],
  ] as const)
    test(`[SCH-29] an interval continues after ${forMs} ms of a release with ${everyMs}`, async () => {
      await using world = await virtual({ strict: true });
      const { ran, start, expectAfter } = deploymentOf(world, "work");
      const old = { everyMs: 100_000, misfire: "all" } as const;
      await start(old);
      await expectAfter(119_999, old);
      const canary = await start({ everyMs });
      await start(old);
      await expectAfter(forMs, { everyMs });
      await canary.close();
      await expectAfter(190_000 - forMs, old);
      assert.deepEqual(ran, runs);
    });

  test(`[SCH-29] an interval continues when its release returns after a rollback`, async () => {
    await using world = await virtual({ strict: true });
    const { ran, start, expectAfter } = deploymentOf(world, "work");
    const [old, fresh] = [{ everyMs: 900_000 }, { everyMs: 100_000 }];
    await start(old);
    const first = await start(fresh);
    await start(old);
    await first.close();
    await expectAfter(40_000, old);
    await start(fresh);
    await expectAfter(170_000, fresh);
    assert.deepEqual(ran.map(Math.round), [100, 200]);
  });

  for (const [moved, runs] of [
    [10, [10]],
    [-900, [100]],
  ] as const)
    test(`[SCH-29] a single run that is moved to ${moved} and rolled back runs once`, async () => {
      await using world = await virtual();
      const { ran, start } = deploymentOf(world, "work");
      await (await start(at(100))).close();
      const next = await start({ ...at(moved), misfire: "skip" });
      await start(at(100));
      await world.clock.advance(20_000);
      await next.close();
      await world.clock.advance(90_000);
      assert.deepEqual(ran, runs);
    });

  for (const [wrong, releases] of [
    ["a run that is over", [at(1), at(200), at(1), at(200)]],
    ["a delay that is over", [1_000, 170_000, 1_000, 170_000].map((delayMs) => ({ delayMs }))],
    ["a past date", [at(1), at(200), at(-900), at(200)]],
    ["a time that has run", [at(1), at(200), { ...at(1), misfire: "all" }, at(200)]],
  ] as const)
    test(`[SCH-27] a single run returns after a release with ${wrong}`, async () => {
      await using world = await virtual();
      const { ran, start } = deploymentOf(world, "work");
      let before: Awaited<ReturnType<typeof start>> | undefined;
      for (const times of releases) {
        const pod = await start(times);
        await before?.close();
        await world.clock.advance(30_000);
        before = pod;
      }
      await world.clock.advance(90_000);
      assert.deepEqual(ran.map(Math.round), [1, 200]);
    });

  test(`[SCH-12] a postponed run that has run after a rollback does not run again`, async () => {
    await using world = await virtual();
    const { ran, start } = deploymentOf(world, "work");
    let before: Awaited<ReturnType<typeof start>> | undefined;
    for (const times of [at(100), at(300), at(100), at(300)]) {
      const pod = await start(times);
      await before?.close();
      await world.clock.advance(40_000);
      before = pod;
    }
    await world.clock.advance(200_000);
    assert.deepEqual(ran, [100]);
  });

  for (const first of [at(200), { delayMs: 200_000 }])
    for (const further of [at(300), { everyMs: 900_000 }])
      test(`[SCH-27] a moved run with ${Object.keys(first)[0]} stays ended after a release with ${Object.keys(further)[0]} and a rollback`, async () => {
        await using world = await virtual();
        const { ran, start } = deploymentOf(world, "work");
        for (const times of [first, at(40), further, first]) {
          const pod = await start(times);
          await world.clock.advance(30_000);
          await pod.close();
        }
        assert.deepEqual((await world.q.schedule("s").explain()).next, []);
        await start({ ...first, misfire: "all" });
        await world.clock.advance(200_000);
        await start(at(400));
        await world.clock.advance(100_000);
        assert.deepEqual(ran, [40, 400]);
      });

  for (const isSet of [false, true])
    test(`[SCH-27] a rollback keeps a single run that ${isSet ? "setPolicy" : "a release"} has planned again`, async () => {
      await using world = await virtual();
      const { ran, start } = deploymentOf(world, "work");
      const release = async (options: ScheduleOptions) => {
        const pod = await start(options);
        await world.clock.advance(20_000);
        await pod.close();
      };
      for (const times of [at(200), at(30)]) await release(times);
      const again = { ...at(200), misfire: "all" } as const;
      if (isSet) await world.q.schedule("s").setPolicy(again);
      await release(isSet ? at(300) : again);
      await start(at(200));
      await world.clock.advance(300_000);
      assert.deepEqual(ran, [30, 200]);
    });

  test(`[SCH-27] a rollback that overtakes another ends with its own definition`, async () => {
    await using world = await virtual();
    const { start, expectAfter } = deploymentOf(world, "work");
    for (const times of [OLD, NEW]) await (await start(times)).close();
    const [newer, between] = [await start(NEWER), await start(NEW), await start(OLD)];
    await newer.close();
    await expectAfter(40_000, NEW);
    await between.close();
    await expectAfter(ROLLBACK_MS, OLD);
  });

  test(`[SCH-30] a pod that restarts undoes none of many calls of setPolicy`, async () => {
    await using world = await virtual({ strict: true });
    const { start, expectAfter } = deploymentOf(world, "work");
    await start(OLD);
    for (const n of upTo(12)) await world.q.schedule("s").setPolicy(every(30 + n));
    await start(OLD);
    await expectAfter(0, every(41));
  });

  test(`[SCH-30] setPolicy stays until a new definition appears`, async () => {
    await using world = await virtual({ strict: true });
    const { start, expectAfter } = deploymentOf(world, "work");
    await start(OLD);
    for (const duplicate of [false, true])
      assert.deepEqual(await world.q.schedule("s", NEW).setPolicy(), { ok: true, duplicate });
    await start(OLD);
    await expectAfter(60_000, { ...NEW, overlap: "skip" });
    await start(NEWER);
    await expectAfter(0, NEWER);
    const wrong = { overlap: "allow" } as const;
    await assert.rejects(world.q.schedule("s").setPolicy({ ...OLD, ...wrong }), /INVALID/);
    await world.q.schedule("s").delete();
    await world.clock.advance(10_000);
    assert.equal(await countKeys(world.q), 0);
  });
});

test("[SCH-27] workers that kept running take over from a worker that was stopped", async () => {
  await using world = await virtual();
  const { start, expectAfter } = deploymentOf(world, "work");
  await start(OLD);
  const stop = new AbortController();
  world.q.schedule("s", NEW).work(() => {}, { signal: stop.signal });
  await expectAfter(40_000, NEW);
  stop.abort();
  await expectAfter(ROLLBACK_MS, OLD);
});

test("[SCH-29] explain shows a single run as skipped if a later time has begun", async () => {
  await using world = await virtual();
  const { start, expectAfter } = deploymentOf(world, "addTo");
  await start(OLD);
  await expectAfter(12_000, OLD);
  await start(at(5));
  assert.deepEqual((await world.q.schedule("s").explain()).skipped?.firstAt, at(5).at);
});

test("[SCH-18] addTo stores a schedule while its queue is full", async () => {
  await using world = await virtual();
  const options = { tenant: String, maxWaiting: 1, perTenant: { maxWaiting: 1 } };
  await world.q.queue("jobs", options).add("a");
  assert.ok((await world.q.schedule("s", OLD).addTo("jobs", "a", { tenant: "a" })).ok);
});

test("[SCH-18] addTo with the name of a queue needs what the queue's policy needs", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.queue("jobs", { key: String }).add(1);
  await assert.rejects(q.schedule("s", at(1)).addTo("jobs", 2), /INVALID.*needs a key/);
  await q.schedule("s", at(1)).addTo("jobs", 2, { key: "1" });
  await clock.advance(2_000);
  assert.equal((await q.queue("jobs").explain()).parked, 1);
});

test("[SCH-30] a delay that is over begins again for another job", async () => {
  await using world = await virtual({ strict: true });
  const ran: unknown[] = [];
  world.q.queue("jobs").work(({ payload }) => void ran.push(payload));
  const store = async (payload: string, replace: boolean, ms = 2_000) => {
    const { q } = await world.another("pod");
    const reply = await q.schedule("s", { delayMs: 1_000 }).addTo("jobs", payload, { replace });
    await world.clock.advance(ms);
    return reply;
  };
  await store("draft", true, 600);
  await store("first", true, 600);
  assert.deepEqual(ran, ["first"]);
  await store("second", true);
  assert.deepEqual(await store("second", true), { ok: true, duplicate: true });
  await world.q.schedule("s").setPolicy({ delayMs: 1_000, misfire: "all" });
  await store("second", false);
  await store("third", false);
  assert.deepEqual(ran, ["first", "second", "third"]);
});

for (const call of ["setPolicy", "replace"])
  for (const afterMs of [5_000, 15_000])
    test(`[SCH-30] ${call} with the policy from explain keeps a delay after ${afterMs} ms`, async () => {
      await using world = await virtual();
      const { ran, start } = deploymentOf(world, call === "replace" ? "addTo" : "work");
      await start({ delayMs: 10_000 });
      await world.clock.advance(afterMs);
      const { policy = assert.fail("no policy") } = await world.q.schedule("s").explain();
      const edited = world.q.schedule("s", { ...policy, misfire: "all" });
      await (call === "replace"
        ? edited.addTo("jobs", null, { replace: true })
        : edited.setPolicy());
      await world.clock.advance(20_000);
      await start({ delayMs: 10_000, misfire: "skip" });
      await world.clock.advance(20_000);
      assert.deepEqual(ran, [10]);
    });

test("[SCH-27] the worker of a single run ends, although its policy has changed during the run", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let hasEnded = false;
  const worker = q.schedule("s", at(1)).work(() => clock.sleep(10_000));
  void worker.done.then(() => (hasEnded = true));
  await clock.advance(2_000);
  await q.schedule("s").setPolicy({ ...at(1), retry: { attempts: 10 } });
  await clock.advance(60_000);
  assert.ok(hasEnded);
});

for (const runMs of [1, 90_000])
  test(`[SCH-12] a worker with runs of ${runMs} ms stops, although its deleted schedule is stored again at once`, async () => {
    await using world = await virtual();
    const [{ q, clock }, pod] = [world, await world.another("pod")];
    await q.schedule("s", NEWER).addTo("jobs", null);
    let hasEnded = false;
    const worker = pod.q.schedule("s", OLD).work(() => pod.sleep(runMs));
    void worker.done.then(() => (hasEnded = true));
    await clock.advance(12_000);
    pod.pause(50);
    await q.schedule("s").delete();
    await q.schedule("s", NEW).addTo("jobs", null);
    await clock.advance(120_000);
    await assertInForce(q, NEW);
    assert.ok(hasEnded);
  });

test("[SCH-28] the last addTo wins at once, and nothing changes when a pod stops", async () => {
  await using world = await virtual({ strict: true });
  const { start, expectAfter } = deploymentOf(world, "addTo");
  const [monday, tuesday] = [at(1_000), at(2_000)];
  const pods = [];
  for (const times of [monday, tuesday, monday]) {
    pods.push(await start(times));
    await expectAfter(0, times);
  }
  for (const pod of pods) {
    await pod.close();
    await expectAfter(60_000, monday);
  }
  assert.equal(await countKeys(world.q), 1);
});

test("[SCH-28] a worker that starts replaces addTo, and one that kept running does not", async () => {
  await using world = await virtual({ strict: true });
  const { start, expectAfter } = deploymentOf(world, "work");
  await start(OLD);
  await world.q.schedule("s", NEW).addTo("jobs", null);
  await expectAfter(60_000, NEW);
  await start(OLD);
  await expectAfter(0, OLD);
});

test("[SCH-27] after a deployment, the workers repeat their definition no more", async (t) => {
  await using world = await virtual();
  const { start } = deploymentOf(world, "work");
  const old = await start({ everyMs: 3_600_000 });
  const fresh = await start({ everyMs: 7_200_000 });
  await world.clock.advance(30_000);
  await old.close();
  await world.clock.advance(30_000);
  const { mock } = t.mock.method(fresh.q.commitment.keyspace, "run");
  await world.clock.advance(60_000);
  assert.equal(mock.callCount(), 0);
});

for (const how of ["work", "addTo"] as const)
  test(`[SCH-12] ${how}: a schedule with at expires a week after its run, and does not run again`, async () => {
    await using world = await virtual({ strict: true });
    const { ran, start } = deploymentOf(world, how);
    await start(at(10));
    await world.clock.advance(6 * DAY_MS);
    await assertInForce(world.q, at(10));
    await world.clock.advance(2 * DAY_MS);
    assert.equal(await countKeys(world.q), 0);
    await start(at(10));
    await world.clock.advance(1_000);
    assert.equal((await world.q.schedule("s").explain()).skipped?.why, "missed");
    await world.clock.advance(8 * DAY_MS);
    assert.deepEqual([ran, await countKeys(world.q)], [[10], 0]);
  });

test("[SCH-12] a schedule that is planned again after its run does not expire", async () => {
  await using world = await virtual({ strict: true });
  const { ran, start } = deploymentOf(world, "addTo");
  await start(at(10));
  await world.clock.advance(DAY_MS);
  await start(at(10 * 86_400));
  await world.clock.advance(10 * DAY_MS);
  assert.deepEqual(ran, [10, 10 * 86_400]);
});
