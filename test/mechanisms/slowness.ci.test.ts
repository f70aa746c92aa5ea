/** Tests that a long wait is trouble, for a reader that has only the object's name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, type Primitives, steps } from "../../src/sdk/index.ts";
import { collectMetrics } from "../../src/sdk/metrics/index.ts";
import { virtual } from "../../src/testing/index.ts";
import { upTo } from "../support/shorthands.ts";

const MINUTE_MS = 60_000;
const slowMs = 10_000;
const ignore = (): void => {};

async function contend(handle: { acquire(): Promise<unknown> }): Promise<void> {
  await handle.acquire();
  handle.acquire().catch(ignore);
}

type Start = (q: Primitives, options: { slowMs?: number }) => Promise<unknown>;
const HELD = /^a caller has waited \d+ \w+, held by \S+@/;
const KINDS: Record<string, readonly [defaultMinutes: number, trouble: RegExp, Start]> = {
  queue: [15, /^1 ready, oldest waits/, (q, options) => q.queue("a", options).add(1)],
  outbox: [15, /^1 ready, oldest waits/, (q, options) => q.outbox("a", options).publish(1)],
  saga: [15, /the oldest step waits/, (q, options) => q.saga("a", options).start(1)],
  topic: [
    15,
    /^group g is .* behind \(1 event\), has no member$/,
    async (q, options) => {
      await q.topic("a", options).publish(1);
      await q.topic("a").reset("g", "beginning", { create: true });
    },
  ],
  lock: [5, HELD, (q, options) => contend(q.lock("a", options))],
  locks: [5, HELD, (q, options) => contend(q.locks(["b", "a"], options))],
  rwlock: [5, HELD, (q, options) => contend(q.rwlock("a", options))],
  semaphore: [5, HELD, (q, options) => contend(q.semaphore("a", { permits: 1, ...options }))],
};

for (const [kind, [minutes, expected, start]] of Object.entries(KINDS))
  test(`[HIS-20] [HIS-25] ${kind}: a wait beyond slowMs is trouble, and a metric says so`, async () => {
    await using world = await virtual();
    const [{ q, clock }, usual] = [world, world.q.namespace("usual")];
    await assert.rejects(async () => await start(q, { slowMs: 0 }), { code: "INVALID" });
    await Promise.all([start(q, { slowMs }), start(usual, {})]);
    for (const seconds of [0, 16]) {
      await clock.advance(8_000);
      const { trouble = "" } = (await q.explain("a"))[0] ?? {};
      assert.equal(expected.test(trouble), seconds > 0, trouble);
      using metrics = collectMetrics({ objects: q });
      const samples = [
        ...(await metrics.text()).matchAll(/slow_wait_seconds\{.*name="a".* (\S+)/g),
      ];
      assert.deepEqual(
        samples.map(([, value]) => Math.round(Number(value))),
        kind === "topic" ? [seconds, seconds] : [seconds],
      );
    }
    assert.equal((await usual.explain("a"))[0]?.wait?.slowMs, minutes * MINUTE_MS);
  });

test("[HIS-22] a patient waiter hides no other, and a candidate that stands by is not slow", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await contend(q.lock("a", { slowMs: 60 * MINUTE_MS }));
  await contend({ acquire: () => q.election("a").campaign() });
  await clock.advance(6 * MINUTE_MS);
  assert.deepEqual(
    (await q.explain("a")).map(({ trouble, waiters }) => [trouble, waiters.length]),
    [
      [undefined, 1],
      [undefined, 1],
    ],
  );
  q.lock("a", { slowMs }).acquire().catch(ignore);
  await clock.advance(11_000);
  assert.match((await q.lock("a").explain()).trouble ?? "", /waited 11 s/);
});

test("[HIS-21] a long run and a delay are not slow, and neither hides a job that waits", async () => {
  await using world = await virtual();
  const [{ clock }, jobs] = [world, world.q.queue("a", { slowMs })];
  await jobs.add("long");
  jobs.work(() => clock.sleep(MINUTE_MS));
  await jobs.add("delayed", { delayMs: 30_000 });
  await clock.advance(25_000);
  await jobs.add("plain");
  await clock.advance(7_000);
  assert.equal((await jobs.explain()).trouble, undefined);
  await clock.advance(5_000);
  assert.equal((await jobs.explain()).trouble, "2 ready, oldest waits 12 s");
});

test("[HIS-21] a job that is parked behind its key is slow", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("a", { slowMs, key: String });
  await Promise.all([jobs.add("ann"), jobs.add("ann")]);
  jobs.work(() => world.clock.sleep(MINUTE_MS), { concurrency: 2 });
  await world.clock.advance(12_000);
  assert.equal((await jobs.explain()).trouble, "oldest waits 12 s behind another with key ann");
});

test("[HIS-21] a job that the rate of its key holds back is slow, unlike a delay or a backoff", async () => {
  await using world = await virtual();
  const retry = { minMs: 10 * MINUTE_MS, maxMs: 10 * MINUTE_MS };
  const jobs = world.q.queue<string>("a", { slowMs, retry, key: String, perKey: { rate: "1/h" } });
  await jobs.add("fails");
  await Promise.all(upTo(300).map((at) => jobs.add("later", { delayMs: 10 * MINUTE_MS + at })));
  jobs.work(({ payload }) => assert.notEqual(payload, "fails"), { onError: ignore });
  await world.clock.advance(12_000);
  assert.equal((await jobs.explain()).wait, undefined);
  await Promise.all([jobs.add("ann"), jobs.add("ann")]);
  await world.clock.advance(12_000);
  assert.equal((await jobs.explain()).trouble, "oldest waits 12 s for the rate of key ann");
});

test("[HIS-21] a wait for a rate ends when its job starts or is cancelled", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("a", { slowMs, key: String, perKey: { rate: "1/min" } });
  jobs.work(ignore);
  for (const [at, key] of ["ann", "ann", "bob", "bob", "eve", "eve"].entries()) {
    await jobs.add(key, { id: String(at) });
    await world.clock.advance(11_000);
  }
  await jobs.cancel("1");
  assert.match((await jobs.explain()).trouble ?? "", /rate of key bob$/);
  await world.clock.advance(25_000);
  assert.match((await jobs.explain()).trouble ?? "", /rate of key eve$/);
});

test("[HIS-26] a run that waits for a semantic lock is slow, and one that has got it is not", async () => {
  await using world = await virtual();
  const [{ q, clock }, Pay] = [world, define.saga<number>("pay", { slowMs })];
  const runs = q.saga(Pay);
  runs.work(
    steps(Pay)
      .lock("lock", { names: () => [["accounts", 7]] })
      .signal("go"),
  );
  for (const id of ["z", "y", "x"]) {
    await runs.start(1, { id });
    await clock.advance(6_000);
  }
  const troubleAfter = async (id: string, ms: number) => {
    await runs.signal(id, "go", true);
    await clock.advance(ms);
    return (await q.saga("pay").explain()).trouble;
  };
  assert.equal(
    (await runs.explain()).trouble,
    "run y has waited 12 s for the lock accounts/7, held by run z of saga pay",
  );
  assert.equal(await troubleAfter("z", 1_000), undefined);
  assert.equal((await runs.explain()).wait?.longestMs, 7_000);
  assert.equal(await troubleAfter("y", MINUTE_MS), undefined);
  assert.equal((await runs.explain()).wait, undefined);
});

test("[HIS-26] runs that hold a lock, with or without a wait, hide no waiter", async () => {
  await using world = await virtual();
  const Pay = define.saga<number>("pay", { slowMs });
  const runs = world.q.saga(Pay);
  runs.work(
    steps(Pay)
      .lock("lock", { names: ({ input }) => [["accounts", input]] })
      .signal("go"),
  );
  for (const round of ["a", "b"]) {
    for (const at of upTo(130)) await runs.start(at, { id: `${round}${at}` });
    await world.clock.advance(1_000);
  }
  for (const at of upTo(130)) await runs.signal(`a${at}`, "go", true);
  await Promise.all(upTo(1_000).map((at) => runs.start(1_000 + at, { id: `c${at}` })));
  await runs.start(0, { id: "last" });
  await world.clock.advance(MINUTE_MS);
  assert.match((await runs.explain()).trouble ?? "", /^run last has waited/);
});

test("[HIS-21] many new jobs hide no old one of a lower priority, and their tenant is named", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<string>("a", { slowMs, tenant: String });
  await jobs.add("acme", { priority: -1 });
  await world.clock.advance(12_000);
  await Promise.all(upTo(300).map((n) => jobs.add(n > 0 ? "acme" : "other")));
  assert.equal(
    (await jobs.explain()).trouble,
    "301 ready, oldest waits 12 s, tenant acme has 300 waiting, no worker",
  );
});

test("[HIS-23] a group that catches up slowly is trouble, and the topic says how long it needs", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.topic("a", { slowMs: MINUTE_MS })];
  await orders.publishMany(upTo(100).map((payload) => ({ payload })));
  orders.work(ignore, { group: "audit" });
  orders.work(() => clock.sleep(10_000), { group: "billing" });
  await clock.advance(7 * MINUTE_MS + 5_000);
  const { trouble, activity } = await orders.explain();
  assert.equal(trouble, "group billing is 7 min behind (58 events)");
  assert.ok(Math.abs(Number(activity?.etaMs) - 580_000) < 30_000, JSON.stringify(activity));
  await orders.setPolicy({ slowMs: 60 * MINUTE_MS });
  await orders.publish(1);
  assert.equal((await orders.explain()).trouble, undefined);
});

test("[HIS-23] [HIS-32] a windows job is judged and counted as a group of its source", async () => {
  await using world = await virtual();
  const [{ q, clock }, source] = [world, define.topic("clicks", { slowMs })];
  const window = { type: "tumbling", sizeMs: 1_000 } as const;
  const job = q.windows("a", { source, window, aggregate: ({ count }) => ({ n: count() }) });
  const [clicks, stop, group] = [q.topic(source), new AbortController(), "windows/a"];
  const done = async () =>
    (await clicks.stats({ group })).reduce((sum, each) => sum + each.done, 0);
  await clicks.publish(1);
  const work = job.work({ signal: stop.signal });
  await clock.advance(12_000);
  assert.deepEqual([(await job.explain()).trouble, await done()], [undefined, 1]);
  stop.abort();
  await clock.runUntil(work.done);
  await clicks.publish(2);
  await clock.advance(12_000);
  assert.equal((await q.windows("a").explain()).trouble, "12 s behind topic clicks, no worker");
  await job.delete();
  await clicks.reset(group, "end", { create: true });
  assert.equal(await done(), 0);
});

test("[HIS-24] watch yields when a wait becomes slow, also if there was other trouble before", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("a", { slowMs });
  await jobs.add(1);
  const states = jobs.watch();
  assert.match((await states.next()).value?.trouble ?? "", /no worker/);
  const { value } = await world.clock.runUntil(states.next());
  assert.match(value?.trouble ?? "", /oldest waits 1[01] s/);
  await states.return();
});
