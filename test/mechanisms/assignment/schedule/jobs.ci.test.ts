/** Tests `addTo` and backfills in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { DEADLINE_END, DEADLINE_PREFIX } from "../../../../src/contract/deadline.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const START = Date.parse("2026-01-01T00:00:00Z");
const second = (count: number): Date => new Date(START + count * 1_000);
const secondOf = (at: Date | undefined): number => (Number(at) - START) / 1_000;
const cron = "*/10 * * * * *";

test("[SCH-18] a schedule keeps adding jobs with the queue's policy after the process that stored it dies", async () => {
  await using world = await virtual({ strict: true });
  const Mails = define.queue<string>("mails/ü", { key: (to) => to, retry: { attempts: 2 } });
  const dying = await world.another("dying");
  await dying.q.namespace("shop").schedule("grüße", { cron }).addTo(Mails, "ann");
  dying.kill();
  await world.clock.advance(35_000);
  const mails = world.q.namespace("shop").queue(Mails);
  const { ready, parked } = await mails.explain();
  assert.deepEqual([ready, parked], [1, 2]);
  const job = await mails.get("grüße@2026-01-01T00:00:20.000Z");
  assert.deepEqual([job?.payload, job?.plannedAt], ["ann", second(20)]);
  assert.ok(secondOf(job?.addedAt) < 20.01);
});

for (const [overlap, misfire, expected] of [
  ["allow", "latest", [10, 20, 30, 40]],
  ["skip", "latest", [10, 40]],
  ["wait", "latest", [10, 30, 40]],
  ["wait", "all", [10, 20, 30, 40]],
] as const)
  test(`[SCH-19] with overlap=${overlap} and misfire=${misfire}, if the first job takes 25 s, the jobs for seconds ${expected.join(", ")} run`, async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const ran: number[] = [];
    await q.schedule("long", { cron, overlap, misfire }).addTo("jobs", null);
    q.queue("jobs").work(
      async ({ plannedAt }) => {
        if (ran.push(secondOf(plannedAt)) === 1) await clock.sleep(25_000);
      },
      { concurrency: 5 },
    );
    await clock.advance(34_000);
    assert.equal(ran.length, overlap === "allow" ? 3 : 1);
    await clock.advance(11_000);
    assert.deepEqual(ran, expected);
  });

test("[SCH-20] switching a schedule between work() and addTo() neither loses nor repeats a run", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const ran: string[] = [];
  const report = q.schedule("report", { cron });
  const work = () => report.work(({ plannedAt }) => ran.push(`work ${secondOf(plannedAt)}`));
  q.queue<string>("jobs").work((job) => ran.push(`${job.payload} ${secondOf(job.plannedAt)}`));
  work();
  await clock.advance(15_000);
  for (const payload of ["old", "new"]) {
    await report.addTo("jobs", payload);
    await clock.advance(10_000);
  }
  work();
  await clock.advance(10_000);
  assert.deepEqual(ran, ["work 10", "old 20", "new 30", "work 40"]);
});

test("[SCH-7] [SCH-18] changing, pausing or deleting a schedule removes its old deadline from the store", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const recordsAfter = async (change: Promise<unknown>): Promise<number> => {
    await change;
    await clock.advance(100);
    return (
      await q.commitment.keyspace.call({ kind: "range", key: DEADLINE_PREFIX, end: DEADLINE_END })
    ).count;
  };
  const reminder = q.schedule("reminder", { at: second(20) });
  assert.equal(await recordsAfter(q.schedule("reminder", { at: second(10) }).addTo("jobs", 1)), 1);
  assert.equal(await recordsAfter(reminder.addTo("jobs", 1)), 1);
  assert.equal(await recordsAfter(reminder.pause()), 0);
  assert.equal(await recordsAfter(reminder.addTo("jobs", 2)), 0, "addTo must not resume it");
  assert.equal(await recordsAfter(reminder.resume()), 1);
  assert.equal(await recordsAfter(reminder.delete()), 0);
  await clock.advance(30_000);
  assert.equal((await q.queue("jobs").explain()).ready, 0);
});

