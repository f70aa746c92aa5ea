/** Tests the caps of tenants and `maxWaiting` where they meet other features, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { stepsTaken } from "../../../../src/contract/budget.ts";
import { define, type QueueHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { checkQueue, readQueue } from "./invariants.ts";

const NOW = { waitMs: 0, limit: 100, claimMs: 3_600_000 };
const FULL = { code: "OVERLOADED", outcome: "definite" };
const tenant = (payload: string): string => payload;
const fill = (jobs: QueueHandle<string>, names: readonly string[]) =>
  jobs.addMany(names.map((payload) => ({ payload })));
const times = (count: number, name: string): string[] => upTo(count).map(() => name);
const claimed = async (jobs: QueueHandle<string>): Promise<string> =>
  (await jobs.claim(NOW)).jobs.map(({ payload }) => payload).join("");

test("[QUE-120] a job in backoff, or with a lost claim, takes no place of its tenant", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant, perTenant: { concurrency: 1 } });
  await fill(jobs, times(3, "a"));
  const [{ claimId } = assert.fail()] = (await jobs.claim(NOW)).jobs;
  assert.equal(await claimed(jobs), "");
  await jobs.fail(claimId, "no", { delayMs: 60_000 });
  assert.equal((await jobs.claim({ ...NOW, claimMs: 100 })).jobs.length, 1);
  await world.clock.advance(1_000);
  assert.equal(await claimed(jobs), "a");
  await checkQueue(world.q, "j");
});

test("[QUE-120] a job that must run alone does not starve behind its tenant's other jobs", async () => {
  for (const perTenant of [{ concurrency: 1 }, { rate: "2/s" } as const]) {
    await using world = await virtual();
    const jobs = world.q.queue<string>("j", { tenant, perTenant });
    await jobs.add("a", { id: "suspect" });
    for (const _ of upTo(2)) {
      await jobs.claim({ ...NOW, claimMs: 100 });
      await world.clock.advance(2_000);
    }
    await jobs.pause({ tenant: "a" });
    await fill(jobs, [...times(30, "a"), ...upTo(90).map(String)]);
    for (const ms of [310, 470, 530]) jobs.work(() => world.clock.sleep(ms), { concurrency: 3 });
    await world.clock.advance(400);
    await jobs.resume({ tenant: "a" });
    await world.clock.advance(7_000);
    assert.equal(await jobs.get("suspect"), undefined);
    await checkQueue(world.q, "j");
  }
});

test("[QUE-121] a tenant that is out of rate starts again on time, and leaves no key when idle", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant, perTenant: { rate: "2/s" } });
  let ran = "";
  jobs.work(({ payload }) => void (ran += payload));
  for (const name of "aaaaab") {
    await jobs.add(name);
    await world.clock.advance(100);
  }
  assert.equal(ran, "aab");
  await world.clock.advance(1_000);
  assert.equal(ran, "aabaa");
  await world.clock.advance(3_000);
  assert.equal(ran, "aabaaa");
  assert.deepEqual(
    (await readQueue(world.q, "j")).filter(({ key }) => /^q\/j\/[gtT]/.test(key)),
    [],
  );
});

test("[QUE-122] caps can appear, fall, rise and go while jobs wait and run", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant });
  await fill(
    jobs,
    upTo(20).flatMap((at) => times(7, `t${at}`)),
  );
  await jobs.claim({ ...NOW, limit: 20 });
  const stages = [
    [{ concurrency: 2 }, 40],
    [{ concurrency: 1 }, 40],
    [{ concurrency: 3 }, 60],
    [{ rate: "1/h" }, 80],
    [{ rate: "2/h" }, 100],
    [undefined, 140],
  ] as const;
  for (const [perTenant, running] of stages) {
    await jobs.setPolicy({ tenant: true, perTenant });
    await world.clock.advance(100);
    await world.q.queue("j").claim(NOW);
    assert.equal((await jobs.explain()).running, running, JSON.stringify(perTenant));
    await checkQueue(world.q, "j");
  }
});

test("[QUE-123] maxWaiting refuses only new work that does not fit", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant, maxWaiting: 3, perTenant: { maxWaiting: 2 } });
  const never = { code: "INVALID", outcome: "definite", message: /at most \d jobs at once/ };
  await assert.rejects(fill(jobs, times(3, "a")), never);
  await assert.rejects(fill(jobs, ["a", "b", "c", "d"]), never);
  await assert.rejects(jobs.add("a", { children: [{ payload: "a" }, { payload: "a" }] }), never);
  await jobs.add("a", { id: "x", delayMs: 60_000 });
  await jobs.add("a");
  await assert.rejects(jobs.add("a"), { ...FULL, details: { maxWaiting: 2, tenant: "a" } });
  await jobs.add("b", { id: "y" });
  await assert.rejects(jobs.add("c"), { ...FULL, object: "queue j", details: { maxWaiting: 3 } });
  await assert.rejects(jobs.add("a", { id: "y", replace: true }), FULL);

  await world.transaction((tx) => jobs.add("a", { tx }));
  await world.q.schedule("s", { delayMs: 1 }).addTo(define.queue<string>("j", { tenant }), "a");
  world.q.queue("first").work(({ onSuccess }) => onSuccess.add("j", "a", { tenant: "a" }));
  await world.q.queue("first").add(1);
  await world.clock.advance(1_000);
  assert.equal((await jobs.add("a", { id: "x" })).duplicate, true);
  await jobs.add("a", { id: "x", replace: true });
  assert.equal((await claimed(jobs)).length, 6);
  await fill(jobs, ["a", "a", "b"]);
  await checkQueue(world.q, "j");
});

test("[QUE-122] a maxWaiting that appears, or returns, counts the backlog", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j");
  for (const maxWaiting of [101, 202]) {
    await jobs.addMany(upTo(110).map((at) => ({ payload: "a", delayMs: at % 2 ? 0 : 60_000 })));
    const further = (await readQueue(world.q, "j")).filter(({ key }) => /^q\/j\/(T|nw)/.test(key));
    assert.deepEqual(further, []);
    await Promise.all([jobs.setPolicy({ maxWaiting }), jobs.claim({ ...NOW, limit: 10 })]);
    await world.clock.advance(100);
    await jobs.add("last");
    await assert.rejects(jobs.add("too many"), FULL);
    await checkQueue(world.q, "j");
    await jobs.setPolicy({});
  }
});

test("[QUE-123] jobs that could not be refused count for the first plain add", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { maxWaiting: 50 });
  await world.transaction((tx) =>
    jobs.addMany(
      upTo(50).map((payload) => ({ payload })),
      { tx },
    ),
  );
  await world.clock.advance(1_000);
  await assert.rejects(jobs.add(0), FULL);
});

test("[QUE-124] a batch that fills gives back only the jobs of a paused tenant", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant });
  const ran: string[] = [];
  jobs.workBatches((all) => void ran.push(all.map((job) => job.payload).join()), {
    size: 9,
    waitMs: 500,
  });
  await fill(jobs, ["é/", "b"]);
  await world.clock.advance(100);
  await jobs.pause({ tenant: "é/" });
  await world.clock.advance(2_000);
  assert.deepEqual(ran, ["b"]);
});

test("[QUE-120] [QUE-124] held tenants add nothing to the cost of a claim, or of another's list", async () => {
  const costWith = async (tenants: number): Promise<number> => {
    await using world = await virtual();
    const jobs = world.q.queue<string>("j", { tenant, perTenant: { concurrency: 1 } });
    await fill(
      jobs,
      upTo(tenants).flatMap((at) => times(3, `t${at}`)),
    );
    await jobs.claim(NOW);
    await jobs.add("z");
    const before = stepsTaken();
    assert.equal(await claimed(jobs), "z");
    assert.equal((await take(jobs.list({ tenant: "z", state: "running" }))).length, 1);
    return stepsTaken() - before;
  };
  const [few, many] = [await costWith(2), await costWith(100)];
  assert.ok(few > 0 && many < 1.05 * few, `${few} and ${many} steps`);
});

test("[QUE-125] explain names the largest tenants in order", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant });
  await fill(
    jobs,
    upTo(60).flatMap((at) => times(Math.max(1, at - 45), `t${at}`)),
  );
  const largest = upTo(10).map((at) => ({ tenant: `t${59 - at}`, waiting: 14 - at, running: 0 }));
  assert.deepEqual((await jobs.explain()).tenants, largest);
});

test("[QUE-126] a damaged record takes no place of its tenant", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant, perTenant: { concurrency: 1 } });
  const damage = (part: string) =>
    world.q.commitment.keyspace.call({ kind: "put", key: utf8(`q/j/${part}`), value: utf8("?") });
  await fill(jobs, times(3, "a"));
  await jobs.add("a", { delayMs: 100 });
  await jobs.claim({ ...NOW, claimMs: 100 });
  for (const part of ["ja1", "ja2", "ja4"]) await damage(part);
  await world.clock.advance(1_000);
  assert.equal(await claimed(jobs), "a");
  assert.equal(await jobs.cancelAll("failed", { tenant: "a" }), 3);
  await checkQueue(world.q, "j");
  await fill(jobs, ["b", "c"]);
  await damage("gb");
  assert.equal(await claimed(jobs), "bc");
});

test("[QUE-124] an undefined tenant selects nobody, and escapes no cap", async () => {
  await using world = await virtual();
  const [jobs, saga] = [world.q.queue("j"), world.q.saga("s")];
  const [nobody, missing] = [{ tenant: undefined as never }, () => undefined as never];
  for (const call of [
    () => jobs.cancelAll("ready", nobody),
    () => jobs.retryAll(nobody),
    () => jobs.pause(nobody),
    () => jobs.resume(nobody),
    () => take(jobs.list(nobody)),
    () => saga.retryAll(nobody),
    () => take(saga.list(nobody)),
    () => world.q.queue("j", { tenant: missing }).add(1),
    () => world.q.queue("j", { key: missing }).add(1),
    () => world.q.saga(define.saga("s", { tenant: missing })).start(1),
  ])
    await assert.rejects(call, { code: "INVALID", message: /is undefined/ });
});

test("[QUE-20] a tenant with a backlog gets a new weight, and a job without one does not change it", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("j", { tenant });
  await fill(jobs, [...times(100, "a"), ...times(100, "b")]);
  await jobs.add("a", { weight: 9 });
  await jobs.add("a");
  const { length } = (await claimed(jobs)).replaceAll("b", "");
  assert.ok(length > 85 && length < 95, `${length} of 100`);
  await checkQueue(world.q, "j");
});

test("[QUE-125] a queue, a saga or a tenant at maxWaiting has trouble", async () => {
  await using world = await virtual();
  const options = { tenant, maxWaiting: 3, perTenant: { maxWaiting: 2 } };
  const jobs = world.q.queue<string>("j", options);
  const saga = world.q.saga(define.saga<string>("s", options));
  for (const [name, expected] of [
    ["a", /^(?!.*full)/],
    ["a", /tenant a is full/],
    ["b", /full \(maxWaiting is 3/],
  ] as const) {
    await Promise.all([jobs.add(name), saga.start(name)]);
    for (const each of [jobs, saga]) assert.match((await each.explain()).trouble ?? "", expected);
  }
});

for (const digits of [10, 11])
  test(`[QUE-20] tenants still take turns when their tickets outgrow ${digits} digits`, async () => {
    await using world = await virtual();
    const [{ q }, jobs] = [world, world.q.queue<string>("j", { tenant })];
    await fill(jobs, [...times(5, "a"), ...times(5, "b")]);
    const put = (part: string, value: string) =>
      q.commitment.keyspace.call({ kind: "put", key: utf8(`q/j/${part}`), value: utf8(value) });
    // Raise the tickets to where billions of jobs without an idle moment would take them.
    const ticket = 36 ** digits - 1_500_000;
    const all = new Map((await readQueue(q, "j")).map(({ key, value }) => [key.slice(4), value]));
    for (const [key, weight] of [...all].filter(([each]) => each.startsWith("t"))) {
      const [old = "", name] = key.slice(1).split("/");
      const record = all.get(`g${name}`)?.replace(/ \d+/, ` ${ticket}`) ?? assert.fail();
      await q.commitment.keyspace.call({ kind: "deleteRange", key: utf8(`q/j/${key}`) });
      await put(`t${ticket.toString(36).padStart(old.length, "0")}/${name}`, weight);
      await put(`g${name}`, record);
    }
    assert.match(await claimed(jobs), /^(ab|ba){5}$/);
    await checkQueue(q, "j");
  });
