/** Tests what an operator needs from a schedule: an extra run, and a report of trouble. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { fill, withSmallStore } from "../../../store/capacity/small-store.ts";
import { keysOf, upTo } from "../../../support/shorthands.ts";

const MINUTE_MS = 60_000;
const HOURLY = { cron: "0 * * * *" };
const timeOf = (at: Date): string => at.toISOString().slice(11, 16);

test("[SCH-25] runNow adds one run after the one in progress, and the planned times stay", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const ran: string[] = [];
  let finish = (): void => {};
  for (const pod of [q, (await world.another("b")).q])
    pod.schedule("report", HOURLY).work(async ({ plannedAt }) => {
      if (ran.push(timeOf(plannedAt)) === 1) await new Promise<void>((end) => (finish = end));
    });
  await clock.advance(62 * MINUTE_MS);
  const first = await q.schedule("report").runNow();
  assert.ok(first.ok && !first.duplicate);
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual(await q.schedule("report").runNow(), { ...first, duplicate: true });
  const { holders, trouble } = await q.schedule("report").explain();
  assert.deepEqual([ran, holders.length, trouble], [["01:00"], 1, undefined]);
  finish();
  await clock.advance(60 * MINUTE_MS);
  assert.deepEqual(ran, ["01:00", "01:02", "02:00"]);
});

test("[SCH-26] a schedule is in trouble from a failed run until a run succeeds", async () => {
  await using world = await virtual();
  const report = world.q.schedule("report", { ...HOURLY, retry: { attempts: 1 } });
  const errors = [new Error("disk full")];
  report.work(() => (errors.length > 0 ? Promise.reject(errors.pop()) : undefined), {
    onError: () => {},
  });
  await world.clock.advance(65 * MINUTE_MS);
  assert.match((await report.explain()).trouble ?? "", /^the last run failed: .*disk full$/);
  await report.runNow();
  await world.clock.advance(1_000);
  const { summary, trouble } = await report.explain();
  assert.equal(trouble, undefined);
  assert.match(
    summary,
    /^cron 0 \* \* \* \* \(UTC\); next 2026-01-01T02:00:00.000Z; last .* done$/,
  );
});

test("[SCH-26] a run that no worker starts for a minute is overdue, unless the schedule is paused", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [report, stop] = [q.schedule("report", HOURLY), new AbortController()];
  report.work(() => {}, { signal: stop.signal });
  await clock.advance(1_000);
  stop.abort();
  const troubleAfter = async (minutes: number): Promise<string | undefined> => {
    await clock.advance(minutes * MINUTE_MS);
    return (await report.explain()).trouble;
  };
  assert.equal(await troubleAfter(60), undefined);
  assert.equal(await troubleAfter(5), "overdue by 5 min: no worker has started the run");
  await report.pause();
  assert.equal(await troubleAfter(5), undefined);
  await report.resume();
  assert.equal(await troubleAfter(5), undefined, "resume skips the times that have passed");
  await report.runNow();
  assert.match((await troubleAfter(3)) ?? "", /^overdue by 3 min/);
});

test("[HIS-67] the last runs are bounded, and successes push out no failure", async () => {
  await using world = await virtual();
  const report = world.q.schedule("report", { everyMs: 1_000, retry: { attempts: 1 } });
  const planned: Date[] = [];
  report.work(({ plannedAt }) => assert.ok(planned.push(plannedAt) > 25, "no"), {
    onError: () => {},
  });
  await world.clock.advance(70_500);
  assert.deepEqual(
    (await report.lastEnded()).map(({ plannedAt, state }) => [plannedAt, state]),
    [
      ...upTo(20).map((at) => [planned[69 - at], "done"]),
      ...upTo(20).map((at) => [planned[24 - at], "failed"]),
    ],
  );
  assert.equal((await keysOf(world.q, "schedule/report/")).length, 41);
});

test("[HIS-68] on a full store, a schedule drops its last runs and goes on", () =>
  withSmallStore(200_000, async ({ connect, clock }) => {
    const { q } = await connect();
    const report = q.schedule("report", { everyMs: MINUTE_MS });
    let runs = 0;
    report.work(() => void runs++);
    await clock.sleep(2.5 * MINUTE_MS);
    assert.equal((await report.lastEnded()).length, 2);
    await fill((at) => q.kv.put(`filler/${at}`, "x".repeat(1_000)));
    await clock.sleep(2 * MINUTE_MS);
    assert.deepEqual([runs, await report.lastEnded()], [4, []]);
  }));

test("[HIS-67] other jobs of a busy queue do not hide the failed runs that it keeps", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  const report = world.q.schedule("reports/ü", HOURLY);
  await report.addTo("jobs", 0);
  for (const hour of upTo(22)) {
    await world.clock.advance(60 * MINUTE_MS + 1);
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", `no ${hour}`, { final: true });
  }
  const runs = await report.lastEnded();
  assert.equal(runs.length, 22);
  jobs.work(() => {});
  await jobs.addMany(upTo(60).map((payload) => ({ payload })));
  await world.clock.advance(1_000);
  assert.deepEqual(await report.lastEnded(), runs.slice(0, 20));
});

test("[HIS-67] a busy queue keeps the runs of a schedule that has recovered, beside a frequent one", async () => {
  await using world = await virtual();
  const [jobs, report] = [world.q.queue<number>("jobs"), world.q.schedule('re"ports/ü', HOURLY)];
  await report.addTo("jobs", 1);
  await world.q.schedule("often", { everyMs: MINUTE_MS }).addTo("jobs", 0);
  let runs = 0;
  jobs.work(({ payload }) => void (runs += payload));
  await world.clock.advance(2 * 60 * MINUTE_MS + 1_000);
  await jobs.addMany(upTo(120).map((at) => ({ payload: 0, id: `${at}@2026-01-01T00:00:00.000Z` })));
  for (const at of upTo(120))
    await world.q.schedule(["reminder", at], { delayMs: 1_000 }).addTo("jobs", 0);
  await world.clock.advance(30 * MINUTE_MS);
  const states = (await report.lastEnded()).map(({ state }) => state);
  assert.deepEqual([runs, states], [2, ["done", "done"]]);
  assert.equal((await jobs.lastEnded()).length, 50);
});

test("[SCH-26] after a change to addTo, the next job ends the trouble of a failed run", async () => {
  await using world = await virtual();
  const [report, stop] = [world.q.schedule("report", HOURLY), new AbortController()];
  report.work(() => assert.fail("disk full"), { signal: stop.signal, onError: () => {} });
  await world.clock.advance(65 * MINUTE_MS);
  stop.abort();
  await report.addTo("jobs", null);
  assert.match((await report.explain()).trouble ?? "", /^the last run failed/);
  await report.runNow();
  await world.clock.advance(1_000);
  assert.equal((await report.explain()).trouble, undefined);
});

test("[SCH-26] a time that waits for the previous job is overdue only if that is in a former queue", async () => {
  await using world = await virtual();
  const report = world.q.schedule("report", { everyMs: 100_000, overlap: "wait" });
  await report.addTo("jobs", null);
  world.q.queue("jobs").work(() => world.clock.sleep(260_000));
  await world.clock.advance(270_000);
  assert.equal((await report.explain()).trouble, undefined);
  await report.addTo("other", null);
  assert.match((await report.explain()).trouble ?? "", /^overdue/);
  await world.clock.advance(100_000);
});

for (const recurs of [true, false])
  test(`[HIS-67] jobs with similar ids do not hide the failure of a ${recurs ? "recurring" : "single"} run`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("jobs", { retry: { attempts: 1 } });
    const report = world.q.schedule("report", recurs ? HOURLY : { delayMs: 1_000 });
    jobs.work(() => assert.fail("no"), { onError: () => {} });
    await report.addTo("jobs", 0);
    await world.clock.advance(61 * MINUTE_MS);
    await jobs.addMany(upTo(70).map((at) => ({ payload: 0, id: `report@eu${at}` })));
    await world.clock.advance(MINUTE_MS);
    assert.equal((await report.lastEnded()).length, 1);
  });
