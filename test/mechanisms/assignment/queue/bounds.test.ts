/** The bounds on waiting, and the limits of one tenant, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, Snooze, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { keysOf, take, upTo } from "../../../support/shorthands.ts";
import { checkQueue, readQueue } from "./invariants.ts";

const MINUTE_MS = 60_000;
const DEBOUNCE = { id: "doc", replace: true, delayMs: 30_000, maxDelayMs: 2 * MINUTE_MS };

test("[QUE-135] under steady edits, a job runs once in each maxDelayMs, and gets the last edit", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [jobs, runs] = [q.queue<number>("index"), new Array<[atMs: number, edit: number]>()];
  jobs.work(({ payload }) => void runs.push([clock.elapsedMs, payload]));
  for (const edit of upTo(360)) {
    await jobs.add(edit, DEBOUNCE);
    await clock.advance(10_001);
  }
  await clock.advance(MINUTE_MS);
  let firstEdit = 0;
  for (const [atMs, edit] of runs.slice(0, -1)) {
    const lateMs = atMs - firstEdit * 10_001 - DEBOUNCE.maxDelayMs;
    assert.ok(lateMs >= 0 && lateMs < 100, `edit ${edit} was ${lateMs} ms late`);
    firstEdit = edit + 1;
  }
  assert.ok(runs.length >= 27, String(runs.length));
  assert.equal(runs.at(-1)?.[1], 359);
});

test("[QUE-135] once it is overdue, further edits do not move the job behind a backlog", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [jobs, ran] = [q.queue<string>("index"), new Array<string>()];
  jobs.work(({ payload }) => (ran.push(payload), clock.sleep(10_000)));
  await jobs.addMany(upTo(20).map(() => ({ payload: "other" })));
  for (const edit of upTo(50)) {
    await jobs.addMany([{ payload: `edit ${edit}`, ...DEBOUNCE }, { payload: "other" }]);
    await clock.advance(10_000);
    await checkQueue(q, "index");
  }
  assert.match(ran.find((payload) => payload !== "other") ?? "", /^edit 3\d$/);
  await assert.rejects(jobs.add("x", { id: "a", maxDelayMs: 1 }), /maxDelayMs needs replace/);
});

test("[QUE-136] a job that has not started in time expires, and one that has started does not", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("codes", { keepResultMs: 10 * MINUTE_MS });
  await jobs.add(1, { id: "late", delayMs: 1_000, startWithinMs: 5_000 });
  await jobs.add(2, { id: "begun", startWithinMs: 20_000 });
  const following = take(jobs.follow("late"));
  await clock.advance(5_500);
  assert.equal((await jobs.get("late"))?.state, "ready");
  await clock.advance(1_500);
  const why = "job late has expired: not started within 5000 ms";
  assert.deepEqual(await jobs.result("late"), { ok: false, reason: "expired", why });
  assert.equal((await clock.runUntil(following)).at(-1)?.state, "expired");
  assert.equal((await jobs.lastEnded())[0]?.state, "expired");
  jobs.work(({ snoozes }) => {
    if (snoozes === 0) throw new Snooze({ delayMs: MINUTE_MS });
    return "sent";
  });
  assert.deepEqual(await clock.runUntil(jobs.result("begun")), { ok: true, value: "sent" });
  await checkQueue(q, "codes");
});

test("[QUE-136] a job does not wait for its batch, and the last edit gets its own time", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [batched, edited, ran] = [q.queue("batched"), q.queue("edited"), new Array<unknown>()];
  batched.workBatches(() => void ran.push(clock.elapsedMs < 1_000), { size: 9, waitMs: 10_000 });
  await batched.add(1, { startWithinMs: 1_000 });
  const options = { id: "doc", replace: true, maxDelayMs: 1_000, startWithinMs: 30_000 };
  await edited.add("old", options);
  await clock.advance(29_000);
  await edited.add("new", options);
  await clock.advance(5_000);
  edited.work(({ payload }) => void ran.push(payload));
  await clock.advance(1_000);
  assert.deepEqual(ran, [true, "new"]);
});

test("[QUE-136] jobs that expire together share a deadline, so they hold up no other object", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("codes");
  await jobs.addMany(upTo(200).map((payload) => ({ payload, startWithinMs: 1_000 })));
  const deadlines = await keysOf(q, "due/");
  assert.ok(deadlines.length >= 1 && deadlines.length <= 3, String(deadlines.length));
  await clock.advance(2_000);
  assert.equal((await jobs.explain()).ready, 0);
  await checkQueue(q, "codes");
  jobs.work(() => {});
  for (const n of upTo(100)) {
    await jobs.add(n, { startWithinMs: 1_000 * MINUTE_MS });
    await clock.advance(200);
  }
  assert.ok((await keysOf(q, "due/")).length < 20, "jobs that have started leave few deadlines");
});

test("[WRK-35] attempts may be Infinity", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const retry = { attempts: Infinity, minMs: 1, maxMs: 1 };
  const done: string[] = [];
  const flaky =
    (name: string) =>
    ({ attempt }: { attempt: number }) => {
      if (attempt < 20) throw new Error("down");
      done.push(name);
    };
  const [quiet, Saga] = [{ onError: () => {} }, define.saga("saga")];
  q.queue("defined", { retry }).work(flaky("defined"), quiet);
  q.queue("own").work(flaky("own"), quiet);
  q.saga(Saga).work(steps(Saga).step("call", { run: flaky("step"), retry }), quiet);
  q.schedule("once", { delayMs: 1, retry }).work(flaky("schedule"), quiet);
  await q.queue("defined", { retry }).add(1);
  await q.queue("own").add(1, { retry });
  await q.saga(Saga).start(1);
  await clock.advance(MINUTE_MS);
  assert.deepEqual(done.toSorted(), ["defined", "own", "schedule", "step"]);
});

test("[QUE-137] one tenant can have its own concurrency and rate, also a rate of 0", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue<string>("calls", { tenant: String, perTenant: { concurrency: 1 } });
  await jobs.override({ concurrency: 5 }, { tenant: "pro" });
  await jobs.override({ rate: "0/min" }, { tenant: "unpaid" });
  await jobs.override({ concurrency: 9, rate: "2/min" }, { tenant: "trial" });
  const started: string[] = [];
  jobs.work(({ payload }) => (started.push(payload), clock.sleep(MINUTE_MS)), { concurrency: 50 });
  for (const tenant of ["free", "pro", "unpaid", "trial"])
    await jobs.addMany(upTo(8).map(() => ({ payload: tenant })));
  const counts = async () => (await clock.advance(1_000), Map.groupBy(started, String));
  assert.deepEqual(
    [...(await counts())].map(([tenant, all]) => [tenant, all.length]),
    [
      ["free", 1],
      ["pro", 5],
      ["trial", 2],
    ],
  );
  assert.deepEqual((await jobs.explain()).tenantOverrides?.[0], { tenant: "pro", concurrency: 5 });
  await jobs.clearOverride({ tenant: "unpaid" });
  assert.equal((await counts()).get("unpaid")?.length, 1);
  await clock.advance(20 * MINUTE_MS);
  assert.equal(started.length, 32);
  assert.equal(
    (await jobs.explain()).tenantOverrides?.length,
    2,
    "an idle tenant keeps its limits",
  );
  await checkQueue(q, "calls");
});

test("[QUE-137] a queue with a rate of 0 starts nothing until that ends", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [jobs, ran] = [q.queue("calls"), new Array<unknown>()];
  await jobs.override({ rate: "0/s" });
  jobs.work(({ payload }) => void ran.push(payload));
  await jobs.add(1);
  await clock.advance(5 * MINUTE_MS);
  assert.deepEqual(ran, []);
  await jobs.clearOverride();
  await clock.advance(100);
  assert.deepEqual(ran, [1]);
  assert.throws(() => define.queue("q", { key: String, perKey: { rate: "0/s" } }), /perKey.rate/);
});

test("[QUE-138] a job that uses none of these has the keys of a plain job", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("plain");
  const keys = async () =>
    (await readQueue(world.q, "plain")).map(({ key }) => key.charAt(8)).join("");
  await jobs.add(1);
  assert.equal(await keys(), "Hgjnrt");
  const [job] = (await jobs.claim()).jobs;
  await jobs.complete(job?.claimId ?? "");
  assert.equal(await keys(), "HHnnw");
});

test("[SCH-31] each of many schedules remembers its last job, until it is deleted", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const schedules = upTo(120).map((n) => q.schedule(`report-${n}`, { cron: "0 * * * *" }));
  for (const [n, each] of schedules.entries()) await each.addTo("reports", n);
  q.queue<number>("reports").work(() => {});
  await clock.advance(61 * MINUTE_MS);
  for (const each of schedules) {
    assert.equal((await each.lastEnded())[0]?.state, "done", each.name);
    assert.equal((await each.explain()).lastJob?.state, "done");
    await each.delete();
  }
  assert.deepEqual(
    (await readQueue(q, "reports")).filter(({ key }) => key.includes("/Y")),
    [],
  );
});