test("[SCH-21] during a backfill, regular runs take priority and are not skipped as overlapping", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const ran: number[] = [];
  const report = q.schedule("report", { cron });
  report.work(async ({ plannedAt }) => {
    ran.push(secondOf(plannedAt));
    await clock.sleep(3_500);
  });
  await clock.advance(1_000);
  assert.deepEqual(await report.backfill(second(-45), second(3_600)), {
    ok: true,
    duplicate: false,
    count: 5,
  });
  await clock.advance(4_000);
  const { backfill } = await report.explain();
  assert.deepEqual(backfill, { firstAt: second(-40), lastAt: second(0), reachedAt: second(-30) });
  await clock.advance(22_000);
  assert.deepEqual(ran, [-40, -30, -20, 10, -10, 0, 20]);
  assert.equal((await report.explain()).backfill, undefined);
});

test("[SCH-22] during a backfill, an identical request is accepted and a different request is refused", async () => {
  await using world = await virtual();
  const report = world.q.schedule("report", { everyMs: 1_000 });
  const reason = async (from: number): Promise<string> => {
    const result = await report.backfill(second(from), second(-1));
    return result.ok ? "ok" : result.reason;
  };
  assert.equal(await reason(-5), "not-found");
  await report.addTo("jobs", null);
  await report.pause();
  assert.deepEqual([await reason(-5), await reason(-5), await reason(-9)], ["ok", "ok", "busy"]);
  await assert.rejects(reason(-20_000), /INVALID.*more than 10000/);
  await assert.rejects(reason(5), /INVALID.*from is after to/);
  await assert.rejects(reason(NaN), /INVALID.*valid Date/);
});

test("[SCH-17] addTo rejects invalid options and payloads, and stores nothing", async () => {
  await using world = await virtual();
  const { q } = world;
  const Typed = define.queue("typed", { payload: z.number() });
  const wrong = [
    undefined,
    { cron: "0 0 31 4 *" },
    { cron: "*/0 * * * *" },
    { cron: "" },
    { cron, timeZone: "" },
    { cron, retry: { attempts: 2 } },
    { at: null },
    { at: 9e15 },
    { everyMs: 9e15 },
  ];
  for (const options of wrong)
    await assert.rejects(
      async () => q.schedule("bad", options as never).addTo(Typed, 1),
      /INVALID/,
      JSON.stringify(options),
    );
  await assert.rejects(
    q.schedule("bad", { cron }).addTo(Typed, "1" as never),
    /INVALID.*does not match the schema/,
  );
  assert.throws(() => q.schedule("bad", { cron, overlap: "allow" }).work(() => {}), /INVALID/);
  assert.deepEqual(await q.explain("bad"), []);
});

for (const [overlap, expected] of [
  ["skip", [40]],
  ["wait", [30, 40]],
] as const)
  for (const next of ["work", "another queue"])
    test(`[SCH-20] after a change to ${next}, overlap "${overlap}" applies to the latest job`, async () => {
      await using world = await virtual({ strict: true });
      const [{ q, clock }, ran] = [world, [] as number[]];
      const report = q.schedule("report", { cron, overlap });
      await report.addTo("jobs", null);
      await clock.advance(15_000);
      const work = (run: { readonly plannedAt?: Date | undefined }) =>
        void ran.push(secondOf(run.plannedAt));
      if (next === "work") report.work(work);
      else await report.addTo("other", null);
      q.queue("other").work(work);
      await clock.advance(10_000);
      q.queue("jobs").work(() => clock.sleep(10_000));
      await clock.advance(9_000);
      assert.deepEqual(ran, []);
      await clock.advance(7_000);
      assert.deepEqual(ran, expected);
    });

test("[SCH-20] a job behind a backlog in the former queue is still the previous run", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const report = q.schedule("report", { everyMs: 30_000, overlap: "skip" });
  await q.queue("jobs").add(150_000);
  q.queue<number>("jobs").work(({ payload }) => clock.sleep(payload));
  await report.addTo("jobs", 1_000);
  await clock.advance(40_000);
  await report.addTo("other", 1_000);
  await clock.advance(100_000);
  assert.equal((await q.queue("other").explain()).ready, 0);
  await clock.advance(50_000);
  assert.equal((await q.queue("other").explain()).ready, 1);
});

test("[SCH-21] a short job that a backfill has delayed skips no time, although the job before it was long", async () => {
  await using world = await virtual();
  const [{ q, clock }, ran] = [world, [] as number[]];
  const report = q.schedule("report", { cron, overlap: "skip" });
  await report.addTo("jobs", null);
  await report.backfill(second(-10), second(-10));
  q.queue("jobs").work(({ plannedAt }) =>
    clock.sleep(ran.push(secondOf(plannedAt)) <= 2 ? 28_000 : 6_000),
  );
  await clock.advance(68_000);
  assert.deepEqual(ran, [-10, 10, 20, 60]);
});

test("[SCH-18] a job gets the queue's policy in force, and not the one that addTo was given", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const release = (attempts: number) => define.queue("jobs", { retry: { attempts, maxMs: 1_000 } });
  await q.queue(release(2)).setPolicy();
  await q.schedule("s", { at: second(10) }).addTo(release(1), null);
  let attempts = 0;
  const fail = (): never => assert.fail(`attempt ${++attempts}`);
  q.queue(release(3)).work(fail, { onError: () => {} });
  await clock.advance(20_000);
  assert.equal(attempts, 3);
});

for (const misfire of ["latest", "all"] as const)
  test(`[SCH-10] with misfire=${misfire}, a pause skips no single run that is stored after it`, async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const schedule = q.schedule("s", { at: second(5), misfire });
    await schedule.addTo("jobs", null);
    await schedule.pause();
    await clock.advance(10_000);
    await schedule.resume();
    await clock.advance(1_000);
    assert.equal((await schedule.explain()).skipped?.why, "paused");
    await schedule.setPolicy({ at: second(7), misfire });
    await clock.advance(1_000);
    assert.deepEqual((await schedule.explain()).added?.plannedAt, second(7));
  });

test("[SCH-18] addTo refuses a name that makes ids which the queue cannot look up", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const longest = `${"ü".repeat(243)}x`;
  for (const name of ["#general", `${longest}x`])
    await assert.rejects(q.schedule(name, { cron }).addTo("jobs", null), /INVALID.*ids/s);
  await q.schedule(longest, { cron }).addTo("jobs", null);
  await clock.advance(11_000);
  const { added } = await q.schedule(longest).explain();
  assert.equal((await q.queue("jobs").get(added?.id ?? ""))?.state, "ready");
});

test("[SCH-30] replace adds another job for a skipped time, and refuses it for a time that has run", async () => {
  await using world = await virtual({ strict: true });
  const [{ q, clock }, ran] = [world, [] as unknown[]];
  q.queue("jobs").work(({ payload }) => void ran.push(payload));
  const schedule = q.schedule("s", { at: second(5) });
  const replace = (payload: string) => schedule.addTo("jobs", payload, { replace: true });
  await replace("skipped");
  await schedule.pause();
  await clock.advance(10_000);
  await schedule.resume();
  await clock.advance(1_000);
  await replace("first");
  await clock.advance(1_000);
  assert.deepEqual(ran, ["first"]);
  assert.deepEqual(await replace("first"), { ok: true, duplicate: true });
  await assert.rejects(replace("second"), { code: "INVALID", message: /never add this job/ });
});

test("[SCH-18] addTo refuses a single run while an unfinished job with another payload has its id", async () => {
  await using world = await virtual({ strict: true });
  const [{ q, clock }, ran] = [world, [] as unknown[]];
  const jobs = q.queue("jobs", { keepResultMs: 60_000 });
  jobs.work(({ payload }) => clock.sleep(10_000).then(() => ran.push(payload)));
  const schedule = q.schedule("grüße", { at: second(1) });
  for (const payload of ["öld", "öld"]) {
    await schedule.addTo("jobs", payload);
    await clock.advance(2_000);
    await schedule.delete();
  }
  await assert.rejects(schedule.addTo("jobs", "new"), { code: "INVALID", message: /not ended/ });
  await clock.advance(10_000);
  await schedule.addTo("jobs", "new");
  await clock.advance(11_000);
  assert.deepEqual(ran, ["öld", "new"]);
});

for (const part of ["key", "tenant"] as const)
  test(`[SCH-26] a schedule reports trouble from when its queue gains ${part} until addTo supplies it`, async () => {
    await using world = await virtual();
    const schedule = world.q.schedule("s", { cron });
    await schedule.addTo(define.queue("jobs", { concurrency: 5 }), "ann");
    const Jobs = define.queue("jobs", { [part]: String });
    await world.q.queue(Jobs).setPolicy();
    assert.match((await schedule.explain()).trouble ?? "", new RegExp(`lack the ${part}`));
    await schedule.addTo(Jobs, "ann");
    assert.equal((await schedule.explain()).trouble, undefined);
  });
